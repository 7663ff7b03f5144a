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

// The application's statements. Each write returns the whole row.
const (
	readSQL = `SELECT quantity FROM stock WHERE id = $1`
	addSQL  = `INSERT INTO stock VALUES ($1, 1)
		ON CONFLICT (id) DO UPDATE SET quantity = stock.quantity + 1 RETURNING id, quantity`
	deleteSQL = `DELETE FROM stock WHERE id = $1 RETURNING id, quantity`
)

// upsertSQL stores a row in the mirror, whether or not the copy has reached that row.
const upsertSQL = `INSERT INTO stock VALUES ($1, $2)
	ON CONFLICT (id) DO UPDATE SET quantity = excluded.quantity`

type item struct{ ID, Quantity int64 }

// mirroredTable is the table stock in two databases. The leader computes each change, and the
// mirror stores the result.
type mirroredTable struct {
	client         *client.Client
	leader, mirror *pgxtx.DB
}

// write runs addSQL or deleteSQL for one row, and commits the result in both databases.
func (t mirroredTable) write(ctx context.Context, statement string, id int64) error {
	return t.client.InTx(ctx, func(ctx context.Context) error {
		var row item
		err := t.leader.QueryRow(ctx, statement, id).Scan(&row.ID, &row.Quantity)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		} else if err != nil {
			return err
		}
		// Unlike a DELETE, the upsert waits for an insert that the mirror has yet to commit.
		_, err = t.mirror.Exec(ctx, upsertSQL, row.ID, row.Quantity)
		if err == nil && statement == deleteSQL {
			_, err = t.mirror.Exec(ctx, deleteSQL, id)
		}
		return err
	}, client.Retry(5))
}

// copyRows copies all rows to the mirror. It is safe to repeat after any error.
func (t mirroredTable) copyRows(ctx context.Context) error {
	for after := int64(math.MinInt64); ; {
		var batch []item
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
func (t mirroredTable) copyBatch(ctx context.Context, after int64) ([]item, error) {
	rows, err := t.leader.Query(ctx,
		`SELECT id, quantity FROM stock WHERE id > $1 ORDER BY id LIMIT 100 FOR SHARE`, after)
	if err != nil {
		return nil, err
	}
	batch, err := pgx.CollectRows(rows, pgx.RowToStructByPos[item])
	if err != nil || len(batch) == 0 {
		return nil, err
	}
	var upserts pgx.Batch
	for _, row := range batch {
		upserts.Queue(upsertSQL, row.ID, row.Quantity)
	}
	return batch, t.mirror.SendBatch(ctx, &upserts).Close()
}

var errDifferent = errors.New("the tables differ")

// compare returns errDifferent unless both tables have the same rows. Writers may be running.
func (t mirroredTable) compare(ctx context.Context) error {
	const checksum = `SELECT format('%s rows with checksum %s', count(*),
		sum(('x' || left(md5(stock::text), 16))::bit(64)::bigint)) FROM stock`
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
