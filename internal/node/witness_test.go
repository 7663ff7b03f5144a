package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// racingWitness is one that the owner of the log writes to just before each answer.
type racingWitness struct {
	participant.Resource
	advance func() txn.Fence
}

func (w racingWitness) ReadWitness(context.Context, txn.LogID) (participant.Witnessed, error) {
	return participant.Witnessed{Fence: w.advance()}, nil
}

func (racingWitness) RaiseWitness(context.Context, txn.Fence) (participant.Witnessed, error) {
	return participant.Witnessed{}, errors.New("a standby has written to a resource")
}

// ownedLog is a log whose owner can append, or be replaced.
type ownedLog struct {
	t         *testing.T
	store     etcdlog.Store
	log       *etcdlog.Log
	persisted chan struct{}
}

func newOwnedLog(t *testing.T) *ownedLog {
	o := &ownedLog{t: t, store: etcdlog.Store{KV: etcdtest.New().Connect(etcdtest.Faults{}),
		Prefix: "/bank"}}
	if err := o.store.Create(t.Context(), 1, time.Now()); err != nil {
		t.Fatal(err)
	}
	o.takeOver()
	return o
}

func (o *ownedLog) fence() txn.Fence {
	return txn.Fence{Log: o.log.ID(), Epoch: o.log.Epoch(), LSN: o.log.LSN()}
}

func (o *ownedLog) takeOver() txn.Fence {
	persisted := make(chan struct{}, 1)
	log, err := o.store.Open(o.t.Context(), txlog.Events{
		Persisted: func(txlog.Persisted) { persisted <- struct{}{} }})
	if err != nil {
		o.t.Error(err)
		return txn.Fence{}
	}
	o.t.Cleanup(func() { _ = log.Close() })
	o.log, o.persisted = log, persisted
	return o.fence()
}

func (o *ownedLog) append() txn.Fence {
	if _, err := o.log.Append([]txlog.Record{{Type: 1, Data: []byte("x")}}, true); err != nil {
		o.t.Error(err)
		return txn.Fence{}
	}
	<-o.persisted
	return o.fence()
}

func (o *ownedLog) newGroup(advance func() txn.Fence) *witness.Group {
	g := witness.NewGroup(witness.Config{Logger: slog.New(slog.DiscardHandler),
		Resources: map[string]participant.Resource{"a": racingWitness{advance: advance}}})
	o.t.Cleanup(func() { _ = g.Close() })
	return g
}

func TestStandbyTellsARaceFromALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwnedLog(t)
		ask := func(advance func() txn.Fence) error {
			return Loop{Store: o.store, Config: coordinator.Config{Witness: o.newGroup(advance)}}.
				updateWitness(t.Context(), &txn.Fence{})
		}
		if err := errors.Join(ask(o.append), ask(o.takeOver)); err != nil {
			t.Errorf("a sound log is refused: %v", err)
		}
		err := ask(func() txn.Fence {
			f := o.append()
			f.LSN++
			return f
		})
		if !errors.Is(err, participant.ErrRegression) {
			t.Errorf("a log that grows behind its witness is accepted: %v", err)
		}
	})
}

func TestOpenTellsARaceFromALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwnedLog(t)
		open := func(advance func() txn.Fence) error {
			g := o.newGroup(advance)
			_, err := o.store.Open(t.Context(), txlog.Events{
				Admit: func(end txn.Fence) error { return g.Check(t.Context(), end) }})
			return err
		}
		if err := open(o.append); !errors.Is(err, txlog.ErrMoved) {
			t.Errorf("a sound log is refused after an append: %v", err)
		}
		if _, isLost := errors.AsType[*txlog.LockedError](open(o.takeOver)); !isLost {
			t.Error("a sound log is refused after a takeover")
		}
		err := open(func() txn.Fence { return txn.Fence{Log: 1, Epoch: 1, LSN: 1 << 40} })
		if !errors.Is(err, participant.ErrRegression) {
			t.Errorf("a log that was set back: %v", err)
		}
	})
}

func TestStandbyAsksResourcesAgainOnlyAfterASetback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, calls := newOwnedLog(t), 0
		l := Loop{Store: o.store, Config: coordinator.Config{Witness: o.newGroup(func() txn.Fence {
			calls++
			return o.fence()
		})}}
		var confirmed txn.Fence
		for range 3 {
			o.append()
			if err := l.updateWitness(t.Context(), &confirmed); err != nil || calls != 1 {
				t.Fatalf("while the log advances: %d calls, %v", calls, err)
			}
		}
		confirmed.LSN++
		if err := l.updateWitness(t.Context(), &confirmed); err != nil || calls != 2 {
			t.Errorf("after a setback: %d calls, %v", calls, err)
		}
	})
}

// impatientProcess reports the first owner as dead.
type impatientProcess struct {
	Process
	hasReported bool
}

func (p *impatientProcess) WatchOwner(context.Context, string) bool {
	if p.hasReported {
		return false
	}
	// The fake clock advances after the first check of the witness.
	time.Sleep(time.Millisecond)
	p.hasReported = true
	return true
}

func TestLoserOfAnElectionDoesNotAskResourcesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, calls := newOwnedLog(t), 0
		logger := slog.New(slog.DiscardHandler)
		group := o.newGroup(func() txn.Fence {
			// The second call belongs to the takeover, which another process wins.
			if calls++; calls == 2 {
				return o.takeOver()
			}
			return o.fence()
		})
		l := Loop{Store: o.store, Logger: logger,
			Config: coordinator.Config{Witness: group, Logger: logger}}
		ctx, cancel := context.WithTimeout(t.Context(), witnessInterval/2)
		defer cancel()
		if err := l.Run(ctx, &impatientProcess{}); err != nil || calls != 2 {
			t.Errorf("got %d calls and %v, want 2 calls", calls, err)
		}
	})
}
