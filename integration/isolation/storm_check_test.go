//go:build integration || soak

package isolation_test

import (
	"maps"
	"strings"

	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// checkShare requires commits of each kind from a client.
func (s *storm) checkShare(c *stormClient) {
	const across, local, readOnly = "writers at both", "writers at one", "read-only"
	outcomes, commits := map[string]int{}, map[string]int{}
	for _, a := range s.attempts {
		if a.client != c {
			continue
		}
		outcomes[strings.TrimSpace(a.report.State+" "+a.report.SQLState)]++
		switch {
		case a.Outcome != cycles.Committed:
		case a.request.ReadOnly:
			commits[readOnly]++
		case !a.isWriter():
			commits["other readers"]++
		case len(a.listUsedDatabases()) == 1:
			commits[local]++
		default:
			commits[across]++
		}
	}
	s.t.Logf("%s: %s; commits: %s", c.name, listed(outcomes), listed(commits))
	want := int(s.commits.Load()) / len(s.clients) / 50
	for _, kind := range []string{across, local, readOnly} {
		if commits[kind] < want {
			s.t.Errorf("%s, %s: %d commits, want at least %d", c.name, kind, commits[kind], want)
		}
	}
}

// checkHistory looks for anomalies.
func (s *storm) checkHistory() {
	history := s.readFinalLists()
	for _, a := range s.attempts {
		tx := a.Txn
		tx.Began, tx.Ended = 1, 2
		history = append(history, tx)
	}
	report, err := cycles.Check(history, true)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, a := range report.Shown {
		s.t.Error("the history is not serializable: ", a)
	}
	s.t.Logf("%d commits in %d attempts: %v", s.commits.Load(), len(s.attempts), report)
}

// readFinalLists returns a read of every list. These reads come after all transactions, so a lost
// commit is a stale read.
func (s *storm) readFinalLists() (reads cycles.History) {
	lists := map[string][]int{}
	for _, a := range s.attempts {
		for _, op := range a.Ops {
			lists[op.List] = nil
		}
	}
	for _, d := range s.Databases {
		testmain.Await(s.t, "nothing is running or prepared at "+d.Name, func() bool {
			return rig.Value[bool](s.t, d, `SELECT count(*) = 0 FROM pg_locks
				WHERE relation IN ('arrays'::regclass, 'entries'::regclass)`)
		})
		maps.Copy(lists, rig.Value[map[string][]int](s.t, d,
			`SELECT json_object_agg(name, vals) FROM (SELECT name, vals FROM arrays UNION ALL
				SELECT name, array_agg(value ORDER BY place) FROM entries GROUP BY name) AS list
			WHERE name <> ''`))
	}
	for name, seen := range lists {
		reads = append(reads, cycles.Txn{Name: name, Outcome: cycles.Committed, Began: 3,
			Ended: 4, Ops: []cycles.Op{{List: name, Read: true, Seen: seen}}})
	}
	return reads
}
