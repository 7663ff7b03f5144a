package pgxtx

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

var _ client.WorkingBranch = (*branch)(nil)

// Work implements client.WorkingBranch. It runs the queue early only if a row count must be checked
// before COMMIT. Otherwise the queue is pipelined with COMMIT.
func (b *branch) Work(ctx context.Context) {
	if !b.checksRowCount {
		return
	}
	b.server.Watch.BeginEnd()
	defer b.server.Watch.End()
	b.workFailure = pgbranch.WorkFirst(ctx, b.pgConn(), b.prepareOptions())
	if b.workFailure != nil {
		b.server.Note(b.workFailure.Err)
		return
	}
	b.workDone = true
	b.clearQueue()
}

// Decide implements client.DelegateBranch. The coordinator looks for the marker only in the
// registered database. So the branch must not commit in any other database, even if [Expect] names
// that database.
func (b *branch) Decide(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) client.Ending {
	if expect := b.db.prepareOpts.Expect; !expect.IsZero() && expect != at.Identity {
		b.Finish(ctx, false)
		return postgres.RolledBack(fmt.Errorf("pgxtx: %w: %s is registered as %s, and the "+
			"application expects %s", pgbranch.ErrIdentity, b.db.resource, at.Identity, expect), "")
	}
	traced := pgx.TraceQueryStartData{SQL: "COMMIT"}
	return b.endWithVote(ctx, traced, func(opts pgbranch.PrepareOptions) pgbranch.Verdict {
		if b.workFailure != nil {
			return *b.workFailure
		}
		opts.Expect, opts.Timeline = at.Identity, at.Timeline
		return postgres.Decide(ctx, b.pgConn(), id, decision, opts)
	})
}

// CheckDelegate runs the queue and the deferred triggers, and keeps the transaction open.
func (b *branch) CheckDelegate(ctx context.Context) (e client.Ending, isReadOnly bool) {
	check := func(opts pgbranch.PrepareOptions) pgbranch.Verdict {
		return pgbranch.CheckDelegate(ctx, b.pgConn(), opts)
	}
	e = b.RunBeforeGrant(ctx, func() (e client.Ending) {
		e, isReadOnly = b.server.CheckDelegate(ctx,
			b.newSender(ctx, pgx.TraceQueryStartData{SQL: checkSQL}, check))
		b.workDone = true
		b.clearQueue()
		return e
	})
	return e, isReadOnly
}

// DecideGranted commits the branch with the marker of its grant.
func (b *branch) DecideGranted(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) client.Ending {
	send := func(opts pgbranch.PrepareOptions) pgbranch.Verdict {
		return postgres.DecideGranted(ctx, b.pgConn(), id, at, decision, opts)
	}
	commit := func(txn.Identity) client.Ending {
		return b.endWithVote(ctx, pgx.TraceQueryStartData{SQL: "COMMIT"}, send)
	}
	b.SetRegistered(at.Identity)
	return b.PrepareAtRegistered(ctx, b.db.prepareOpts.Expect, pgbranch.ErrIdentity, commit)
}

// SetWhyPrepared sets the cause that the error of a refused PREPARE names.
func (b *branch) SetWhyPrepared(why string) { b.whyPrepared = why }
