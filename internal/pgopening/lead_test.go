package pgopening

import "testing"

func TestLeadEndsAtFirstQuery(t *testing.T) {
	t.Parallel()
	query, lock := lead{hasQuery: true}, lead{locks: true, assignsNumber: true}
	for text, want := range map[string]lead{
		"; -- nothing":                          {},
		"SELECT 1; LOCK t":                      query,
		"(SELECT 1); LOCK t":                    query,
		"SET a.b = 1 /* c */ ; SELECT 1":        query,
		`lock "in"`:                             lock,
		"LOCK t in access /**/ exclusive mode":  lock,
		"/* /* ; */ ' */ LOCK t -- ;SELECT":     lock,
		`SET a.b = '\'; LOCK t`:                 lock,
		`SET a.b = e'''\';x'; LOCK t`:           lock,
		"SET a.b = $x$'$$;x$x$; LOCK t":         lock,
		"SET a.b$$ = $$;x$$; LOCK t":            lock,
		"SET a.b = '; LOCK t":                   {},
		"SET a.b = $":                           {},
		"SET transaction_isolation = 'x'":       {setsMode: true},
		"SET SESSION AUTHORIZATION x":           {setsUser: true},
		"SAVEPOINT s; ROLLBACK TO s; SHOW x":    {hasSavepoint: true, shows: true},
		"LOCK t IN SHARE MODE; TABLE t; LOCK t": {locks: true, hasQuery: true},
		"LOCK t IN SHARE MODE; SELECT $1; END":  {locks: true, hasQuery: true, commits: true},
	} {
		if got := readLead([]string{text}); got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
	}
}
