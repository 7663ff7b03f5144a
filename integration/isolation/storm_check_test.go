//go:build integration || soak

package isolation_test

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

type period struct{ began, ended time.Time }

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

// checkHistory looks for anomalies, except for the open schedule of docs/internals/serializable.md.
// A cycle of that schedule needs both a reader on exported snapshots, and a read of a transaction
// from findExposed. So the history is checked once without the former, and once without the latter.
func (s *storm) checkHistory() {
	exposed := s.findExposed()
	withoutReaders := s.readFinalLists()
	withReaders := slices.Clone(withoutReaders)
	for _, a := range s.attempts {
		tx := a.Txn
		tx.Began, tx.Ended = 1, 2
		if !a.request.ReadOnly || len(a.request.Databases) == 0 {
			withoutReaders = append(withoutReaders, tx)
		}
		if exposed[a] {
			isRead := func(op cycles.Op) bool { return op.Read }
			tx.Ops = slices.DeleteFunc(slices.Clone(tx.Ops), isRead)
		}
		withReaders = append(withReaders, tx)
	}
	s.t.Logf("%d commits in %d attempts; %d may have lost a watcher of version 0.4.0",
		s.commits.Load(), len(s.attempts), len(exposed))
	s.t.Log("with the readers:", s.expectSerializable(withReaders))
	if len(exposed) > 0 {
		s.t.Log("without the readers:", s.expectSerializable(withoutReaders))
	}
}

func (s *storm) expectSerializable(history cycles.History) *cycles.Report {
	report, err := cycles.Check(history, true)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, a := range report.Shown {
		s.t.Error("the history is not serializable: ", a)
	}
	return report
}

// findExposed returns the transactions that may have committed at one database with neither the
// commit lock nor a watcher. A watcher is lost by a fault, by the last kill, or by its timeout. It
// outlives at most two attempts in a row, so its timeout implies a slow attempt.
func (s *storm) findExposed() map[*stormAttempt]bool {
	risks, exposed := slices.Clone(s.strikes), map[*stormAttempt]bool{}
	for _, a := range s.attempts {
		isSlow := a.period.ended.Sub(a.period.began) > stormTimeout/4
		if a.client.lacksCommitLock && (isSlow || a.Outcome == cycles.Unknown) {
			risks = append(risks, a.period)
		}
	}
	for _, a := range s.attempts {
		isNear := func(risk period) bool {
			return a.period.ended.After(risk.began) && a.period.began.Sub(risk.ended) < stormTimeout
		}
		if a.client.lacksCommitLock && a.Outcome != cycles.Aborted &&
			len(a.listUsedDatabases()) == 1 && slices.ContainsFunc(risks, isNear) {
			exposed[a] = true
		}
	}
	return exposed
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
