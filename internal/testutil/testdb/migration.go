package testdb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Migration is an online ALTER TABLE at MariaDB 11.2 or later. It loses the rows of a prepared
// branch that leaves its session and commits after the ALTER.
//
// The copy pauses at the table's only row, whose foreign key refers to a locked row.
type Migration struct {
	// Insert adds a row to the table. Count returns the number of such rows.
	Insert, Count string

	admin *sql.DB
	alter string
	pause *sql.Tx
	done  chan struct{}
	err   error
}

// StartMigration creates a table, and returns when the ALTER is copying it. The caller must call
// [Migration.Wait], unless there is an error.
func StartMigration(ctx context.Context, admin *sql.DB, table string) (*Migration, error) {
	m := &Migration{admin: admin, done: make(chan struct{}),
		Insert: "INSERT INTO " + table + " VALUES (30, NULL)",
		Count:  "SELECT COUNT(*) FROM " + table + " WHERE cents = 30 FOR UPDATE",
		alter:  "ALTER TABLE " + table + " MODIFY cents BIGINT, LOCK=NONE"}
	for _, text := range []string{
		"CREATE TABLE %s_parent (id INT PRIMARY KEY) SELECT 1 AS id",
		"CREATE TABLE %s (cents INT PRIMARY KEY, parent INT REFERENCES %[1]s_parent (id))",
		"INSERT INTO %s VALUES (1, 1)",
	} {
		if _, err := admin.ExecContext(ctx, fmt.Sprintf(text, table)); err != nil {
			return nil, err
		}
	}
	var err error
	if m.pause, err = admin.BeginTx(ctx, nil); err != nil {
		return nil, err
	}
	if _, err := m.pause.ExecContext(ctx, "SELECT * FROM "+table+"_parent FOR UPDATE"); err != nil {
		return nil, errors.Join(err, m.pause.Rollback())
	}
	go func() {
		defer close(m.done)
		_, m.err = admin.ExecContext(ctx, m.alter)
	}()
	if err := m.awaitState(ctx, "copy to tmp table"); err != nil {
		return nil, errors.Join(err, m.Wait())
	}
	return m, nil
}

// FinishCopy returns when the ALTER has copied the table, and waits for a lock. It returns an error
// if the ALTER has ended instead.
func (m *Migration) FinishCopy(ctx context.Context) error {
	return errors.Join(m.resume(), m.awaitState(ctx, "Waiting for % lock"))
}

// Wait lets the ALTER continue, and returns its error.
func (m *Migration) Wait() error {
	err := m.resume()
	<-m.done
	return errors.Join(err, m.err)
}

func (m *Migration) resume() error {
	if err := m.pause.Rollback(); !errors.Is(err, sql.ErrTxDone) {
		return err
	}
	return nil
}

func (m *Migration) awaitState(ctx context.Context, pattern string) error {
	ctx, cancel := context.WithTimeout(ctx, testmain.Timeout)
	defer cancel()
	for {
		var found bool
		err := m.admin.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.processlist
			WHERE info = ? AND state LIKE ?`, m.alter, pattern).Scan(&found)
		if found || err != nil {
			return err
		}
		select {
		case <-m.done:
			return fmt.Errorf("the migration has ended before the state %q", pattern)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
