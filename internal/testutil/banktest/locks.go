package banktest

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// AwaitBlockerQuery waits until the SDK has looked for the sessions that hold the locks that
// statements wait for at a server. Called: the statements are those of called processes, and their
// caller has looked.
func AwaitBlockerQuery(t testing.TB, s *pghost.Server, called bool) {
	t.Helper()
	queryPrefix := "WITH RECURSIVE first AS MATERIALIZED (SELECT $"
	if called {
		queryPrefix = "WITH RECURSIVE first AS MATERIALIZED (SELECT ("
	}
	testmain.Await(t, "the SDK looks for the holder of a lock", func() bool {
		return Scan[bool](t, s, `SELECT coalesce(max(a.query_start) > max(l.waitstart), false)
			FROM pg_locks l, pg_stat_activity a WHERE NOT l.granted AND a.state = 'idle'
				AND starts_with(a.query, '`+queryPrefix+`')`)
	})
}

// EndWaits cancels all statements that wait for locks, after [AwaitBlockerQuery].
func EndWaits(t testing.TB, s *pghost.Server, called bool) {
	t.Helper()
	AwaitBlockerQuery(t, s, called)
	Scan[int](t, s, `SELECT count(pg_cancel_backend(pid)) FROM pg_locks WHERE NOT granted`)
}
