package testdb

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Migration is an online ALTER TABLE at MariaDB 11.2 or later. It loses the rows of a prepared
// branch that leaves its session and commits after the ALTER. Its methods may be called
// concurrently.
type Migration struct {
	// Insert adds a row to the table. Count returns the number of such rows.
	Insert, Count string

	admin *sql.DB
	alter string
	start func()
	done  chan struct{}
	err   error
}

// NewMigration creates the table. If isSlow is true, its copy takes about 0.3 s of CPU
// time, because the server offers no way to pause a copy. The caller must call [Migration.Wait].
func NewMigration(
	ctx context.Context, admin *sql.DB, table string, isSlow bool,
) (*Migration, error) {
	m := &Migration{admin: admin, done: make(chan struct{}),
		Insert: "INSERT INTO " + table + " VALUES (0)",
		Count:  "SELECT COUNT(*) FROM " + table + " WHERE id = 0 FOR UPDATE",
		alter: "ALTER TABLE " + table + " MODIFY id BIGINT, " +
			"ADD CHECK (SHA2(REPEAT(SIGN(id), 1000000 * SIGN(id)), 512) <> ''), LOCK=NONE"}
	m.start = sync.OnceFunc(func() {
		go func() {
			defer close(m.done)
			_, m.err = admin.ExecContext(ctx, m.alter)
		}()
	})
	create := "CREATE TABLE " + table + " (id INT PRIMARY KEY)"
	if isSlow {
		create += " SELECT seq AS id FROM seq_1_to_40"
	}
	_, err := admin.ExecContext(ctx, create)
	return m, err
}

// AwaitCopy starts the ALTER, and returns when it is copying the table or has ended.
func (m *Migration) AwaitCopy(ctx context.Context) error {
	return m.awaitState(ctx, "state = 'copy to tmp table'")
}

// AwaitLock starts the ALTER if necessary, and returns when it waits for a lock or has ended.
func (m *Migration) AwaitLock(ctx context.Context) error {
	// A wait for the InnoDB lock of a detached branch has no state.
	return m.awaitState(ctx, "(state LIKE 'Waiting for % lock' OR state = '' AND time >= 1)")
}

// Wait starts the ALTER if necessary, and returns its error.
func (m *Migration) Wait() error {
	m.start()
	<-m.done
	return m.err
}

func (m *Migration) awaitState(ctx context.Context, condition string) error {
	m.start()
	ctx, cancel := context.WithTimeout(ctx, testmain.Timeout)
	defer cancel()
	for {
		var found bool
		err := m.admin.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.processlist
			WHERE info = ? AND `+condition, m.alter).Scan(&found)
		if err != nil {
			return fmt.Errorf("wait for the migration's %s: %w", condition, err)
		}
		if found {
			return nil
		}
		select {
		case <-m.done:
			return m.err
		case <-time.After(10 * time.Millisecond):
		}
	}
}
