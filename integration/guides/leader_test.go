//go:build integration || soak

package guides

import (
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLeader: the leader is paused, and another one goes on. When the first one wakes up it changes
// nothing, and leads again once the second one is killed.
func TestLeader(t *testing.T) {
	t.Parallel()
	r, binary := startWithSidecars(t), buildExample(t, "leader")
	b := r.Databases[0]
	rig.Must(t,
		b.Exec(t.Context(), `CREATE TABLE tick (n bigint PRIMARY KEY, leader text NOT NULL)`))
	members := map[string]*testproc.Process{}
	for _, name := range []string{"one", "two"} {
		members[name] = testproc.Start(t, testproc.Command(listExampleEnv(t, r), binary, name))
	}
	// changes is how often the leader has changed.
	const changes = `SELECT count(*) FROM (SELECT leader, lag(leader) OVER (ORDER BY n) AS before
		FROM tick) AS t WHERE leader <> before`
	count := func(query string) int { return rig.Value[int](t, b, query) }
	awaitChanges := func(want int) (leader string) {
		testmain.Await(t, "another leader", func() bool {
			return count(changes) >= want && count(`SELECT count(*) FROM tick`) > 0
		})
		return rig.Value[string](t, b, `SELECT leader FROM tick ORDER BY n DESC LIMIT 1`)
	}
	first := awaitChanges(0)
	signal(t, members[first], syscall.SIGSTOP)
	second := awaitChanges(1)
	signal(t, members[first], syscall.SIGCONT)
	signal(t, members[second], syscall.SIGKILL)
	if third := awaitChanges(2); first == second || third != first || count(changes) != 2 {
		t.Errorf("%s, %s and %s have led, with %d changes", first, second, third,
			count(changes))
	}
}

func signal(t *testing.T, p *testproc.Process, sig syscall.Signal) {
	t.Helper()
	if err := p.Signal(sig); err != nil {
		t.Fatal(err)
	}
}
