//go:build integration || soak

package system

import (
	"context"
	"errors"
	"flag"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// lasting makes a long run of the test, with the default settings. A day's log:
//
//	go test -tags integration -timeout 0 ./integration/system -run IsQuiet -args -lasting=24h
var lasting = flag.Duration("lasting", 0, "how long applications work")

// attention is what lines have that an operator should read, in the logs of gavel, of PostgreSQL
// and of MariaDB.
var attention = regexp.MustCompile(`"level":"(WARN|ERROR)"|\b(ERROR|FATAL|PANIC|WARNING): |` +
	`\[(Warning|ERROR)\]`)

// TestHealthySystemIsQuiet: applications commit, roll back and vote No at three databases, and the
// coordinator is restarted. No log has a line that asks for attention, except that each start names
// the risks of XA and of migrations at MariaDB once.
func TestHealthySystemIsQuiet(t *testing.T) {
	t.Parallel()
	// Other tests cause errors at the shared servers.
	r := newRig(t, rig.DatabaseConfig{Private: true}, rig.DatabaseConfig{Private: true},
		rig.DatabaseConfig{Private: true, MariaDB: true})
	logs := []string{r.Databases[0].Server().LogFile(), r.Databases[1].Server().LogFile(),
		r.Databases[2].MariaDB.LogFile()}
	before := map[string]int{}
	for _, name := range logs {
		before[name] = len(readFile(t, name))
	}
	// Quick sweeps judge what is under way, as slow ones do where a database stalls.
	settings := [][]string{{"--sweep", "20ms", "--grace", "2s"},
		{"--sweep", "20ms", "--grace", "50ms"}}
	if *lasting > 0 {
		settings = [][]string{nil}
	}
	for _, set := range settings {
		p := startCoordinator(t, r, set...)
		runMixedLoad(t, r, p)
		must(t, p.Stop(t.Context()))
		output := p.Current().Output()
		const migrationRisk, xaRisks = "an online ALTER TABLE", "XA has risks"
		for _, risk := range []string{migrationRisk, xaRisks} {
			if n := strings.Count(output, risk); n != 1 {
				t.Errorf("gavel warns %d times with %q, want once", n, risk)
			}
		}
		for line := range strings.Lines(output) {
			if attention.MatchString(line) && !strings.Contains(line, migrationRisk) &&
				!strings.Contains(line, xaRisks) {
				t.Errorf("gavel says %s", line)
			}
		}
	}
	for _, name := range logs {
		for line := range strings.Lines(readFile(t, name)[before[name]:]) {
			if attention.MatchString(line) {
				t.Errorf("%s says %s", name, line)
			}
		}
	}
}

var errRegret = errors.New("the application changed its mind")

// runMixedLoad runs applications against a coordinator. Each has its own rows.
func runMixedLoad(t *testing.T, r *rig.Rig, p *rig.Process) {
	t.Helper()
	conn, err := remote.Dial(p.GRPC)
	must(t, err)
	defer conn.Close()
	gavel := client.New(conn)
	end := time.Now().Add(*lasting)
	var apps sync.WaitGroup
	for app := range 8 {
		apps.Go(func() {
			for i := 0; i < 24 || time.Now().Before(end); i++ {
				err := gavel.InTx(t.Context(), func(ctx context.Context) error {
					return changeRows(ctx, r.Databases, app, i)
				})
				if wrong := (err == nil) != (i%4 < 2); wrong {
					t.Errorf("transaction %d: %v", i, err)
				}
			}
		})
	}
	apps.Wait()
}

// changeRows changes a row in two or three databases. Of four transactions two commit, one is
// rolled back by the application, and one has a branch that votes No.
func changeRows(ctx context.Context, at []*rig.Database, app, i int) error {
	const change = "UPDATE account SET balance = balance - 1 WHERE id = $1"
	if _, err := at[0].Tx.Exec(ctx, change, app); err != nil {
		return err
	}
	row := app
	if i%4 == 3 {
		row = 100 // there is none
	}
	if err := at[1].Tx.QueueExactly(ctx, 1, change, row); err != nil {
		return err
	}
	if i%4 == 1 {
		if err := at[2].Move(ctx, int64(i), app, -1); err != nil {
			return err
		}
	}
	if i%4 == 2 {
		return errRegret
	}
	return nil
}
