//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// anomalyCheck runs a schedule, and reports whether its anomaly has occurred.
type anomalyCheck func(*schedule) bool

// hermitage has the rows of the table in the isolation guide. The schedules follow Martin
// Kleppmann's Hermitage, with the rows in two databases and with delayed messages.
var hermitage = []struct {
	anomaly string
	checks  []anomalyCheck
}{
	{"Dirty write (G0)", []anomalyCheck{hasDirtyWrite}},
	{"Dirty read (G1a, G1b, G1c)", []anomalyCheck{hasAbortedRead, hasIntermediateRead,
		hasCircularRead}},
	{"Observed transaction vanishes", []anomalyCheck{hasVanished, hasVanishedByLateCommit}},
	{"Lost update under a lock", []anomalyCheck{hasLostUpdateUnderLock}},
	{"Lost update (P4)", []anomalyCheck{hasLostUpdate}},
	{"Phantom (PMP)", []anomalyCheck{hasPhantom, hasPhantomInWrite}},
	{"Read skew (G-single)", []anomalyCheck{hasReadSkew, hasReadSkewInWrite}},
	{"Effect without its cause (G-single)", []anomalyCheck{hasEffectWithoutCause}},
	{"Stale read", []anomalyCheck{hasStaleRead}},
	{"Write skew (G2-item)", []anomalyCheck{hasWriteSkew, hasWriteSkewByLatePrepare}},
	{"Write skew on a predicate (G2)", []anomalyCheck{hasPredicateSkew}},
	{"Read-only anomaly (G2)", []anomalyCheck{hasReadOnlyAnomaly}},
}

func TestHermitageMatchesTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/isolation.md")
	if err != nil {
		t.Fatal(err)
	}
	s := openStage(t)
	table := "| Anomaly | Default | `ReadCommitted` | `RepeatableRead` | `Strict` | " +
		"`Serializable` |\n|---|---|---|---|---|---|\n"
	for _, row := range hermitage {
		table += "| " + row.anomaly + " |"
		for _, level := range append(globalLevels, client.Serializable) {
			cell := " no |"
			for _, hasAnomaly := range row.checks {
				if hasAnomaly(newSchedule(s.newPlay(t, level))) {
					cell = " **possible** |"
				}
			}
			table += cell
		}
		table += "\n"
	}
	if !strings.Contains(string(guide), table+"\n") {
		t.Errorf("the isolation guide must have this table:\n%s", table)
	}
}

func TestHermitageIsSerializableWithDatabaseSQL(t *testing.T) {
	stage := openStage(t)
	dbs := map[string]*sqltx.DB{"a": stage.openSQL(t, "a"), "b": stage.openSQL(t, "b")}
	for _, row := range hermitage {
		for i, hasAnomaly := range row.checks {
			s := newSchedule(stage.newPlay(t, client.Serializable))
			s.queryRow = func(ctx context.Context, database, sql string, args ...any) pgx.Row {
				return dbs[database].QueryRowContext(ctx, sql, args...)
			}
			if hasAnomaly(s) {
				t.Errorf("%s occurs in schedule %d", row.anomaly, i)
			}
		}
	}
}

func (s *stage) openSQL(t *testing.T, name string, options ...sqltx.Option) *sqltx.DB {
	pool := stdlib.OpenDBFromPool(s.pools[name])
	t.Cleanup(func() { rig.Must(t, pool.Close()) })
	return sqltx.New(name, pool, sqltx.PostgreSQL, options...)
}

func hasDirtyWrite(s *schedule) bool {
	p, q := s.begin(), s.begin()
	p.set(x, 1)
	q.setBoth(2)
	p.set(y, 1)
	p.commit()
	q.commit()
	s.end()
	return s.hasValue(x, 1) != s.hasValue(y, 1)
}

func hasAbortedRead(s *schedule) bool {
	p, q := s.begin(), s.begin()
	p.setBoth(1)
	during := q.get(x)
	p.rollBack()
	after := q.get(y)
	q.commit()
	s.end()
	return *during == 1 || *after == 1
}

func hasIntermediateRead(s *schedule) bool {
	p, q := s.begin(), s.begin()
	p.setBoth(1)
	during := q.get(x)
	p.setBoth(2)
	p.commit()
	after := q.get(y)
	q.commit()
	s.end()
	return *during == 1 || *after == 1
}

func hasCircularRead(s *schedule) bool {
	p, q := s.begin(), s.begin()
	p.set(x, 1)
	q.set(y, 1)
	byP, byQ := p.get(y), q.get(x)
	p.commit()
	q.commit()
	s.end()
	return *byP == 1 && *byQ == 1
}

func hasVanished(s *schedule) bool {
	p, q, r := s.begin(), s.begin(), s.begin()
	p.setBoth(1)
	q.set(x, 2)
	p.commit()
	first := r.get(x)
	q.set(y, 2)
	second := r.get(y)
	q.commit()
	third, fourth := r.get(y), r.get(x)
	r.commit()
	s.end()
	return r.err == nil && (*second < *first || *third < *second || *fourth < *third)
}

