package xabranch

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/participant/mysql/internal/branchsql"
)

var errAutocommit = errors.New("xabranch: a procedure has turned autocommit on, so each further " +
	"statement would commit")

// WatchCall precedes statements that can hide a commit, such as CALL. Call the returned function
// once after them. It reports whether they may have committed, which is also true after an error.
// It drops the savepoints that those statements have set. A SET between the two calls can prevent
// the proof that a deadlock has only rolled back.
func (d *Delegate) WatchCall(ctx context.Context) (func(context.Context) (bool, error), error) {
	before, err := d.countCommits(ctx)
	if err == nil {
		err = exec(ctx, d.conn, branchsql.SetCallGuard)
	}
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (bool, error) {
		if err := exec(ctx, d.conn, branchsql.CheckCallGuard); Number(err) != numNoSavepoint {
			return err != nil, err
		}
		now, err := d.countCommits(ctx)
		var autocommit int
		if err == nil {
			err = d.conn.QueryRowContext(ctx, "SELECT @@autocommit").Scan(&autocommit)
		}
		if err == nil && autocommit != 0 {
			err = errAutocommit
		}
		harmlessSets := min(now.rollbacks-before.rollbacks, 1)
		return err != nil || now.others != before.others || now.sets > before.sets+harmlessSets, err
	}, nil
}

// commitCounts has a session's numbers of SETs, rollbacks, and other statements that may commit.
type commitCounts struct{ sets, rollbacks, others int }

func (d *Delegate) countCommits(ctx context.Context) (counts commitCounts, err error) {
	rows, err := d.conn.QueryContext(ctx, branchsql.CountCommits)
	if err != nil {
		return counts, fmt.Errorf("xabranch: read the session's counters: %w", err)
	}
	defer rows.Close()
	for err == nil && rows.Next() {
		var name string
		var n int
		switch err = rows.Scan(&name, &n); name {
		case "Com_set_option":
			counts.sets = n
		case "Handler_rollback":
			counts.rollbacks = n
		default:
			counts.others += n
		}
	}
	return counts, errors.Join(err, rows.Err())
}
