//go:build integration || soak

package guides

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLeader: the leader is paused, and another one goes on. When the first one wakes up it changes
// nothing, and leads again once the second one is killed.
func TestLeader(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.banks[0]
	b.exec(t, `CREATE TABLE tick (n bigint PRIMARY KEY, leader text NOT NULL)`)
	b.exec(t, `GRANT ALL ON tick TO app`)
	must(t, []string{"ADMIN=" + strings.TrimSuffix(b.dsn, "&user=app")}, w.program("gavel"),
		"fence", "--resource", "bank_a=env:ADMIN", "--application", "app", "--apply")
	members := map[string]*testproc.Process{}
	for _, name := range []string{"one", "two"} {
		members[name] = testproc.Start(t, testproc.Command(
			[]string{"GAVEL_ADDR=" + w.gavel.GRPC, "BANK_A=" + b.dsn},
			w.program("leader"), name))
	}
	// changes is how often the leader has changed.
	const changes = `SELECT count(*) FROM (SELECT leader, lag(leader) OVER (ORDER BY n) AS before
		FROM tick) AS t WHERE leader <> before`
	awaitChanges := func(want int) (leader string) {
		w.await("another leader", func(context.Context) bool {
			return b.number(t, changes) >= want && b.number(t, `SELECT count(*) FROM tick`) > 0
		})
		err := b.conn.QueryRow(t.Context(),
			`SELECT leader FROM tick ORDER BY n DESC LIMIT 1`).Scan(&leader)
		if err != nil {
			t.Fatal(err)
		}
		return leader
	}
	first := awaitChanges(0)
	signal(t, members[first], syscall.SIGSTOP)
	second := awaitChanges(1)
	signal(t, members[first], syscall.SIGCONT)
	signal(t, members[second], syscall.SIGKILL)
	if third := awaitChanges(2); first == second || third != first || b.number(t, changes) != 2 {
		t.Errorf("%s, %s and %s have led, with %d changes", first, second, third,
			b.number(t, changes))
	}
}

func signal(t *testing.T, p *testproc.Process, sig syscall.Signal) {
	t.Helper()
	if err := p.Signal(sig); err != nil {
		t.Fatal(err)
	}
}