func hasVanishedByLateCommit(s *schedule) bool {
	s.commitHalf()
	q := s.begin()
	first, second := q.get(x), q.get(y)
	q.commit()
	return s.end() && *second < *first
}

func hasLostUpdateUnderLock(s *schedule) bool {
	apply := s.commitHalf()
	q := s.begin()
	q.set(x, 2)
	seen := q.get(y)
	apply()
	q.query(y, `UPDATE cell SET n = $1 + 1 WHERE id = 1 RETURNING n`, seen)
	q.commit()
	return s.end() && !s.hasValue(y, 2)
}

func hasLostUpdate(s *schedule) bool {
	p, q := s.begin(), s.begin()
	px, py, qx, qy := p.get(x), p.get(y), q.get(x), q.get(y)
	p.set(x, *px+1)
	p.set(y, *py+1)
	q.set(x, *qx+1)
	p.commit()
	q.set(y, *qy+1)
	q.commit()
	return s.end() && !s.hasValue(y, 2)
}

func hasPhantom(s *schedule) bool {
	p, q := s.begin(), s.begin()
	before := p.count(x, 7)
	q.insert(x+2, 7)
	q.insert(y+2, 7)
	q.commit()
	after := p.count(y, 7)
	p.commit()
	return s.end() && *before != *after
}

func hasPhantomInWrite(s *schedule) bool {
	s.exec("b", `UPDATE cell SET n = 7`)
	p, q := s.begin(), s.begin()
	p.set(x, 7) // Exactly one row has the value 7 at all times.
	p.set(y, 8)
	atA, atB := q.remove(x, 7), q.remove(y, 7)
	p.commit()
	q.commit()
	return s.end() && *atA+*atB != 1
}

func hasReadSkew(s *schedule) bool {
	p, q := s.begin(), s.begin()
	before := p.get(x)
	q.setBoth(1)
	q.commit()
	after := p.get(y)
	p.commit()
	return s.end() && *before != *after
}

func hasReadSkewInWrite(s *schedule) bool {
	p, q := s.begin(), s.begin()
	before := p.get(x)
	q.setBoth(1)
	q.commit()
	removed := p.remove(y, *before)
	p.commit()
	return s.end() && *removed == 0
}

func hasEffectWithoutCause(s *schedule) bool {
	ctx := s.betweenDatabases(s.hasSnapshots(), func() {
		p := s.begin()
		p.set(x, 1)
		p.commit()
		q := s.begin()
		q.set(y, *q.get(x))
		q.commit()
	})
	var cause, effect int
	err := s.client.InTx(ctx, func(ctx context.Context) error {
		return errors.Join(s.queryRow(ctx, "a", `SELECT n FROM cell`).Scan(&cause),
			s.queryRow(ctx, "b", `SELECT n FROM cell`).Scan(&effect))
	}, s.options...)
	s.actors = append(s.actors, &actor{err: err})
	return s.end() && effect > cause
}

func hasStaleRead(s *schedule) bool {
	p, hold := s.begin(client.Ack(txn.AckDecided)), s.holdCommits("a", "b")
	p.setBoth(1)
	p.commit()
	testmain.Await(s.t, "the commit is held", hold.isHolding)
	q := s.begin()
	seen := q.get(x)
	q.commit()
	return s.end() && *seen == 0
}

func hasWriteSkew(s *schedule) bool {
	p, q := s.begin(), s.begin()
	seen := *p.get(x) + *p.get(y) + *q.get(x) + *q.get(y)
	p.set(x, 1)
	q.set(y, 1)
	p.commit()
	q.commit()
	return s.end() && seen == 0
}

func hasWriteSkewByLatePrepare(s *schedule) bool {
	q := s.begin()
	var options []client.Option
	if s.level == client.Serializable { // Only this level always prepares the reader at a.
		options = append(options, betweenVotes(func() { s.runToEnd(q.commit) }))
	}
	p := s.begin(options...)
	seen := *p.get(x) + *q.get(y)
	p.set(y, 1)
	q.set(x, 1)
	p.commit()
	q.commit()
	return s.end() && seen == 0
}

func hasPredicateSkew(s *schedule) bool {
	p, q := s.begin(), s.begin()
	seen := *p.count(x, 7) + *p.count(y, 7) + *q.count(x, 7) + *q.count(y, 7)
	p.insert(x+2, 7)
	q.insert(y+2, 7)
	p.commit()
	q.commit()
	return s.end() && seen == 0
}

func hasReadOnlyAnomaly(s *schedule) bool {
	p := s.begin()
	old := *p.get(x) + *p.get(y)
	q := s.begin()
	q.set(y, 1)
	q.commit()
	r := s.begin(client.ReadOnly())
	rx, ry := r.get(x), r.get(y)
	r.commit()
	p.set(x, 1)
	p.commit()
	return s.end() && old == 0 && *rx == 0 && *ry == 1
}
