package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
)

// The application's statements. $1 is the id of the row that a statement changes or refers to.
const (
	findSQL   = `SELECT id FROM person WHERE email = $1`
	visitSQL  = `UPDATE person SET visits = visits + 1, seen_at = now() WHERE id = $1`
	inviteSQL = `INSERT INTO person (invited_by, email) VALUES ($1, $2)
		ON CONFLICT (email) DO NOTHING`
	deleteSQL = `DELETE FROM person WHERE id = $1`
)

// upsertSQL stores a row in the mirror, whether or not the copy has reached that row. The row is
// passed as text, so no driver can round its timestamp.
const upsertSQL = `INSERT INTO person SELECT ($1::text::person).* ON CONFLICT (id) DO UPDATE
	SET (email, invited_by, visits, seen_at) =
		(excluded.email, excluded.invited_by, excluded.visits, excluded.seen_at)`

// mirroredTable is the table person in two databases. The leader computes each change, and the
// mirror stores the result.
type mirroredTable struct {
	client         *client.Client
	leader, mirror *pgxtx.DB
	// isSwitched is set if the mirror is the old database.
	isSwitched bool
}

// switched returns the table with the new database as its leader.
func (t mirroredTable) switched() mirroredTable {
	return mirroredTable{client: t.client, leader: t.mirror, mirror: t.leader, isSwitched: true}
}

// write runs a statement that changes at most one row, and commits the result in both databases.
func (t mirroredTable) write(ctx context.Context, statement string, args ...any) error {
	return t.client.InTx(ctx, func(ctx context.Context) error {
		if err := t.lockOldRow(ctx, args[0]); err != nil {
			return err
		}
		var row string
		err := t.leader.QueryRow(ctx, statement+` RETURNING person::text`, args...).Scan(&row)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		} else if err != nil {
			return err
		}
		// Unlike a DELETE, the upsert waits for an insert that the mirror has yet to commit.
		_, err = t.mirror.Exec(ctx, upsertSQL, row)
		if err == nil && statement == deleteSQL {
			_, err = t.mirror.Exec(ctx, deleteSQL, args...)
		}
		return err
	}, client.Retry(5))
}

// lockOldRow makes every version of the application lock a row in the old database first. With
// opposite orders, two versions would deadlock at almost every write of a busy row.
func (t mirroredTable) lockOldRow(ctx context.Context, id any) error {
	if !t.isSwitched {
		return nil // The statement itself takes the lock.
	}
	_, err := t.mirror.Exec(ctx, `SELECT FROM person WHERE id = $1 FOR UPDATE`, id)
	return err
}

type copiedRow struct {
	ID   int64
	Text string
}

// copyRows copies all rows to the mirror. It is safe to repeat after any error.
func (t mirroredTable) copyRows(ctx context.Context) error {
	for after := int64(math.MinInt64); ; {
		var batch []copiedRow
		err := t.client.InTx(ctx, func(ctx context.Context) (err error) {
			batch, err = t.copyBatch(ctx, after)
			return err
		}, client.Retry(5))
		if err != nil || len(batch) == 0 {
			return err
		}
		after = batch[len(batch)-1].ID
	}
}

// copyBatch copies the next rows in the transaction of ctx. FOR SHARE keeps writers from changing
// or deleting a row between the read and the upsert.
func (t mirroredTable) copyBatch(ctx context.Context, after int64) ([]copiedRow, error) {
	rows, err := t.leader.Query(ctx,
		`SELECT id, person::text FROM person WHERE id > $1 ORDER BY id LIMIT 100 FOR SHARE`, after)
	if err != nil {
		return nil, err
	}
	batch, err := pgx.CollectRows(rows, pgx.RowToStructByPos[copiedRow])
	if err != nil || len(batch) == 0 {
		return nil, err
	}
	var upserts pgx.Batch
	for _, row := range batch {
		upserts.Queue(upsertSQL, row.Text)
	}
	return batch, t.mirror.SendBatch(ctx, &upserts).Close()
}

var errDifferent = errors.New("the tables differ")

// compare returns errDifferent unless both tables have the same rows. Writers may be running.
func (t mirroredTable) compare(ctx context.Context) error {
	const checksum = `SELECT format('%s rows with checksum %s', count(*),
		sum(('x' || left(md5(person::text), 16))::bit(64)::bigint)) FROM person`
	var inLeader, inMirror string
	err := t.client.ReadTx(ctx, func(ctx context.Context) error {
		return errors.Join(t.leader.QueryRow(ctx, checksum).Scan(&inLeader),
			t.mirror.QueryRow(ctx, checksum).Scan(&inMirror))
	}, t.leader, t.mirror, client.Timeout(5*time.Minute))
	if err == nil && inLeader != inMirror {
		return fmt.Errorf("%w: %s, and %s", errDifferent, inLeader, inMirror)
	}
	return err
}
