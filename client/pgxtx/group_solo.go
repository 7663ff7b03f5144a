package pgxtx

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/client"
)

// A solo member has its own transaction, and runs as it would in InTx. The transaction takes the
// group's turns, so the member keeps a place in the serial order.

// needsSolo reports whether a member must not share a transaction.
func (g *Group) needsSolo(q *request) bool {
	return g.effectsOf(q.member) != 0 || g.isStarving(q)
}

func (g *Group) effectsOf(m *Member) (e effects) {
	for _, s := range m.statements {
		if s.isOwn {
			continue
		}
		c := g.catalogs[s.db]
		if e |= c.functions.ofStatement(s.sql); c.cannotShare {
			e |= leavesSetting
		}
	}
	if g.unpreparable.has(m) {
		e |= preventsPrepare
	}
	return e
}

// isStarving reports whether a member may now wait for its lock as long as a statement may take.
// Each short wait starts at the end of the lock's queue, so the member may never get a busy row.
func (g *Group) isStarving(q *request) bool {
	return q.parks > 0 && time.Since(q.calledAt) > g.cfg.statementLimit() &&
		time.Now().After(g.noLongWaitUntil)
}

// executeSolo runs a transaction that has a single solo member.
func (r *groupRun) executeSolo(ctx context.Context) error {
	e := r.entries[0]
	statements := e.member.allStatements()
	dbs := slices.DeleteFunc(slices.Clone(r.dbs), func(db *DB) bool {
		return !slices.ContainsFunc(statements, func(s *Statement) bool { return s.db == db })
	})
	// InTx commits one writer without PREPARE and without the coordinator, unless it has an id. A
	// database with Expect needs the PREPARE, which checks its identity.
	r.expectsRefusal = r.effectsOf(e.member)&preventsPrepare != 0
	needsID := !r.expectsRefusal ||
		slices.ContainsFunc(dbs, func(db *DB) bool { return !db.prepareOpts.Expect.IsZero() })
	r.unpreparable.recordSolo(e.member)
	if err := r.joinBranches(ctx, dbs, needsID); err != nil {
		return err
	}
	if err := r.beginBranches(ctx); err != nil {
		return err
	}
	r.hasBegun = true
	wait, isStarving := r.lockWaitLimit(), r.isStarving(e.request)
	if isStarving {
		wait = r.cfg.statementLimit() * 3 / 4 // The cancellation must come before the limit.
	}
	f, err := r.runSolo(ctx, statements, wait)
	if err != nil {
		return err
	}
	if f != nil {
		if r.classifyFailure(e, f); isStarving && e.state == blocked {
			r.noLongWaitUntil = time.Now().Add(r.cfg.Timeout / 2)
		}
		return r.noneAcceptedError()
	}
	e.state, r.order, r.hasWorked = accepted, r.entries, true
	if !needsID {
		return nil
	}
	return client.SetGroupSize(ctx, 1)
}

// runSolo returns the member's failure, or an error that ends the transaction.
func (r *groupRun) runSolo(
	ctx context.Context, statements []*Statement, wait time.Duration,
) (*failure, error) {
	// Deferred triggers run before the commit, while their waits can be cancelled.
	checks := make([]*Statement, len(r.branches))
	for _, s := range statements {
		checks[branchOf(r.branches, s).index] = &Statement{db: s.db, number: -1, sql: checkSQL,
			exactly: anyRows}
	}
	size := 0
	for _, s := range slices.Concat(statements, checks) {
		b := branchOf(r.branches, s)
		if err := b.Barrier.Await(ctx); err != nil {
			return nil, err
		}
		if s.number >= 0 {
			// The statement is encoded here only to measure it.
			b.needsSavepoint = false // A failure rolls back the whole transaction.
			bound, fault, err := b.bindStatement(ctx, s, false, wait)
			size += len(s.sql) + sizeOf(bound.values)
			if f := s.checkBinding(fault, size); f != nil || err != nil {
				return f, err
			}
		}
		var fault error
		cancels, err := b.limitWaits(ctx, wait, func() {
			if s.number < 0 {
				fault = b.withConn(func() error { return b.pgConn().Exec(ctx, s.sql).Close() })
			} else {
				fault = catchPanic(func() error { return s.runAt(ctx, b.branch) })
			}
		})
		switch {
		case err != nil, fault != nil && b.pgConn().IsClosed():
			return nil, cmp.Or(err, fault)
		case cancels > 0:
			return &failure{statement: s, err: newLockWaitError()}, nil
		case fault != nil:
			return &failure{statement: s, err: fault}, nil
		}
	}
	return nil, nil
}

// unpreparableTexts remembers the SQL of members that PostgreSQL has refused to prepare, as after a
// NOTIFY in a trigger. Isolating such a member takes many transactions, so that SQL then runs solo.
// The refusal may depend on the arguments, so sharing is retried after some solo runs. The number
// of solo runs doubles with each refusal.
type unpreparableTexts struct {
	seed   maphash.Seed
	byHash map[uint64]*soloRuns
}

type soloRuns struct{ granted, left int }

const maxSoloRuns, maxUnpreparable = 4096, 1024

func (u unpreparableTexts) hash(m *Member) (sum uint64) {
	for _, s := range m.statements {
		sum = sum*31 + maphash.String(u.seed, s.db.resource) + maphash.String(u.seed, s.sql)
	}
	return sum
}

func (u unpreparableTexts) has(m *Member) bool {
	if len(u.byHash) == 0 {
		return false
	}
	runs := u.byHash[u.hash(m)]
	return runs != nil && runs.left > 0
}

func (u unpreparableTexts) recordRefusal(m *Member) {
	if len(u.byHash) >= maxUnpreparable {
		clear(u.byHash)
	}
	n := 1
	if runs := u.byHash[u.hash(m)]; runs != nil {
		n = min(2*runs.granted, maxSoloRuns)
	}
	u.byHash[u.hash(m)] = &soloRuns{granted: n, left: n}
}

func (u unpreparableTexts) recordSolo(m *Member) {
	if u.has(m) {
		u.byHash[u.hash(m)].left--
	}
}

func (u unpreparableTexts) recordShared(m *Member) {
	if len(u.byHash) > 0 {
		delete(u.byHash, u.hash(m))
	}
}
