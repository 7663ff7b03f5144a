package sqltx

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// CheckDelegate prepares a PostgreSQL branch for its grant, and keeps its transaction open.
func (b *branch) CheckDelegate(ctx context.Context) (e client.Ending, isReadOnly bool) {
	s, ok := b.session.(*postgresSession)
	if !ok { // The resource's name is wrong, which Prepare reports.
		return client.Ending{Standing: txn.StandingPrepared}, true
	}
	e = b.RunBeforeGrant(ctx, func() (e client.Ending) {
		e, isReadOnly = s.CheckDelegate(ctx, func(pg *pgconn.PgConn) pgbranch.Verdict {
			return pgbranch.CheckDelegate(ctx, pg,
				pgbranch.PrepareOptions{OwnerRole: b.db.owner, Owner: b.Owner})
		})
		return e
	})
	return e, isReadOnly
}

// DecideGranted commits a PostgreSQL branch with the marker of its grant.
func (b *branch) DecideGranted(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) client.Ending {
	s := b.session.(*postgresSession)
	send := func(pg *pgconn.PgConn) pgbranch.Verdict {
		return postgres.DecideGranted(ctx, pg, id, at, decision,
			pgbranch.PrepareOptions{Owner: b.Owner})
	}
	commit := func(txn.Identity) client.Ending {
		return b.End(ctx, func() client.Ending { return s.Vote(ctx, send) })
	}
	b.SetRegistered(at.Identity)
	return b.PrepareAtRegistered(ctx, b.db.expect, pgbranch.ErrIdentity, commit)
}

// SetWhyPrepared sets the cause that the error of a refused PREPARE names.
func (b *branch) SetWhyPrepared(why string) {
	if s, ok := b.session.(*postgresSession); ok {
		s.whyPrepared = why
	}
}
