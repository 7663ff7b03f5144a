package pgxtx

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// On the fast path, a single caller's member is pipelined with BEGIN and PREPARE. A PREPARE must
// not be cancelled, so this path waits for nothing: it fails if a turn is taken, or if a statement
// lasts longer than Patience. The member then runs again in the usual way.

// canQueue reports whether the transaction can take the fast path.
func (r *groupRun) canQueue() bool {
	// A delegate always commits through the queued path, even if it has no statements.
	return r.isQuiet && len(r.cfg.Setup) == 0 && !r.hasBarriers() && !r.hasOldCatalog() &&
		r.began.After(r.noQueueUntil) &&
		!slices.ContainsFunc(r.branches, func(b *groupBranch) bool {
			return !b.mode.usesPrepared || b.catalog.functions.catchesCancel
		})
}

// queueSingle tries to pipeline the first waiting member with PREPARE, and reports whether it did.
func (r *groupRun) queueSingle(ctx context.Context) bool {
	one := 1
	entries := r.newEntries(r.queue.takeWaiting(0, &one, time.Now()))
	if len(entries) == 0 {
		return false
	}
	e := entries[0]
	if !r.needsSolo(e.request) && queueMember(ctx, r.branches, e.member, r.cfg) {
		e.state, r.entries, r.order = accepted, entries, entries
		return true
	}
	r.queue.putBack(entries)
	return false
}

// queueMember queues a member at branches that have not begun, as [DB.Queue] would. It reports
// false, and has queued nothing, if a statement cannot be queued.
func queueMember(ctx context.Context, branches []*groupBranch, m *Member, cfg GroupConfig) bool {
	queues, size := make([][]pgbranch.Work, len(branches)), 0
	for _, s := range m.allStatements() {
		b := branchOf(branches, s)
		// Parsing new SQL could wait for a lock without a limit.
		d := b.preparedTexts()[s.sql]
		if d == nil || len(d.Fields) > 0 || s.read != nil || !isQueueable(s.sql) {
			return false
		}
		if queues[b.index] == nil {
			if queues[b.index] = b.encodeFrame(ctx, cfg); queues[b.index] == nil {
				return false
			}
		}
		bound, err := b.encode(d, s)
		size += sizeOf(bound.values)
		if err != nil || size > maxQueuedBytes || len(queues[b.index]) == maxQueued {
			return false
		}
		queues[b.index] = slices.Insert(queues[b.index], len(queues[b.index])-stepsAfterMember,
			pgbranch.Work{Statement: d.Name, Parameters: bound.values, Formats: bound.formats,
				Exactly: s.exactly})
	}
	for i, queue := range queues {
		if b := branches[i]; queue != nil {
			b.queue = queue
			b.checksRowCount = slices.ContainsFunc(queue,
				func(w pgbranch.Work) bool { return w.Exactly != anyRows })
			b.MarkWritten()
		}
	}
	return true
}

const (
	setLimitSQL = `SELECT pg_catalog.set_config('statement_timeout', $1, true)`
	// tryTurnSQL fails with codeTurnTaken, so the server skips the PREPARE.
	tryTurnSQL    = setLimitSQL + `, 1 / pg_catalog.pg_try_advisory_xact_lock($2, $3)::int AS turn`
	codeTurnTaken = "22012"

	stepsAfterMember = 2
)

// encodeFrame returns the statements that surround the member's statements, or nil if the
// connection cannot prepare them. After a failure the branch can only roll back.
func (b *groupBranch) encodeFrame(ctx context.Context, cfg GroupConfig) (frame []pgbranch.Work) {
	for _, s := range []step{
		{sql: tryTurnSQL, values: [][]byte{[]byte(formatMillis(cfg.Patience)),
			fmt.Append(nil, turnLocks), fmt.Append(nil, cfg.turnKey(b.db))}},
		{sql: checkSQL},
		{sql: setLimitSQL, values: [][]byte{[]byte(formatMillis(cfg.statementLimit()))}},
	} {
		err := b.withConn(func() (err error) {
			s, err = b.newOwnStep(ctx, s.sql, s.values...)
			return err
		})
		if s.name == "" || err != nil {
			return nil
		}
		frame = append(frame,
			pgbranch.Work{Statement: s.name, Parameters: s.values, Exactly: anyRows})
	}
	return frame
}
