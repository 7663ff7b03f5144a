//go:build soak

package faults_test

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// stallTime is how long a fault and its healing may take before the servers are described.
const stallTime = 6 * time.Second

const describeServerSQL = `SELECT concat_ws(' ', backend_type, pid, state, wait_event,
		date_trunc('milliseconds', now() - state_change), left(query, 60))
	FROM pg_stat_activity WHERE backend_type IN ('client backend', 'startup', 'walreceiver')
	UNION ALL SELECT concat_ws(' ', 'sender', state, sync_state, 'has', pg_current_wal_flush_lsn(),
		'sent', sent_lsn, 'flushed', flush_lsn, 'last reply', now() - reply_time)
	FROM pg_stat_replication`

// reportStall logs what the log's servers wait for, unless stop is called within stallTime.
func (r *replicaSet) reportStall() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	servers := []*pghost.Server{r.LogDatabase.Server(), r.LogDatabase.Standby}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if pause.For(ctx, stallTime) {
			for _, s := range servers {
				r.t.Logf("    after %v, port %d:\n%s", stallTime, s.Port(), describeServer(ctx, s))
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func describeServer(ctx context.Context, s *pghost.Server) string {
	conn, err := pgx.Connect(ctx, s.DSN("postgres"))
	if err != nil {
		return err.Error()
	}
	defer conn.Close(context.Background())
	rows, _ := conn.Query(ctx, describeServerSQL) // CollectRows returns the error.
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return fmt.Sprint(err)
	}
	return strings.Join(lines, "\n")
}
