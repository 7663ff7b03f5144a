package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// CheckDelegate calls send, which must return the verdict of pgbranch.CheckDelegate. The results
// are those of the client's chosenBranch.
func (s *Session) CheckDelegate(
	ctx context.Context, send func(*pgconn.PgConn) pgbranch.Verdict,
) (e client.Ending, isReadOnly bool) {
	defer s.Watch.End()
	e = s.Vote(ctx, func(pg *pgconn.PgConn) pgbranch.Verdict {
		v := send(pg)
		if isReadOnly = v.Vote == txn.VoteReadOnly; isReadOnly {
			v.Vote = txn.VoteYes
		}
		return v
	})
	return e, isReadOnly
}

// Decide is pgbranch.Decide. The marker's unique violation must not look like an error in the
// application's data.
func Decide(
	ctx context.Context, pg *pgconn.PgConn, id txn.ID, decision []byte, o pgbranch.PrepareOptions,
) pgbranch.Verdict {
	v := pgbranch.Decide(ctx, pg, id, decision, o)
	if errors.Is(v.Err, pgbranch.ErrDecided) {
		v.Err, v.SQLState = pgbranch.ErrDecided, ""
	}
	return v
}

// DecideGranted is Decide with a grant. A failover is retryable.
func DecideGranted(
	ctx context.Context, pg *pgconn.PgConn, id txn.ID, at txn.Evidence, decision []byte,
	o pgbranch.PrepareOptions,
) pgbranch.Verdict {
	o.Expect, o.Timeline, o.IsChecked = at.Identity, at.Timeline, true
	v := Decide(ctx, pg, id, decision, o)
	if errors.Is(v.Err, pgbranch.ErrTimeline) {
		v.Err, v.SQLState = pgbranch.ErrTimeline, txn.SerializationFailure
	}
	return v
}
