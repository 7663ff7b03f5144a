package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// ReadOnly is a PostgreSQL database where transactions only read, such as a hot standby. Its
// branches vote ReadOnly, and are never prepared or finished.
//
// The configuration makes a resource read-only, not the server's state. A promoted standby stays a
// read-only resource, and a writable resource stays writable if its address points to a standby. A
// standby shares its primary's system identifier and database OID, so ReadOnly reports an altered
// identity: see [pgbranch.Place.ReadOnly]. It takes no locks and lists no branches, so only the
// primary's resource finishes prepared transactions.
type ReadOnly struct{ r *Resource }

var (
	_ participant.Resource  = (*ReadOnly)(nil)
	_ participant.Describer = (*ReadOnly)(nil)
	_ participant.Closer    = (*ReadOnly)(nil)
)

// NewReadOnly creates a read-only resource without connecting. c.OwnerRole is ignored.
func NewReadOnly(c Config) (*ReadOnly, error) {
	c.OwnerRole = ""
	r, err := newResource(c, true)
	if err != nil {
		return nil, err
	}
	r.connector.readOnly = true
	return &ReadOnly{r}, nil
}

// Seen returns the expected identity and a zero position, because positions vary between standbys.
func (o *ReadOnly) Seen() (txn.Identity, txn.Position) { return o.r.Seen() }

// String names the resource without secrets.
func (o *ReadOnly) String() string { return o.r.String() }

// Close closes all connections and waits until they are gone.
func (o *ReadOnly) Close() error { return o.r.Close() }

// Prepare implements participant.Resource. If a client has prepared a branch because the server is
// a primary, the branch has written, and the vote is No.
func (o *ReadOnly) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	prepared, _, err := o.findPrepared(ctx, f, b)
	if err != nil {
		return nil, err
	}
	votes := make([]participant.Vote, len(b))
	for i := range b {
		votes[i].Vote = txn.VoteReadOnly
		if _, exists := prepared[b[i].Name]; exists {
			votes[i] = participant.Vote{Vote: txn.VoteNo, Reason: o.explainStrayBranch(b[i].Name),
				SQLState: codeReadOnlyTx}
		}
	}
	return votes, nil
}

// codeReadOnlyTx is the SQLSTATE of a write in a transaction that may only read.
const codeReadOnlyTx = "25006"

// explainStrayBranch returns advice for a branch that was prepared at this read-only resource.
func (o *ReadOnly) explainStrayBranch(n txn.Name) string {
	return fmt.Sprintf("transactions only read at %s, and this branch was prepared there; unless "+
		"the database is also registered under another name, run: ROLLBACK PREPARED '%s';",
		o.r.config.Name, n)
}

// Commit implements participant.Resource. A read-only resource never has a branch to commit.
func (o *ReadOnly) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return o.Inquire(ctx, f, b)
}

// Rollback implements participant.Resource. There is nothing to roll back, so it only inquires.
func (o *ReadOnly) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return o.Inquire(ctx, f, b)
}

// Inquire implements participant.Resource.
func (o *ReadOnly) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	prepared, place, err := o.findPrepared(ctx, f, b)
	if err != nil {
		return nil, err
	}
	found := make([]participant.Finding, len(b))
	for i := range b {
		found[i] = participant.Finding{Standing: txn.StandingGone,
			Evidence: txn.Evidence{Identity: place.Identity}}
		if _, exists := prepared[b[i].Name]; exists {
			found[i] = participant.Finding{Standing: txn.StandingForeign,
				Reason: o.explainStrayBranch(b[i].Name)}
		}
	}
	return found, nil
}

// List implements participant.Resource. It identifies the server and lists no branches. Branches on
// a promoted standby belong to the resource that is registered as the primary.
func (o *ReadOnly) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	_, place, err := o.findPrepared(ctx, f, nil)
	return participant.Listing{Identity: place.Identity}, err
}

// findPrepared returns the prepared branches among b, and the server. A standby lists no branches.
func (o *ReadOnly) findPrepared(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) (found map[txn.Name]participant.Listed, place pgbranch.Place, err error) {
	if err := o.r.shared.Admit(f, len(b)); err != nil {
		return nil, place, err
	}
	err = o.r.shared.Use(ctx, func(s *session) (err error) {
		place, err = o.r.inspectServer(ctx, s, txn.Position{})
		if err == nil && !place.Standby && len(b) > 0 {
			found, err = o.r.findPrepared(ctx, s, sqlresource.Names(b))
		}
		return err
	})
	return found, place.ReadOnly(), err
}

// Describe implements participant.Describer. Read-only transactions need no server configuration.
func (o *ReadOnly) Describe(ctx context.Context) (participant.Description, error) {
	conn, err := o.r.connector.dial(ctx, "gavel")
	if err != nil {
		return participant.Description{}, err
	}
	defer closeConn(conn)
	place, err := pgbranch.Look(ctx, conn)
	if err != nil {
		return participant.Description{}, err
	}
	return participant.Description{
		Kind:     "postgres",
		Version:  conn.ParameterStatus("server_version"),
		Identity: place.ReadOnly().Identity,
		ReadOnly: true,
		Checks: append([]participant.Check{o.checkServer(place)},
			checkReplay(ctx, conn, place)...),
	}, nil
}

// codeNotSupported is the SQLSTATE of a function that a managed server lacks.
const codeNotSupported = "0A000"

// checkReplay checks that a standby still replays WAL. PostgreSQL pauses replay if a setting such
// as max_prepared_transactions is higher on the primary than on the standby. Resuming replay
// without raising the setting shuts the standby down.
func checkReplay(
	ctx context.Context, conn *pgconn.PgConn, place pgbranch.Place,
) []participant.Check {
	if !place.Standby {
		return nil
	}
	rows, err := queryRows(ctx, conn, `SELECT pg_is_wal_replay_paused()::text,
		current_setting('max_prepared_transactions')`)
	switch {
	case pgbranch.SQLState(err) == codeNotSupported: // Aurora lacks the replay functions.
		return []participant.Check{check.Skip("the server does not show whether the standby " +
			"follows its primary")}
	case err != nil:
		return []participant.Check{check.Warn(check.RetryFix,
			"whether the standby follows its primary is not known: %v", err)}
	case rows[0][0] == "true":
		return []participant.Check{check.Fail("SELECT name, setting FROM pg_settings WHERE name "+
			"IN ('max_prepared_transactions', 'max_connections', 'max_worker_processes', "+
			"'max_wal_senders', 'max_locks_per_transaction'); -- set these to at least the "+
			"primary's values, then restart the standby; only if an operator paused it: "+
			"SELECT pg_wal_replay_resume();", "the standby no longer follows its primary, and "+
			"reads get older: replay is paused; max_prepared_transactions is %s here", rows[0][1])}
	}
	return nil
}

func (o *ReadOnly) checkServer(place pgbranch.Place) participant.Check {
	admitErr := o.r.connector.verifyServer(place, txn.Position{})
	switch {
	case place.Version < pgserver.MinVersion || admitErr != nil:
		return checkPlace(place.ReadOnly(), admitErr)
	case place.Standby:
		return check.OK("read-only: a standby of %s", place.Identity)
	}
	return check.Warn("point the URL at a standby; or, if this is the new primary, take "+
		"gavel_read_only out of the URL, and start once with --accept-identity "+o.r.config.Name,
		"the server is a primary, and the resource stays read-only: transactions that write "+
			"there roll back")
}
