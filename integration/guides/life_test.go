//go:build integration || soak

package guides

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const withConfig = " --config gavel-data/coordinator.yaml"

// installation is a set-up that an operator runs with the commands of the manual.
type installation struct {
	*setupReader
	// standby follows the server of bank_b. bank_c shares the server of bank_a.
	standby *pghost.Server
	// isBrokerOpen is set once the broker accepts messages, which delivered counts.
	isBrokerOpen atomic.Bool
	delivered    atomic.Int64
	// moved counts the committed transfers.
	moved atomic.Int64
}

func TestWholeLifeLeavesNoTrace(t *testing.T) {
	t.Parallel()
	l := &installation{setupReader: newSetupReader(t, "")}
	l.startDatabases()
	before := testdb.DumpSchemas(t, l.servers[0]) + testdb.DumpSchemas(t, l.servers[1])

	l.applyAndRestart()
	l.shell(l.trial, 0, "is COMMITTED at bank_a, bank_b.")
	l.addBroker()
	coordinator := l.startCoordinator(l.start)
	stopLoad := l.startLoad()
	l.awaitTransfers()

	l.shell(l.readCommand("operations/maintenance.md", "gavel init --resource bank_c"), 0,
		"is COMMITTED at bank_c.")
	l.switchOver()
	l.changePassword()
	l.reviveDeadMessage()

	blocks := l.readBlocks("operations/removal.md", 3)
	l.shell(blocks[1], 4, "a coordinator uses this database")
	l.shell(blocks[0], 0, "bank_c: removed")
	l.awaitOutput(blocks[1], "The plan is carried out")
	l.awaitTransfers()

	stopLoad()
	l.awaitHealth()
	l.awaitOutput(`for url in "$ADMIN_A" "$ADMIN_B"; do
		psql "$url" -Atc 'SELECT count(*) = 0 FROM pg_prepared_xacts'; done`, "t\nt\n")
	l.awaitOutput("echo open: $(gavel tx ls"+withConfig+" | grep -c COMMIT)", "open: 0")
	coordinator.Terminate(t, syscall.SIGTERM)
	l.wantBalances(fmt.Sprint(100-l.moved.Load()), fmt.Sprint(l.moved.Load()))
	l.shell(blocks[2], 0, "drop     role gavel and role gavel_owner")
	after := testdb.DumpSchemas(t, l.servers[0]) + testdb.DumpSchemas(t, l.standby)
	if after != before {
		t.Errorf("the dump is\n%s\nwant\n%s", after, before)
	}
}

// readCommand returns the indented line of a page that starts with a text.
func (l *installation) readCommand(page, start string) string {
	l.Helper()
	_, rest, ok := strings.Cut(readSource(l.T, "docs/"+page), "\n    "+start)
	if !ok {
		l.Fatalf("%s has no command %q", page, start)
	}
	rest, _, _ = strings.Cut(rest, "\n")
	return start + rest
}

func (l *installation) startDatabases() {
	l.addPostgres("A")
	l.addPostgres("B")
	l.standby = testdb.StartPostgres(l, pghost.Config{StandbyOf: l.servers[1],
		Settings: map[string]string{"wal_retrieve_retry_interval": "50ms"}})
	port := fmt.Sprintf(":%d", l.servers[1].Port())
	bothHosts := fmt.Sprintf("%s,127.0.0.1:%d/postgres?target_session_attrs=read-write&", port,
		l.standby.Port())
	for name, value := range l.env {
		l.env[name] = strings.Replace(value, port+"/postgres?", bothHosts, 1)
	}
	l.env["ADMIN_C"] = l.servers[0].TCPDSN("third")
	l.shell(l.tables+`psql "$ADMIN_A" -c 'CREATE DATABASE third'`, 0, "")
}

func (l *installation) addBroker() {
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !l.isBrokerOpen.Load() {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		l.delivered.Add(1)
	}))
	l.Cleanup(broker.Close)
	l.shell(`printf 'publish:\n  - orders=`+broker.URL+`\n' >> gavel-data/coordinator.yaml`, 0, "")
}

// startLoad transfers money as the application's role until stop is called.
func (l *installation) startLoad() (stop func()) {
	conn, err := remote.Dial(l.ports[1])
	l.must(err)
	l.Cleanup(func() { l.must(conn.Close()) })
	open := func(name string) *pgxtx.DB {
		pool, err := pgxpool.New(l.Context(), l.env[strings.ToUpper(name)])
		l.must(err)
		l.Cleanup(pool.Close)
		return pgxtx.New(name, pool)
	}
	c, bankA, bankB := client.New(conn), open("bank_a"), open("bank_b")
	transfer := func(ctx context.Context) error {
		if _, err := bankA.Exec(ctx, "UPDATE acct SET bal = bal - 1"); err != nil {
			return err
		}
		_, err := bankB.Exec(ctx, "UPDATE acct SET bal = bal + 1")
		return err
	}
	running, cancel := context.WithCancel(l.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		for pause.For(running, 10*time.Millisecond) {
			if err := c.InTx(l.Context(), transfer); err == nil {
				l.moved.Add(1)
			}
		}
	})
	l.Cleanup(caller.Wait)
	return func() { cancel(); caller.Wait() }
}

func (l *installation) awaitTransfers() {
	l.Helper()
	want := l.moved.Load() + 20
	testmain.Await(l.T, "more transfers", func() bool { return l.moved.Load() >= want })
}

// awaitHealth waits until doctor finds no failure, such as an alarm about lost commits.
func (l *installation) awaitHealth() {
	l.Helper()
	l.awaitOutput("gavel doctor"+withConfig+" && echo NO FAILURE", "NO FAILURE")
}

func (l *installation) switchOver() {
	l.awaitOutput(`psql "$ADMIN_B" -Atc 'SELECT state FROM pg_stat_replication'`, "streaming")
	l.must(l.servers[1].Stop(l.Context()))
	l.must(l.standby.Promote(l.Context()))
	l.awaitTransfers()
	l.awaitHealth()
}

// changePassword also ends the sessions that logged in with the old password.
func (l *installation) changePassword() {
	l.shell(fmt.Sprintf(`psql "$ADMIN_A" -c "ALTER ROLE gavel PASSWORD 'new'"
		echo new > gavel-data/secrets/gavel@127.0.0.1-%d.password
		psql "$ADMIN_A" -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE usename = 'gavel'"`, l.servers[0].Port()), 0, "")
	l.awaitTransfers()
}

func (l *installation) reviveDeadMessage() {
	// The message starts with seven refusals, which would take 90 seconds.
	l.shell(`psql "$ADMIN_C" -c "INSERT INTO gavel.message (topic, refusals) VALUES ('orders', 7)"`,
		0, "")
	l.awaitOutput("gavel doctor"+withConfig, "a broker has refused messages")
	l.shell("gavel init --remove --resource bank_c=env:ADMIN_C --apply", 4, "messages are unsent")
	l.isBrokerOpen.Store(true)
	l.shell("gavel outbox retry --all"+withConfig, 0, "")
	l.awaitOutput(`psql "$ADMIN_C" -Atc 'SELECT count(*) = 0 FROM gavel.message'`, "t\n")
	if l.delivered.Load() == 0 {
		l.Error("the dead message was not delivered")
	}
}
