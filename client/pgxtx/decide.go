package pgxtx

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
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
		v := pgbranch.Decide(ctx, b.pgConn(), id, decision, opts)
		if errors.Is(v.Err, pgbranch.ErrDecided) {
			// The marker's unique violation must not look like an error in the application's data.
			v.Err, v.SQLState = pgbranch.ErrDecided, ""
		}
		return v
	})
}
