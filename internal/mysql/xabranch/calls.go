package xabranch

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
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
	if d.hasCallGuard = err == nil; err != nil && Number(err) != branchsql.NoSavepoints {
		return nil, err
	}
	return func(ctx context.Context) (bool, error) {
		if err := exec(ctx, d.conn, branchsql.CheckCallGuard); Number(err) != numNoSavepoint {
			return err != nil, err
		}
		d.mayBeRolledBackByCall = true
		now, err := d.countCommits(ctx)
		var autocommit int
		if err == nil {
			err = d.conn.QueryRowContext(ctx, "SELECT @@autocommit").Scan(&autocommit)
		}
		if err == nil && autocommit != 0 {
			err = errAutocommit
		}
		return err != nil || now != before, err
	}, nil
}

// countCommits returns the session's counters of the statements that may commit, as one text.
func (d *Delegate) countCommits(ctx context.Context) (string, error) {
	rows, err := d.conn.QueryContext(ctx, branchsql.CountCommits)
	if err != nil {
		return "", fmt.Errorf("xabranch: read the session's counters: %w", err)
	}
	defer rows.Close()
	var counters, name, count string
	for err == nil && rows.Next() {
		err = rows.Scan(&name, &count)
		counters += name + count
	}
	return counters, errors.Join(err, rows.Err())
}
