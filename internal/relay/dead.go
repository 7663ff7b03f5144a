package relay

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
)

// ErrNotDead is returned for a message that is not among the dead ones. Nothing was changed.
var ErrNotDead = errors.New("the message is not dead, or no longer there")

// DeadGroup is a dead message, with the later dead messages of its topic.
type DeadGroup struct {
	First Failure
	// Count includes the first, and Last is the highest id.
	Count int
	Last  int64
}

// laterDeadSQL selects dead messages of the topic $2 from the id $1 to $3, of up to $4 failed ones.
const laterDeadSQL = `SELECT id FROM (SELECT id, topic, dead FROM gavel.message
		WHERE attempts > 0 AND id BETWEEN $1 AND $3 ORDER BY id LIMIT $4) AS failed
	WHERE dead IS NOT NULL AND topic = $2`

// maxGroupScan bounds the failed messages among which a group is found.
const maxGroupScan = 50_000

// FindDead returns a dead message with its group, or [ErrNotDead].
func FindDead(ctx context.Context, db Database, id int64) (g DeadGroup, err error) {
	err = withOutbox(ctx, db, func(conn *pgx.Conn) error {
		found, err := fetchFailures(ctx, conn, []int64{id})
		if err != nil {
			return err
		}
		if len(found) == 0 || !found[0].IsDead {
			return ErrNotDead
		}
		g.First = found[0]
		return conn.QueryRow(ctx, `SELECT count(*), coalesce(max(id), $1) FROM (`+laterDeadSQL+
			`) AS later`, id, g.First.Topic, int64(math.MaxInt64), maxGroupScan).
			Scan(&g.Count, &g.Last)
	})
	return g, err
}

// DeadChange retries or drops a dead message.
type DeadChange struct {
	// ID and UUID name the message. An id alone may be that of a new message, if the ids have
	// started again.
	ID   int64
	UUID string
	// Drop removes the message. Otherwise it is sent again.
	Drop bool
	// Last, if above ID, extends a retry to the group of the message, up to this id.
	Last int64
}

// ChangeDead carries a change out, and returns how many messages it has changed. It calls approve
// before the commit, and rolls back if that returns an error. An error of the commit wraps
// [ErrUnconfirmed]; after any other error nothing was changed.
func ChangeDead(
	ctx context.Context, db Database, c DeadChange, approve func(topic string, n int) error,
) (n int, err error) {
	err = withOutbox(ctx, db, func(conn *pgx.Conn) error {
		// The end of the session rolls back. At this level, the second of two operators finds the
		// message changed, whatever the default of the database is.
		tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted})
		if err != nil {
			return err
		}
		var topic string
		if topic, n, err = c.execute(ctx, tx); err != nil {
			return err
		}
		if err := approve(topic, n); err != nil {
			return err
		}
		if err := tx.Commit(ctx); err != nil {
			return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
		}
		notifyChanged(ctx, conn)
		return nil
	})
	return n, err
}

func (c DeadChange) execute(ctx context.Context, tx pgx.Tx) (topic string, n int, err error) {
	const retry = "UPDATE gavel.message SET refusals = 0, next = NULL, dead = NULL"
	change := retry
	if c.Drop {
		change = "DELETE FROM gavel.message"
	}
	err = tx.QueryRow(ctx, change+` WHERE id = $1 AND message::text = $2 AND dead IS NOT NULL
		RETURNING topic`, c.ID, c.UUID).Scan(&topic)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", 0, ErrNotDead
	}
	if err != nil || c.Drop || c.Last <= c.ID {
		return topic, 1, err
	}
	tag, err := tx.Exec(ctx, retry+` WHERE id = ANY (ARRAY (`+laterDeadSQL+`))
		AND dead IS NOT NULL`, c.ID, topic, c.Last, maxGroupScan)
	return topic, 1 + int(tag.RowsAffected()), err
}
