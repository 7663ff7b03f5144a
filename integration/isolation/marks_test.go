//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// nameDatabases switches a play to the serializable level with names.
func (p *play) nameDatabases() *play {
	p.options = append(p.options,
		client.GlobalIsolation(client.Serializable, p.dbs["a"], p.dbs["b"]))
	return p
}

func TestSerializableMarksRefuseWriteSkewAtEachStep(t *testing.T) {
	s := openStage(t)
	for name, step := range commitSteps {
		t.Run(name, func(t *testing.T) {
			for _, hasNames := range []bool{false, true} {
				p := s.newPlay(t, client.Serializable)
				if hasNames {
					p.nameDatabases()
				}
				first, second := p.runWriteSkew(step, func() {})
				p.wantSerialOrder()
				if !isConflict(first) && !isConflict(second) {
					t.Errorf("errors %v and %v, want a conflict", first, second)
				}
			}
		})
	}
}

// With watchers, the writer would fail for as long as some reader is prepared.
func TestSerializableWriterPassesPreparedReader(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	write := afterVotes(func() { wantConflict(t, p.try(p.add("a.x")), false) })
	wantConflict(t, p.attempt(t.Context(), []client.Option{write}, p.read("a.x"), p.add("b.x")),
		true)
	p.wantSerialOrder()
}

// A crash removes the mark, so the validation would find no conflict.
func TestSerializableSurvivesCrashBeforeValidation(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{Private: true}, "b")
	p := openStageAt(t, r).newPlay(t, client.Serializable)
	wantConflict(t, p.attempt(t.Context(), []client.Option{betweenVotes(func() {
		p.commit(p.read("b.x"), p.add("a.x"))
		p.crashBackend()
	})}, p.read("a.x"), p.add("b.x")), true)
	p.wantSerialOrder()
}

// crashBackend makes the server a run crash recovery. Its start time stays the same.
func (p *play) crashBackend() {
	conn, err := p.pools["a"].Acquire(p.t.Context())
	if err == nil {
		err = syscall.Kill(int(conn.Conn().PgConn().PID()), syscall.SIGKILL)
		conn.Release()
	}
	if err != nil {
		p.t.Error(err)
	}
	testmain.Await(p.t, "the server has recovered", func() (isEmpty bool) {
		p.pools["a"].Reset()
		const sql = "SELECT pg_relation_size('gavel.watched') = 0"
		return p.pools["a"].QueryRow(p.t.Context(), sql).Scan(&isEmpty) == nil && isEmpty
	})
}

// rewrittenVotes changes the votes of each Commit.
type rewrittenVotes struct {
	heldCoordinator
	rewrite func(*txn.CommitRequest)
}

// Commit implements client.Decider.
func (c rewrittenVotes) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	r.Votes = slices.Clone(r.Votes)
	c.rewrite(&r)
	return c.heldCoordinator.Commit(ctx, r)
}

func TestSerializableRollsBackVotesThatProveNothing(t *testing.T) {
	s := openStage(t)
	for name, rewrite := range map[string]func(*txn.CommitRequest){
		"no mark":      func(r *txn.CommitRequest) { r.Votes[1].Mark = "" },
		"foreign mark": func(r *txn.CommitRequest) { r.Votes[1].Mark = r.Votes[0].Mark },
		"SQL as mark":  func(r *txn.CommitRequest) { r.Votes[1].Mark = `"}'); SELECT true --` },
		"unknown vote": func(r *txn.CommitRequest) { r.Votes[1].Vote = txn.VoteUnknown },
		"new timeline": func(r *txn.CommitRequest) { r.Votes[1].Evidence.Timeline++ },
		"no vote":      func(r *txn.CommitRequest) { r.Votes, r.Complete = r.Votes[:1], false },
	} {
		t.Run(name, func(t *testing.T) {
			s.client = client.New(rewrittenVotes{s.decider.(heldCoordinator), rewrite})
			p := s.newPlay(t, client.Serializable)
			err := p.try(p.add("a.x"), p.add("b.x"))
			if _, ok := errors.AsType[*client.AbortedError](err); !ok {
				t.Errorf("error %v, want a rollback", err)
			}
			p.awaitApplied()
		})
	}
}

func TestSerializableCommitsAtOneDatabaseWithoutCoordinator(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	p.commit(p.add("a.x"), runPgx(p.dbs["a"], "NOTIFY sale"))
	if err := p.decider.(heldCoordinator).Close(); err != nil {
		t.Fatal(err)
	}
	wantConflict(t, p.try(p.read("a.x"), meanwhile(func() {
		p.exec("a", "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE list SET vals = vals; COMMIT")
	})), true)
	p.commit(p.add("a.x"))
}

func TestSerializableRetriesRejectionOnHalfATransfer(t *testing.T) {
	errHalf := errors.New("the lists differ")
	forEachMethod(t, func(t *testing.T, p *play) {
		reject := func(context.Context, *cycles.Txn) error { return errHalf }
		err := p.try(p.read("a.x"), meanwhile(func() { p.commit(p.add("a.x"), p.add("b.x")) }),
			p.read("b.x"), reject)
		if !isConflict(err) || errors.Is(err, errHalf) {
			t.Errorf("error %v, want a conflict in place of the rejection", err)
		}
		if err := p.try(p.read("a.x"), p.read("b.x"), reject); !errors.Is(err, errHalf) {
			t.Errorf("error %v, want the function's own error", err)
		}
	})
}

// The conflict check of ON CONFLICT takes no predicate lock, so only the snapshots protect it.
func TestSerializableWithNamesKeepsQueuedJob(t *testing.T) {
	forEachMethod(t, func(t *testing.T, p *play) {
		p.nameDatabases().exec("a", "INSERT INTO cell VALUES (0)")
		p.commit(runPgx(p.dbs["a"], "INSERT INTO cell VALUES (0) ON CONFLICT DO NOTHING"),
			meanwhile(func() { p.commit(runPgx(p.dbs["a"], "DELETE FROM cell"), p.add("b.x")) }),
			p.add("b.x"))
		if !p.isTrue("a", "SELECT EXISTS (SELECT FROM cell)") {
			t.Error("the job is lost")
		}
	})
}

// Without an owner role, a branch belongs to the role that it has set. Only a superuser can finish
// the branches of any role.
func TestSerializableKeepsRoleOfBranch(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{}, "b")
	superuser := r.Database("a").AdminURL()
	p := openStageAt(t, r, withResourceAt(t, 0, superuser)).newPlay(t, client.Serializable)
	p.connectTo(t, "a", superuser)
	hook := afterVotes(func() {
		if !p.isTrue("a", `SELECT owner = 'pg_monitor' FROM pg_prepared_xacts
			WHERE database = current_database()`) {
			t.Error("the mark has changed the branch's role")
		}
	})
	wantConflict(t, p.attempt(t.Context(), []client.Option{hook},
		runPgx(p.dbs["a"], "SET LOCAL ROLE pg_monitor"), p.add("b.x")), false)
}
