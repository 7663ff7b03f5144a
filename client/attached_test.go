package client_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// attachedDB is a database whose prepared branch stays on its connection.
type attachedDB struct {
	*database
	// commitTime is how long XA COMMIT waits.
	commitTime time.Duration
	// end is how the branch has left its connection.
	end atomic.Value
}

func newAttachedDB(name string) *attachedDB {
	db := &attachedDB{database: writer(name)}
	db.as = db
	return db
}

func (db *attachedDB) Attached() xa.Attached { return attachedSession{db} }

type attachedSession struct{ db *attachedDB }

func (s attachedSession) Finish(ctx context.Context, commit bool) error {
	if !pause.For(ctx, s.db.commitTime) && s.db.commitTime > 0 {
		s.Detach()
		return ctx.Err()
	}
	s.db.end.Store(map[bool]string{true: "commit", false: "rollback"}[commit])
	return nil
}

func (s attachedSession) Detach() { s.db.end.Store("detach") }

func (s attachedSession) Park(ctx context.Context) bool {
	<-ctx.Done()
	return true
}

// wantEnd advances the fake clock before it checks the branch.
func (db *attachedDB) wantEnd(t *testing.T, after time.Duration, want string) {
	t.Helper()
	pause.For(t.Context(), after)
	synctest.Wait()
	if got, _ := db.end.Load().(string); got != want {
		t.Errorf("the branch at %s ended with %q, want %q", db.name, got, want)
	}
}

func released(id txn.ID, attached []txn.BranchNo) txn.Result {
	r := committed(id)
	for _, no := range attached {
		r.Branches = append(r.Branches,
			txn.BranchStatus{Branch: no, State: txn.BranchPrepared, Released: true})
	}
	return r
}

// newReleasingDecider releases attached branches, unless fault reports a reply without an outcome.
func newReleasingDecider(fault func() (isFaulty bool, err error)) *decider {
	d := &decider{}
	reply := func(id txn.ID, attached []txn.BranchNo) (txn.Result, error) {
		if isFaulty, err := fault(); isFaulty {
			return txn.Result{ID: id}, err
		}
		return released(id, attached), nil
	}
	d.onCommit = func(_ context.Context, r txn.CommitRequest) (txn.Result, error) {
		return reply(r.ID, r.Attached)
	}
	d.onBegin = func(_ context.Context, r txn.BeginRequest) (txn.Begun, error) {
		if len(r.Attached) == 0 {
			return d.enlist(r), nil
		}
		result, err := reply(r.ID, r.Attached)
		return txn.Begun{Existing: &result}, err
	}
	return d
}

// attachedRunner runs a transaction with an attached branch, as its owner or as a called service.
type attachedRunner func(ctx context.Context, d *decider, dbs ...*database) error

func inEachRole(t *testing.T, test func(t *testing.T, run attachedRunner)) {
	for role, run := range map[string]attachedRunner{
		"owner": func(ctx context.Context, d *decider, dbs ...*database) error {
			return client.New(d).InTx(ctx, all(append(dbs, writer("other"))...),
				client.Timeout(time.Minute), client.AskFor(time.Minute))
		},
		"service": func(ctx context.Context, d *decider, dbs ...*database) error {
			_, err := client.New(d).TakePart(ctx, firstID(), time.Minute, all(dbs...))
			return err
		},
	} {
		t.Run(role, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, run) }) })
	}
}

func TestAttachedBranchSurvivesTransientFaults(t *testing.T) {
	for name, fault := range map[string]error{"lost": txn.ErrUnknown, "no outcome": nil,
		"refused": txn.Refusef(txn.ReasonStandby, "", "another coordinator owns the log")} {
		t.Run(name, func(t *testing.T) {
			inEachRole(t, func(t *testing.T, run attachedRunner) {
				start, db := time.Now(), newAttachedDB("a")
				d := newReleasingDecider(func() (bool, error) {
					return time.Since(start) < 30*time.Second, fault
				})
				if err := run(t.Context(), d, db.database); err != nil {
					t.Error(err)
				}
				db.wantEnd(t, time.Minute, "commit")
			})
		})
	}
}

func TestAttachedBranchDetachesAtTheTimeLimit(t *testing.T) {
	inEachRole(t, func(t *testing.T, run attachedRunner) {
		db := newAttachedDB("a")
		d := newReleasingDecider(func() (bool, error) { return true, txn.ErrUnknown })
		err := run(t.Context(), d, db.database)
		if strings.HasSuffix(t.Name(), "owner") &&
			(!errors.Is(err, client.ErrInDoubt) || !strings.Contains(err.Error(), "AskFor")) {
			t.Errorf("error %v, want ErrInDoubt with the option's name", err)
		}
		db.wantEnd(t, 2*time.Minute, "detach")
	})
}

func TestAttachedBranchDetachesWhenTheDeciderIsClosed(t *testing.T) {
	inEachRole(t, func(t *testing.T, run attachedRunner) {
		start, db := time.Now(), newAttachedDB("a")
		d := newReleasingDecider(func() (bool, error) { return true, retryable.ErrClosed })
		_ = run(t.Context(), d, db.database) // Only the owner gets an error.
		if db.wantEnd(t, 0, "detach"); time.Since(start) > 0 {
			t.Error("the client has retried")
		}
	})
}

func TestAttachedBranchOutlastsTheCallersContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var hasReturned atomic.Bool
		d := newReleasingDecider(func() (bool, error) {
			cancel()
			return !hasReturned.Load(), txn.ErrUnknown
		})
		db := newAttachedDB("a")
		wantInDoubt(t, client.New(d).InTx(ctx, all(db.database, writer("b"))), firstID())
		hasReturned.Store(true)
		db.wantEnd(t, time.Minute, "commit")
	})
}

func TestSlowAttachedCommitsContinueConcurrently(t *testing.T) {
	inEachRole(t, func(t *testing.T, run attachedRunner) {
		a, b := newAttachedDB("a"), newAttachedDB("b")
		a.commitTime, b.commitTime = time.Hour, time.Hour
		d := newReleasingDecider(func() (bool, error) { return false, nil })
		ctx, cancel := context.WithCancel(t.Context())
		if err := run(ctx, d, a.database, b.database); err != nil {
			t.Error(err)
		}
		cancel()
		a.wantEnd(t, time.Minute, "")
		a.wantEnd(t, time.Hour, "commit")
		b.wantEnd(t, 0, "commit")
	})
}
