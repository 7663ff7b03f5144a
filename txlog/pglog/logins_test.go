//go:build integration || soak

package pglog_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// issueLogin creates a member of the log's role and writes its URL to a file, as Vault Agent does.
func issueLogin(n *node, file, name string, setsRole bool) {
	n.exec(`CREATE ROLE ` + name + ` LOGIN PASSWORD 'secret' IN ROLE gavel`)
	if setsRole {
		n.exec(`ALTER ROLE ` + name + ` SET role gavel`)
	}
	url := "postgres://" + name + ":secret@" + n.address() + "/" + n.database + "?sslmode=disable"
	noError(n.t, os.WriteFile(file+".new", []byte(url), 0o600))
	noError(n.t, os.Rename(file+".new", file))
}

func TestCallsSurviveADroppedLogin(t *testing.T) {
	t.Parallel()
	for name, setsRole := range map[string]bool{"inherits": false, "sets_role": true} {
		n, file := newDatabase(t, name), filepath.Join(t.TempDir(), "url")
		initLog(t, pglog.Config{DSN: dsnOf(n)}, false)
		issueLogin(n, file, name+"1", setsRole)
		cfg := pglog.Config{DSN: "file:" + file}
		o, standby := take(t, dial(t, cfg).Store()), dial(t, cfg)
		useAllSessions := func(record string) {
			noError(t, o.force(record))
			if _, err := standby.Store().Tip(t.Context()); err != nil {
				t.Fatalf("%s: a read fails %s the rotation: %v", name, record, err)
			}
			_, err := standby.Status(t.Context())
			noError(t, err)
		}
		useAllSessions("before")
		issueLogin(n, file, name+"2", setsRole)
		n.exec(`DROP ROLE ` + name + `1`)
		useAllSessions("after")
		noError(t, take(t, standby.Store(), "before", "after").force("taken over"))
	}
}

// TestWatchdogKeepsHiddenBackends is rule P6 for backends whose details PostgreSQL hides.
func TestWatchdogKeepsHiddenBackends(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, true)
	outputs, owners := map[string]*lines{"same": {}, "rotated": {}}, []*owner{}
	for name, output := range outputs {
		file := filepath.Join(t.TempDir(), "url")
		issueLogin(primary, file, name, true)
		owners = append(owners, take(t, initLog(t, pglog.Config{DSN: "file:" + file, Name: name,
			Logger: slog.New(slog.NewTextHandler(output, nil))}, false).Store()))
		if name == "rotated" {
			issueLogin(primary, file, "successor", true)
		}
	}
	standby.cutOff(primary)
	for _, o := range owners {
		o.send("stalled")
	}
	for _, output := range outputs {
		testmain.Await(t, "the watchdog reports the standby", func() bool {
			const blocked = sessionsSQL + `
				AND (wait_event = 'SyncRep' OR wait_event_type = 'Lock')`
			if n := evaluate[int](primary, `count(*) `+blocked); n > 2*len(owners) {
				t.Fatalf("%d backends wait for the standby", n)
			}
			return strings.Contains(output.String(), "synchronous standby")
		})
	}
	standby.follow(primary.DSN("postgres"))
	for _, o := range owners {
		noError(t, o.wait())
	}
}
