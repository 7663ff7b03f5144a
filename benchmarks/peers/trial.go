package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const (
	// shortestOutage lets the lease expire, and exceeds the 10 s after which a database is
	// unavailable.
	shortestOutage = 12 * time.Second
	// aftermath is the least time for which the load continues after the return.
	aftermath = 2 * time.Second
	// longestAftermath ends a load that does not recover.
	longestAftermath = time.Minute
)

// trial measures one scenario or planned event on its own installation.
type trial struct {
	scenario
	*rig.Rig
	benchmark *benchmark
	// journals is the directory of the server logs.
	journals string
	ledger   ledger
	// retries is passed to the clients.
	retries int
	// pooler is the HOST:PORT of a PgBouncer for bankB, or empty.
	pooler string

	// victim runs the held transfers. Other applications run the streams.
	victim  *application
	held    [stageCount]heldTransfer
	waiters []*waiter
	// global and local do not use bankB. probe uses bankB, and may be nil.
	global, local, probe *stream

	failed, returned, loadStopped, ended time.Time
	// lockedAccounts could not be checked at the end.
	lockedAccounts int
}

// run calls onFault when the set-up is over, and onIdle when only waiting remains.
func (t *trial) run(ctx context.Context, onFault, onIdle func()) (err error) {
	var waiting errgroup.Group
	defer func() { err = errors.Join(err, waiting.Wait()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := t.setUp(ctx); err != nil {
		return err
	}
	stopLoad := t.startLoad(ctx, t.listStreams())
	defer stopLoad()
	o, err := t.injectFault(ctx)
	if err != nil {
		return err
	}
	for _, w := range t.waiters {
		waiting.Go(func() error { return w.wait(ctx, t.held[w.stage].transfer) })
	}
	onFault()
	if err := errors.Join(t.observeOutage(ctx), t.endOutage(ctx, o)); err != nil {
		return err
	}
	err = pause.Until(ctx, pace, func() (bool, error) {
		since := t.returned.Add(aftermath)
		return haveCommitted(since, t.listStreams()...) ||
			time.Since(t.returned) > longestAftermath, nil
	})
	if err != nil {
		return err
	}
	stopLoad()
	onIdle()
	return t.awaitEnd(ctx)
}

func (t *trial) setUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	other, err := t.startApplication(ctx, t.line, bankC)
	if err != nil {
		return err
	}
	t.global, t.local = &stream{app: other, databases: 2}, &stream{app: other, databases: 1}
	if t.hidesBankB() {
		t.probe = &stream{databases: 2, overlaps: true}
		if t.probe.app, err = t.startApplication(ctx, t.line, bankB); err != nil {
			return err
		}
	}
	if t.victim, err = t.startApplication(ctx, t.line, bankB); err != nil {
		return err
	}
	healthy := []int{bankA, bankB}
	if t.target == theDatabase {
		healthy = []int{bankA}
	}
	for s := range stageCount {
		for _, bank := range healthy {
			w, err := t.openWaiter(ctx, s, bank)
			if err != nil {
				return err
			}
			t.waiters = append(t.waiters, w)
		}
	}
	return nil
}

func (t *trial) listStreams() []*stream {
	if t.probe == nil {
		return []*stream{t.global, t.local}
	}
	return []*stream{t.global, t.local, t.probe}
}

func (t *trial) startLoad(ctx context.Context, callers []*stream) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var streams sync.WaitGroup
	for _, s := range callers {
		streams.Go(func() { s.run(ctx) })
	}
	return sync.OnceFunc(func() {
		cancel()
		streams.Wait()
		t.loadStopped = time.Now()
	})
}

// haveCommitted reports whether each stream has committed a transfer that started after a time.
func haveCommitted(after time.Time, streams ...*stream) bool {
	return !slices.ContainsFunc(streams,
		func(s *stream) bool { return s.findEnd(after, committed).IsZero() })
}

// injectFault waits for a steady load, holds a transfer at each stage, and begins the outage.
func (t *trial) injectFault(ctx context.Context) (o rig.Outage, err error) {
	step, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	warm := time.Now().Add(5 * pace)
	err = pause.Until(step, pollInterval,
		func() (bool, error) { return haveCommitted(warm, t.listStreams()...), nil })
	if err != nil {
		return o, err
	}
	for s := range stageCount {
		if t.held[s], err = t.holdTransfer(ctx, t.victim, s); err != nil {
			return o, err
		}
	}
	if o, err = t.planOutage(step); err != nil {
		return o, err
	}
	for s, h := range t.held {
		if err := t.awaitStage(step, h, stage(s)); err != nil {
			return o, err
		}
	}
	t.failed = time.Now()
	err = o.Begin()
	for _, h := range t.held {
		if !slices.Contains(o.Links, h.trap.CaughtAt.Load()) {
			h.trap.Release()
		}
	}
	return o, err
}

func (t *trial) planOutage(ctx context.Context) (o rig.Outage, err error) {
	o.Fault = t.fault
	switch database := t.Databases[bankB].Server(); t.target {
	case theApplication:
		o.Part = t.victim
	case theOwner:
		o.Part = t.Coordinators[0]
		if t.held[decided].trap.CaughtAt.Load().From != o.Part {
			return o, errors.New("the owner changed before the fault")
		}
	case theSidecar:
		o.Part = t.Databases[bankB].Sidecar
	case theDatabase:
		o.Part = database
	case theLogServer:
		o.Part = t.LogDatabase.Server()
	case theEtcdLeader:
		var leader string
		leader, _, err = t.FindEtcdLeader(ctx)
		o.Part = t.PartAt(leader)
	case theRoute:
		o.Links = t.SelectLinks(func(l *rig.Link) bool {
			return l.To == database && l.From != t.victim && l.From != t.probe.app
		})
		return o, nil
	}
	o.Links = t.SelectLinks(func(l *rig.Link) bool { return l.From == o.Part || l.To == o.Part })
	return o, err
}

func (t *trial) areRowsFree() bool {
	return !slices.ContainsFunc(t.waiters, func(w *waiter) bool { return !isClosed(w.done) })
}

// observeOutage returns when nothing waits for the failed part, or the observation is over.
func (t *trial) observeOutage(ctx context.Context) error {
	if t.fault == rig.Restarted {
		return nil
	}
	return pause.Until(ctx, pace, func() (bool, error) {
		isSettled := t.areRowsFree() &&
			haveCommitted(t.failed.Add(shortestOutage), t.global, t.local) &&
			(t.probe == nil || !t.probe.findEnd(t.failed, unavailable).IsZero())
		return isSettled || time.Since(t.failed) >= t.benchmark.observation, nil
	})
}

func (t *trial) endOutage(ctx context.Context, o rig.Outage) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	t.returned = time.Now()
	if err := o.End(ctx); err != nil {
		return err
	}
	for _, h := range t.held {
		h.trap.Release()
	}
	return nil
}

// awaitEnd waits for the remaining locks, and checks the data.
func (t *trial) awaitEnd(ctx context.Context) error {
	deadline := t.returned.Add(t.benchmark.patience)
	err := pause.Until(ctx, pace,
		func() (bool, error) { return t.areRowsFree() || time.Now().After(deadline), nil })
	if err == nil {
		t.lockedAccounts, err = t.auditAccounts(ctx, deadline)
	}
	t.ended = time.Now()
	return err
}
