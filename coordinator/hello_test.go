package coordinator

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// slowGreeter takes its time for Hello, and notices calls meanwhile.
type slowGreeter struct {
	*fakeDB
	greeting         atomic.Bool
	greeted, crossed atomic.Int32
}

func (g *slowGreeter) Hello(context.Context, txn.Fence) error {
	g.greeting.Store(true)
	time.Sleep(time.Second)
	g.greeting.Store(false)
	g.greeted.Add(1)
	return nil
}

func (g *slowGreeter) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	if g.greeting.Load() {
		g.crossed.Add(1)
	}
	return g.fakeDB.Prepare(ctx, f, b)
}

// TestHelloIsMadeAlone: a kv store takes a Hello that a later call overtook for that of a log that
// was set back, and refuses the coordinator.
func TestHelloIsMadeAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		g := &slowGreeter{fakeDB: w.dbs["b"]}
		cfg := w.config()
		cfg.Resources[1].Manager = g
		c, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"b"}})
		if err != nil {
			t.Fatal(err)
		}
		w.dbs["b"].prepare(b.Branches[0].Name)
		r, err := c.Commit(t.Context(), txn.CommitRequest{ID: b.ID})
		if err != nil || r.Outcome != txn.OutcomeCommitted {
			t.Errorf("result %+v, %v", r, err)
		}
		if g.greeted.Load() != 1 || g.crossed.Load() != 0 {
			t.Errorf("%d times Hello, and %d calls meanwhile", g.greeted.Load(), g.crossed.Load())
		}
	})
}

// remembering keeps how far a log had come when it said Hello, as kv stores and sidecars do.
type remembering struct {
	*fakeDB
	mu   sync.Mutex
	seen txn.Fence
	// lost: no Hello arrives.
	lost bool
}

func (r *remembering) Hello(_ context.Context, f txn.Fence) error {
	if r.lost {
		return errDown
	}
	return r.judge(f, true)
}

func (r *remembering) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	if err := r.judge(f, false); err != nil {
		return participant.Listing{}, err
	}
	return r.fakeDB.List(ctx, f)
}

func (r *remembering) judge(f txn.Fence, hello bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case f.Epoch < r.seen.Epoch:
		return participant.ErrFenced
	case f.Epoch > r.seen.Epoch && f.LSN < r.seen.LSN:
		return participant.ErrSetBack
	case hello && f.LSN < r.seen.LSN:
		return participant.ErrRegression
	}
	f.LSN = max(f.LSN, r.seen.LSN)
	r.seen = f
	return nil
}

// followed is a tenure that tells where the log ended when it was opened.
type followed struct {
	Tenure
	opened func(lsn uint64)
}

func (f followed) Open(ctx context.Context, e txlog.Events) (Log, error) {
	log, err := f.Tenure.Open(ctx, e)
	if err == nil {
		f.opened(log.LSN())
	}
	return log, err
}

// setBack is a log that lacks what a resource has seen of it.
type setBack struct {
	// epoch is the one that the resource has seen, and lost how much of the log is missing.
	epoch txn.Epoch
	lost  uint64
	// shared: another process can take the log over, so no other one has a newer epoch.
	shared bool
	// mute: no Hello arrives, so another call has to show it.
	mute bool
}

// TestALogThatWasSetBackStaysRefused: each start makes the log longer, so a second one could pass,
// and roll back what was committed after the snapshot.
func TestALogThatWasSetBackStaysRefused(t *testing.T) {
	for name, b := range map[string]setBack{
		"an older epoch had more":                   {lost: 1 << 20},
		"a little more":                             {lost: 1},
		"a little more, and no Hello":               {lost: 1, mute: true},
		"a newer epoch was there, and has vanished": {epoch: 7, lost: 1, shared: true},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, b.refused) })
	}
}

func (b setBack) refused(t *testing.T) {
	w := newWorld(t)
	r := &remembering{fakeDB: w.dbs["b"], lost: b.mute}
	restart := func() (*Coordinator, error) {
		cfg := w.config()
		cfg.Resources[1].Manager = r
		cfg.Tenure = cfg.tenure()
		if b.shared {
			cfg.Tenure = far{cfg.Tenure.(dirTenure), &atomic.Int32{}, false}
		}
		cfg.Tenure = followed{cfg.Tenure, func(lsn uint64) {
			r.seen = txn.Fence{Epoch: b.epoch, LSN: lsn + b.lost}
		}}
		return Open(t.Context(), cfg)
	}
	c, err := restart()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// The log grows before the resource is reached.
	r.set(func(d *fakeDB) { d.down = true })
	time.Sleep(time.Second)
	r.set(func(d *fakeDB) { d.down = false })
	select {
	case <-c.Failed():
	case <-time.After(time.Minute):
	}
	if err := c.Err(); !errors.Is(err, participant.ErrSetBack) {
		t.Errorf("the first start: %v", err)
	}
	c.Close()
	_, err = restart()
	if _, ok := errors.AsType[*txlog.CopyError](err); !ok {
		t.Errorf("the second start: %v", err)
	}
	if b.epoch > 0 || b.mute {
		return
	}
	if _, err := Adopt(w.disk, logDir); err != nil {
		t.Errorf("adopt: %v", err)
	}
}

// lateGreeter loses its first Hello, and notices rollbacks.
type lateGreeter struct {
	*remembering
	asked, rolledBack atomic.Bool
}

func (g *lateGreeter) Hello(ctx context.Context, f txn.Fence) error {
	if !g.asked.Swap(true) {
		<-time.After(time.Millisecond) // The test's Begin must come before the failure.
		return errDown
	}
	return g.remembering.Hello(ctx, f)
}

func (g *lateGreeter) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	g.rolledBack.Store(true)
	return g.remembering.Rollback(ctx, f, b)
}

// TestRestoredLogIsNoticedAfterAFailedHello: the log is from the eve of an epoch that the resource
// has seen, which only Hello shows. The lost epoch may have decided to commit a prepared branch.
func TestRestoredLogIsNoticedAfterAFailedHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c, err := Open(t.Context(), w.config())
		if err != nil {
			t.Fatal(err)
		}
		b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"b"}})
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		w.dbs["b"].prepare(b.Branches[0].Name)
		g := &lateGreeter{remembering: &remembering{fakeDB: w.dbs["b"],
			seen: txn.Fence{Epoch: 2, LSN: 1 << 30}}}
		cfg := w.config()
		cfg.Resources[1].Manager = g
		cfg.Grace, cfg.SweepEvery = time.Millisecond, time.Minute
		if c, err = Open(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if b, err = c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"b"}}); err == nil {
			w.dbs["b"].prepare(b.Branches[0].Name)
			_, _ = c.Rollback(t.Context(), b.ID, "only a question")
		}
		select {
		case <-c.Failed():
		case <-time.After(time.Hour):
		}
		if g.rolledBack.Load() {
			t.Error("a restored log has rolled a branch back")
		}
		if err := c.Err(); !errors.Is(err, participant.ErrRegression) {
			t.Errorf("the coordinator goes on: %v", err)
		}
	})
}
