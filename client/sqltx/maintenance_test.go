//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// These tests run transactions during online migrations and backups of MariaDB.

func (s *shop) openAdmin() *sql.DB {
	s.t.Helper()
	admin, err := sql.Open("mysql", s.server.DSN("root", "stock"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.atEnd(admin.Close)
	return admin
}

func (s *shop) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Error(err)
	}
}

var migratedTables atomic.Int32

// migratingShop is a shop with a table that is being altered.
type migratingShop struct {
	*spiedShop
	*testdb.Migration
	isCopying bool
}

// inEachStage runs a test while the table is being copied, and while the ALTER waits for the
// branch's metadata lock. The row of the test's transaction must survive.
func inEachStage(t *testing.T, test func(*migratingShop)) {
	for name, isCopying := range map[string]bool{"copying": true, "waiting": false} {
		t.Run(name, func(t *testing.T) {
			s := &migratingShop{spiedShop: newSpiedShop(t, maria), isCopying: isCopying}
			var err error
			s.Migration, err = testdb.NewMigration(t.Context(), s.openAdmin(),
				fmt.Sprint("payment", migratedTables.Add(1)), isCopying)
			if err != nil {
				t.Fatal(err)
			}
			test(s)
			s.check(s.Wait())
			s.awaitIdlePool()
			s.wantValue(s.Count, 1)
			s.wantSent("XA COMMIT", 1)
			s.want(70, 100)
		})
	}
}

// record pays, and inserts a row into the table.
func (s *migratingShop) record(ctx context.Context) error {
	if s.isCopying {
		return errors.Join(s.pay(ctx), s.run("DO 1")(ctx), s.AwaitCopy(ctx), s.run(s.Insert)(ctx))
	}
	return errors.Join(s.pay(ctx), s.run(s.Insert)(ctx), s.AwaitLock(ctx))
}

// loseOnce returns a function that fails at its first call. Its second call waits for the copy.
func (s *migratingShop) loseOnce() func() error {
	var calls atomic.Int32
	return func() error {
		switch calls.Add(1) {
		case 1:
			return txn.ErrUnknown
		case 2:
			s.check(s.AwaitLock(s.t.Context()))
		}
		return nil
	}
}

func TestMigrationKeepsRowsAfterLostRequest(t *testing.T) {
	inEachStage(t, func(s *migratingShop) {
		fail := s.loseOnce()
		s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
			if err := fail(); err != nil {
				return txn.Result{}, err
			}
			return s.Commit(ctx, r)
		}
		s.mustCommit(s.record)
	})
}

func TestMigrationKeepsRowsOfServiceAfterLostRequest(t *testing.T) {
	inEachStage(t, (*migratingShop).callWithLostRequest)
}

// callWithLostRequest commits after the service has asked again, or has given up its branch.
func (s *migratingShop) callWithLostRequest() {
	fail := s.loseOnce()
	var hasRetried atomic.Bool
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		if len(r.Attached) > 0 {
			if err := fail(); err != nil {
				return txn.Begun{}, err
			}
			hasRetried.Store(true)
		}
		return s.Begin(ctx, r)
	}
	s.mustCommit(func(ctx context.Context) error {
		err := s.call(ctx, s.record)
		testmain.Await(s.t, "the service's reaction", func() bool {
			return hasRetried.Load() || s.goods.Stats().InUse == 0
		})
		return errors.Join(err, s.AwaitLock(ctx))
	})
}

func TestMigrationKeepsRowsAfterLostReply(t *testing.T) {
	inEachStage(t, func(s *migratingShop) {
		s.FailNext(gaveltest.Answer, "stock")
		s.mustCommit(s.record)
	})
}

func TestNewOwnerReleasesAttachedBranch(t *testing.T) {
	inEachStage(t, func(s *migratingShop) {
		var hasRestarted atomic.Bool
		s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
			result, err := s.Commit(ctx, r)
			if hasRestarted.Swap(true) {
				return result, err
			}
			s.Restart()
			s.check(s.AwaitLock(ctx))
			return txn.Result{}, txn.ErrUnknown
		}
		s.mustCommit(s.record)
	})
}

