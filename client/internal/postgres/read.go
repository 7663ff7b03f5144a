package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Reading is the snapshot state of a client.ReadBranch.
type Reading struct {
	Sight pgbranch.Sight
	// Lend provides another connection without waiting for a transaction. All connections of a
	// small pool may belong to reads that are calling Changed.
	Lend lockwatch.Lend
}

// Snapshot implements client.ReadBranch.
func (r *Reading) Snapshot() txn.Snapshot { return r.Sight.Snapshot }

// Changed implements client.ReadBranch.
func (r *Reading) Changed(ctx context.Context) (changed bool, err error) {
	err = r.Lend(ctx, func(conn *pgconn.PgConn) (err error) {
		changed, err = pgbranch.CommittedSince(ctx, conn, r.Sight)
		return err
	})
	return changed, err
}

// CheckPlace returns an error if the branch is at a standby that cannot serve the read: either the
// read needs the primary, or the standby has not replayed o.Seen.
func (r *Reading) CheckPlace(
	ctx context.Context, o client.ReadOptions, reopen func(context.Context) error,
) error {
	switch {
	case !r.Sight.Standby:
		return nil
	case !o.Replica && r.Sight.Position.Timeline == 0:
		return fmt.Errorf("%w: the pool leads to a standby without WAL positions (role %s), which "+
			"serves only client.Eventual outside of a session; give ReadTx the pool of the primary",
			client.ErrNoSnapshot, pgbranch.LosslessRole)
	case !o.Replica:
		return fmt.Errorf("%w: the pool leads to a standby, whose snapshots cannot be compared "+
			"with others; give ReadTx the pool of the primary, or read with client.Eventual",
			client.ErrNoSnapshot)
	}
	if err := r.Applied(ctx, o.Seen, reopen); err != nil {
		return fmt.Errorf("%w: the pool leads to a standby: %w; repeat the read later, or give "+
			"ReadTx the pool of the primary", client.ErrNoSnapshot, err)
	}
	return nil
}

// Applied returns nil if the branch's snapshot includes everything up to seen. It may reopen the
// snapshot: a standby's position is read after the snapshot is taken, so the first snapshot can
// lack WAL that was replayed in between.
func (r *Reading) Applied(
	ctx context.Context, seen txn.Position, reopen func(context.Context) error,
) error {
	if seen == (txn.Position{}) {
		return nil
	}
	if err := r.checkPosition(seen); err != nil {
		return err
	}
	if err := reopen(ctx); err != nil {
		return err
	}
	return r.checkPosition(seen) // A pooler may have switched servers.
}

// checkPosition returns an error unless the server has reached seen. Positions on different
// timelines are not comparable: a new primary continues from the end of its own WAL, which may be
// before seen.
func (r *Reading) checkPosition(seen txn.Position) error {
	switch at := r.Sight.Position; {
	case at.Timeline != seen.Timeline:
		return fmt.Errorf("the replica is on timeline %d, and the session has seen timeline %d",
			at.Timeline, seen.Timeline)
	case at.LSN < seen.LSN:
		return fmt.Errorf("the replica lacks %d bytes of the log that the session has seen",
			seen.LSN-at.LSN)
	}
	return nil
}

// errNoPosition is returned instead of a zero position, which even a stale replica would satisfy.
var errNoPosition = errors.New("no WAL positions are read at a server with the role " +
	pgbranch.LosslessRole)

// Position returns the database's WAL position. A pool may connect to several standbys, and the
// responding standby may lag the one that served the read. So the result is at least r's position,
// if r is not nil.
func Position(
	ctx context.Context, lend lockwatch.Lend, r *Reading,
) (at txn.Position, err error) {
	err = lend(ctx, func(conn *pgconn.PgConn) error {
		s, err := pgbranch.See(ctx, conn)
		if at = s.Position; err == nil && at.Timeline == 0 {
			return errNoPosition
		}
		return err
	})
	if r != nil && at.Before(r.Sight.Position) {
		at = r.Sight.Position
	}
	return at, err
}
