//go:build integration || soak

package isolation_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// readPrefix runs a serializable read, and adds it to the history.
func (p *play) readPrefix(d client.Decider, actions ...action) {
	record := cycles.Txn{Name: "the reader", Began: p.now.Add(1)}
	err := client.New(d).ReadTx(p.t.Context(), func(ctx context.Context) error {
		for _, do := range actions {
			if err := do(ctx, &record); err != nil {
				return err
			}
		}
		return nil
	}, p.dbs["a"], p.dbs["b"], client.Serializable)
	if err != nil {
		p.t.Error(err)
	}
	p.addCommitted(record)
}

// overtake commits a writer of a.x, and starts a reader of all lists. It gives the reader some time
// to finish too early. On a slow machine, the schedule passes without proving anything.
func (p *play) overtake() {
	p.killWatchers("a")
	// The writer uses a watcher, because the coordinator's validation may be paused.
	record := cycles.Txn{Name: "the writer", Began: p.now.Add(1)}
	err := client.New(withoutIsolator(p.decider), client.Retry(10)).InTx(p.t.Context(),
		func(ctx context.Context) error { record.Ops = nil; return p.add("a.x")(ctx, &record) },
		client.GlobalIsolation(client.Serializable))
	wantConflict(p.t, err, false)
	p.addCommitted(record)
	done := make(chan struct{})
	p.background.Go(func() {
		defer close(done)
		p.readPrefix(p.decider, p.read("a.x"), p.read("a.y"), p.read("b.x"))
	})
	select {
	case <-done:
	case <-time.After(10 * probeTimeout):
	}
}

func TestSerializableReaderWaitsForValidatedTransaction(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	p.afterValidation.Store(new(p.overtake))
	p.commit(p.read("a.x"), p.add("b.x"))
	p.wantSerialOrder()
}

func TestSerializableReaderWaitsForLog(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	p.afterValidation.Store(new(func() { p.beforeLogSync.Store(new(p.overtake)) }))
	p.commit(p.read("a.x"), p.add("b.x"))
	p.wantSerialOrder()
}

func TestSerializableReaderPassesLateVotes(t *testing.T) {
	forEachMethod(t, func(t *testing.T, p *play) {
		p.commitWith(t.Context(), []client.Option{beforeDecision(sync.OnceFunc(p.overtake))},
			p.read("a.x"), p.add("b.x"))
		p.wantSerialOrder()
	})
}

// After a call of a service, a request looks like the request of a client with watchers.
func TestSerializableReaderSparesOtherLevels(t *testing.T) {
	s := openStage(t)
	s.client = client.New(rewrittenVotes{s.decider.(heldCoordinator), func(r *txn.CommitRequest) {
		r.Complete, r.Plan = true, txn.PlanClassic
	}})
	p := s.newPlay(t, "")
	read := beforeDecision(func() { p.readPrefix(p.decider) })
	wantConflict(t, p.attempt(t.Context(), []client.Option{read}, p.add("a.x"), p.add("b.x")),
		false)
}

func TestSerializableNamesOfOneDatabaseShareSnapshot(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{})
	s := openStageAt(t, r, func(c *coordinator.Config) {
		c.Resources = append(c.Resources, coordinator.Resource{Name: "b", Kind: "postgres"})
	}, withResourceAt(t, 1, r.Database("a").ResourceURL()))
	rig.Must(t, rig.AwaitResources(t.Context(), s.decider.(heldCoordinator), "b"))
	lease, err := s.decider.(client.Isolator).OpenSnapshots(t.Context(),
		txn.SnapshotRequest{Resources: []string{"a", "b"}, Level: txn.SnapshotSerializableReadOnly})
	if err != nil || lease.Snapshots[0] != lease.Snapshots[1] {
		t.Errorf("snapshots %v: %v", lease.Snapshots, err)
	}
}

func TestSerializableReaderWaitsForLocalCommit(t *testing.T) {
	forEachMethod(t, func(t *testing.T, p *play) {
		p.commitWith(t.Context(), []client.Option{beforeVotes(p.overtake)}, p.read("a.x"),
			p.add("a.y"))
		p.wantSerialOrder()
	})
}

func TestSerializableReaderWaitsForDecidedTransaction(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	p.holdCommits("a", "b")
	p.commitWith(t.Context(), []client.Option{client.Ack(txn.AckDecided)}, p.read("a.x"),
		p.add("b.x"))
	p.overtake()
	p.wantSerialOrder()
}

func TestSerializableReaderNeverConflicts(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable).nameDatabases()
	write := meanwhile(func() { wantConflict(t, p.try(p.add("a.x"), p.add("b.x")), false) })
	wantConflict(t, p.attempt(t.Context(), []client.Option{client.ReadOnly()}, p.read("a.x"), write,
		p.read("b.x")), false)
	p.wantSerialOrder()
}

// rewrittenLease changes the result of each OpenSnapshots.
type rewrittenLease struct {
	heldCoordinator
	rewrite func(*txn.SnapshotLease)
}

// OpenSnapshots implements client.Isolator.
func (c rewrittenLease) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (txn.SnapshotLease, error) {
	lease, err := c.heldCoordinator.OpenSnapshots(ctx, r)
	if err == nil {
		c.rewrite(&lease)
	}
	return lease, err
}

func TestSerializableSurvivesFailedImport(t *testing.T) {
	p, calls := openStage(t).newPlay(t, client.Serializable), 0
	d := rewrittenLease{p.decider.(heldCoordinator), func(l *txn.SnapshotLease) {
		if calls++; calls != 2 {
			l.Snapshots[1].Text = "3:3:"
		}
	}}
	if p.readPrefix(d, p.read("a.x"), p.read("b.x")); calls != 2 {
		t.Errorf("%d calls, want a second call after a foreign snapshot", calls)
	}
	p.client = client.New(d)
	wantConflict(t, p.nameDatabases().try(p.add("a.x"), p.add("b.x")), false)
	standard := p.openSQL(t, "b")
	p.options = []client.Option{client.GlobalIsolation(client.Serializable, p.dbs["a"], standard)}
	wantConflict(t, p.try(p.add("a.x"), runSQL(standard, "DELETE FROM cell")), false)
}

func TestSerializableSnapshotsOfPausedClientsAreBounded(t *testing.T) {
	p := openStage(t).newPlay(t, client.Serializable)
	const exporters = ` FROM pg_stat_activity WHERE datname = current_database()
		AND state = 'idle in transaction'`
	open := func(timeout time.Duration) {
		_, err := p.decider.(client.Isolator).OpenSnapshots(t.Context(), txn.SnapshotRequest{
			Resources: []string{"a", "b"}, Level: txn.SnapshotSerializable, Timeout: timeout})
		if err != nil {
			t.Fatal(err)
		}
	}
	open(time.Millisecond)
	testmain.Await(t, "the lease has expired", func() bool {
		return p.isTrue("a", "SELECT count(*) = 0"+exporters)
	})
	for range 6 {
		open(0)
	}
	if !p.isTrue("a", "SELECT count(*) BETWEEN 1 AND 4"+exporters) {
		t.Error("the open snapshots are not limited to 4")
	}
	p.commit(p.add("a.x"), p.add("b.x"))
}