// blockCommits does what mariadb-backup does at its end.
func (s *shop) blockCommits(admin *sql.DB) (end func()) {
	conn, err := admin.Conn(s.t.Context())
	if s.check(err); err != nil {
		return func() {}
	}
	for _, stage := range []string{"START", "BLOCK_COMMIT"} {
		_, err := conn.ExecContext(s.t.Context(), "BACKUP STAGE "+stage)
		s.check(err)
	}
	return func() { xabranch.Discard(conn) }
}

// countSessions returns the number of the server's sessions that meet a condition.
func (s *shop) countSessions(admin *sql.DB, condition string) (n int) {
	s.check(admin.QueryRow("SELECT COUNT(*) FROM information_schema.processlist " +
		"WHERE id <> CONNECTION_ID() AND " + condition).Scan(&n))
	return n
}

// commitDuringBackup wants InTx to return while each of its branches still waits in XA COMMIT.
func (s *spiedShop) commitDuringBackup(
	fn func(context.Context) error, branches int, during func(),
) {
	admin := s.openAdmin()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	end := func() {}
	begin := sync.OnceFunc(func() { end = s.blockCommits(admin) })
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		begin()
		defer cancel()
		return s.Commit(ctx, r)
	}
	s.check(client.New(s.decider).InTx(ctx, fn, client.Ack(txn.AckDecided)))
	begin()
	defer end()
	during()
	if n := s.countSessions(admin, "user = 'app' AND info LIKE 'XA COMMIT%'"); n != branches {
		s.t.Errorf("%d sessions wait in XA COMMIT, want %d", n, branches)
	}
}

// The server notices a closed connection within a second, even during a wait for a lock.
const disconnectDelay = 1500 * time.Millisecond

// The transaction has its own branch and a service's branch. Its table is still being copied when
// the commits begin to wait.
func TestCommitsWaitForBackupInTheBackground(t *testing.T) {
	s := newSpiedShop(t, maria)
	m, err := testdb.NewMigration(t.Context(), s.openAdmin(), "backed_up", true)
	if err != nil {
		t.Fatal(err)
	}
	s.commitDuringBackup(func(ctx context.Context) error {
		return errors.Join(s.call(ctx, s.buy), m.AwaitCopy(ctx), s.run(m.Insert)(ctx))
	}, 2, func() {
		s.check(m.AwaitLock(t.Context()))
		<-time.After(disconnectDelay)
	})
	s.check(m.Wait())
	s.awaitIdlePool()
	s.wantValue(m.Count, 1)
	s.want(70, 70)
}

// startPendingBackup starts an UPDATE that waits for the apples, and a dump that waits for it.
func (s *shop) startPendingBackup(others *sync.WaitGroup) {
	admin := s.openAdmin()
	start := func(text, condition string) {
		others.Go(func() {
			conn, err := admin.Conn(s.t.Context())
			if s.check(err); err == nil {
				defer xabranch.Discard(conn)
				s.check(execOn(conn)(s.t.Context(), text))
			}
		})
		testmain.Await(s.t, text, func() bool { return s.countSessions(admin, condition) > 0 })
	}
	// The server lists a statement before it has locked its table. FLUSH would then not wait.
	start(takeOne, "info LIKE 'UPDATE goods%' AND state = 'Updating'")
	start("FLUSH TABLES WITH READ LOCK", "info LIKE 'FLUSH%' AND state LIKE 'Waiting%'")
}

// The insert of the branch's row waits for a dump's lock. The dump waits for an UPDATE of another
// program, which waits for the branch.
func TestBranchGivesWayToPendingBackupLock(t *testing.T) {
	for name, connections := range map[string]int{"spare connection": 0, "full pool": 1} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			s.goods.SetMaxOpenConns(connections)
			var others sync.WaitGroup
			err := s.client.InTx(t.Context(), func(ctx context.Context) error {
				s.check(s.buy(ctx))
				s.startPendingBackup(&others)
				return nil
			}, client.Timeout(20*time.Second))
			others.Wait()
			if a := wantAborted(t, err); !a.Retryable || a.SQLState != "40P01" {
				t.Errorf("want a deadlock: %v", err)
			}
			s.want(100, 99)
		})
	}
}
