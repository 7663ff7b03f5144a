//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/client"
)

func TestOpenRowsDoNotPreventCommit(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		var rows *sql.Rows
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) (err error) {
			o.plus(ctx, o, 1)
			rows, err = o.QueryContext(context.WithoutCancel(ctx), o.get+` UNION ALL SELECT 7`)
			return err
		}))
		if rows.Next() || !errors.Is(rows.Err(), client.ErrFinished) {
			t.Errorf("a late reader gets %v, want ErrFinished", rows.Err())
		}
		o.want(101)
	})
}

func TestErrorInUnreadRowsPreventsCommit(t *testing.T) {
	check := func(o *opened, query, code string) {
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			o.plus(ctx, o, 1)
			_, err := o.QueryContext(ctx, query)
			o.ok(err)
			return nil
		})
		if a := wantAborted(t, err); a.SQLState != code {
			t.Errorf("%v, want SQLSTATE %s", a, code)
		}
		o.want(100)
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		check(openedPostgres(t), `SELECT 1 / (3 - n) FROM generate_series(1, 3) n`, "22012")
	})
	t.Run("MariaDB", func(t *testing.T) {
		check(openedMaria(t), `SELECT fails(seq) FROM seq_1_to_3`, "45000")
	})
}

// TestGoroutinesShareBranch also wraps statements in a Tx, as gorm does.
func TestGoroutinesShareBranch(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					o.plus(ctx, o, 1)
					o.plus(ctx, o.resource, 1)
					tx := o.begin(ctx)
					o.plus(ctx, tx, 1)
					o.ok(tx.Commit())
				})
			}
			all.Wait()
			return nil
		}))
		o.want(124)
	})
}

func TestReplacedConflictIsRetried(t *testing.T) {
	o := openedPostgres(t)
	for _, tc := range []struct {
		code, next string
		wantTries  int
	}{
		{"40001", "", 2},
		{"40P01", "", 2},
		{"40001", "ROLLBACK TO mine", 2},
		{"40001", "SELECT 1", 1}, // The function has handled the conflict.
		{"55P03", "", 1},         // NOWAIT asks for this result.
	} {
		tries := 0
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			tries++
			o.run(ctx, o, "SAVEPOINT mine")
			tx := o.begin(ctx)
			_, _ = tx.ExecContext(ctx, `DO $$BEGIN RAISE SQLSTATE '`+tc.code+`'; END$$`)
			if o.ok(tx.Rollback()); tc.next != "" {
				o.run(ctx, o, tc.next)
			}
			return errPoor
		}, client.Retry(1))
		if tries != tc.wantTries || !errors.Is(err, errPoor) {
			t.Errorf("%+v: %d tries: %v", tc, tries, err)
		}
	}
}
