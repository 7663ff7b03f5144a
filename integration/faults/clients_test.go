//go:build integration || soak

package faults_test

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// TestRealCallerLeaves cancels a caller between the decision and its answer. The caller's result is
// in doubt, and its process must leave the branches to the coordinator.
func TestRealCallerLeaves(t *testing.T) {
	runLayouts(t, bankLayouts, layout{}, func(s *scenario) {
		for _, isKilled := range []bool{true, false} {
			id, release := s.holdDecidedTransfer()
			s.sendCommand("cancel")
			s.await("the caller's answer", func() bool {
				all := s.Ledger.Transfers()
				return len(all) == 1 && all[0].Answer != rig.NoAnswer
			})
			if got := s.Ledger.Transfers()[0]; got.ID != id || got.Answer != rig.InDoubt {
				s.t.Fatalf("got %s, want %s in doubt", got, id)
			}
			if isKilled {
				s.killCoordinator()()
			}
			release()
			s.finishRound()
		}
	})
}

// TestRealSlowClient delays a Commit after its votes. Several sweeps see the branches, which are
// not orphans.
func TestRealSlowClient(t *testing.T) {
	runLayouts(t, drawSample(newRandom(t), 1, bankLayouts...), layout{}, func(s *scenario) {
		for range 3 {
			s.runRound(point.AfterVote, fault{"slow client", func(s *scenario) func() {
				pause.For(s.ctx, workload.TransferTimeout/2)
				return func() {}
			}})
		}
	})
}

const (
	// blockPrepareSQL blocks the PREPARE of inserts into the table slow, until its session ends.
	blockPrepareSQL = `CREATE TABLE slow (id bigint);
		CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN PERFORM pg_advisory_xact_lock_shared(4711); RETURN NULL; END';
		CREATE CONSTRAINT TRIGGER slow AFTER INSERT ON slow DEFERRABLE INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION slow();
		SELECT pg_advisory_lock(4711)`
	countBlockedSQL = `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND usename = 'app' AND wait_event = 'advisory'`
)

// TestRealZombiePrepare lets a PREPARE outlive its client and its transaction. Only the sweep can
// release the locks of that branch.
func TestRealZombiePrepare(t *testing.T) {
	runLayouts(t, bankLayouts, layout{}, func(s *scenario) {
		d := s.Databases[0]
		blocker, err := pgconn.Connect(s.ctx, d.AdminURL())
		s.must(err)
		defer blocker.Close(s.ctx)
		s.must(blocker.Exec(s.ctx, blockPrepareSQL).Close())
		testmain.StageExpiry(s.t, workload.TransferTimeout, func(timeout time.Duration) bool {
			err = s.insertSlowRow(timeout)
			return rig.Value[int](s.t, d, countBlockedSQL) > 0
		})
		id := client.IDOf(err)
		zombie := []rig.Transfer{{ID: id}}
		s.must(rig.AwaitOutcomes(s.ctx, s.Conn, zombie))
		if zombie[0].Outcome != txn.OutcomeRolledBack {
			s.t.Fatalf("a transaction whose PREPARE hangs is %s: %v", zombie[0].Outcome, err)
		}
		if n := rig.Value[int](s.t, d, countBlockedSQL); n != 1 {
			s.t.Fatalf("%d sessions are in PREPARE, want 1", n)
		}
		if isWriting, err := d.IsWriting(s.ctx); !isWriting {
			s.t.Fatalf("an audit would not wait for the PREPARE: %v", err)
		}
		// The branch becomes an orphan only if the rollback has missed it.
		s.awaitLogLine("transaction ended", id.String())
		s.must(blocker.Close(s.ctx))
		s.awaitLogLine("finishing an orphaned branch", txn.NameOf(id, 1).String())
		s.runHealthyRound()
	})
}

// insertSlowRow closes its connections afterwards.
func (s *scenario) insertSlowRow(timeout time.Duration) error {
	a, b := s.Databases[0], s.Databases[1]
	defer a.Pool.Reset()
	defer b.Pool.Reset()
	return client.New(s.Conn).InTx(s.ctx, func(ctx context.Context) error {
		_, err := a.Tx.Exec(ctx, "INSERT INTO slow VALUES (1)")
		if err == nil {
			_, err = b.Tx.Exec(ctx, "SELECT FROM account WHERE id = 1 FOR UPDATE")
		}
		return err
	}, client.Timeout(timeout))
}

func (s *scenario) awaitLogLine(message, subject string) {
	line := regexp.MustCompile(message + ".*" + regexp.QuoteMeta(subject))
	s.await(message, func() bool { return line.MatchString(s.Coordinators[0].Current().Output()) })
}
