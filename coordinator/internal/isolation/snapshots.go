package isolation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/snapshotset"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// openTimeout limits all attempts to open one set.
	openTimeout = 6 * time.Second
	// maxGateTime limits how long one attempt of a reader delays serializable commits.
	maxGateTime = time.Second
	// retryPause is the minimum pause between two attempts.
	retryPause = 20 * time.Millisecond
	// revokeInterval is how often a wait for a connection revokes an old lease.
	revokeInterval = 100 * time.Millisecond
	// decisionPollInterval is how often a reader checks for durable decisions.
	decisionPollInterval = 250 * time.Microsecond
	// For overtakingMemory after a reader has made a transaction with watchers roll back, readers
	// wait for overtakingPause. Continuous readers could otherwise starve such transactions.
	overtakingMemory = 10 * time.Second
	overtakingPause  = 50 * time.Millisecond
	// attemptsBeforeHold is low, because the coordinator's holds are short and serve many callers.
	attemptsBeforeHold = 1
)

// OpenSnapshots implements Coordinator.OpenSnapshots. The resources must be distinct.
func (s *Service) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (result txn.SnapshotLease, err error) {
	switch {
	case r.Level < txn.SnapshotRepeatableRead || r.Level > txn.SnapshotSerializableReadOnly:
		return result, txn.Refusef(txn.ReasonInvalid, "level", "must be a snapshot level")
	case r.Timeout < 0:
		return result, txn.Refusef(txn.ReasonInvalid, "timeout", "must be at least 0s (got %v)",
			r.Timeout)
	}
	// All sets take their connections in this order, so they cannot deadlock.
	resources := slices.Sorted(slices.Values(r.Resources))
	l := s.leases.create(min(cmp.Or(r.Timeout, txn.DefaultTimeout), txn.DefaultTimeout))
	set, err := s.openings.add(s.tasks, fmt.Sprintf("%d%q", r.Level, resources), l,
		func(seal func() []*lease) (*exportSet, error) {
			return s.openSet(resources, r.Level, seal)
		}).awaitOutput(ctx)
	if err != nil {
		s.leases.release(l.id)
		return result, err
	}
	result.ID = l.id
	for _, name := range r.Resources {
		result.Snapshots = append(result.Snapshots, set.exportFor(name).ExportedSnapshot)
	}
	return result, nil
}

// ReleaseSnapshots implements Coordinator.ReleaseSnapshots.
func (s *Service) ReleaseSnapshots(lease string) { s.leases.release(lease) }

// openSet opens the snapshots for a batch. It retries transient failures, such as an idle
// connection that a restart has broken.
func (s *Service) openSet(
	resources []string, level txn.SnapshotLevel, seal func() []*lease,
) (*exportSet, error) {
	ctx, cancel := context.WithTimeout(s.tasks.ctx, openTimeout)
	defer cancel()
	// Reject unsuitable resources, and wait for unready resources, before commits are delayed.
	if _, err := s.cfg.Checker.StartRead(ctx, txn.ReadStart{Resources: resources}); err != nil {
		return nil, err
	}
	var refusal error
	for try := 0; ; try++ {
		began := time.Now()
		set := &exportSet{resources: resources, exports: make([]participant.Export, len(resources))}
		err := s.fillSet(ctx, set, level, seal)
		if err == nil {
			s.leases.grant(s.tasks, set, seal())
			return set, nil
		}
		set.closeExporters()
		_, isStale := errors.AsType[*snapshotset.StaleError](err)
		switch reason := txn.ReasonOf(err); {
		case isStale && level == txn.SnapshotStrict:
			return nil, txn.Refusef(txn.ReasonReadExpired, "", "%v; retry, or use another level",
				err)
		case reason == txn.ReasonNotReady:
			refusal = cmp.Or(refusal, err)
		case reason != "":
			return nil, err
		}
		// Commits get at least as much time as the failed attempt has taken.
		if !pause.For(ctx, max(retryPause<<try, min(time.Since(began), maxGateTime))) ||
			!s.leases.isAwaited(seal()) {
			return nil, cmp.Or[error](refusal, txn.Refusef(txn.ReasonNotReady, "resources",
				"the snapshots could not be opened in time: %v", err))
		}
	}
}

func (s *Service) fillSet(
	ctx context.Context, set *exportSet, level txn.SnapshotLevel, seal func() []*lease,
) error {
	opener := snapshotset.Set{Checker: s.cfg.Checker, AttemptsBeforeHold: attemptsBeforeHold,
		NeedsAcked: level != txn.SnapshotRepeatableRead, IsStrict: level == txn.SnapshotStrict}
	for i, name := range set.resources {
		exporter, err := s.openExporter(ctx, name, level)
		if err != nil {
			return newRefusal(name, err)
		}
		set.exporters = append(set.exporters, exporter)
		opener.Members = append(opener.Members, &snapshotset.Member{Resource: name,
			Changed: exporter.Changed,
			Open: func(ctx context.Context) (_ txn.Snapshot, err error) {
				set.exports[i], err = exporter.Export(ctx)
				return set.exports[i].Snapshot, newRefusal(name, err)
			}})
	}
	seal()
	if level == txn.SnapshotSerializableReadOnly {
		return s.openPrefix(ctx, set, &opener)
	}
	return opener.Open(ctx)
}

// openExporter waits for a connection. It revokes old leases meanwhile, so paused clients cannot
// keep all connections.
func (s *Service) openExporter(
	ctx context.Context, resource string, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	isolator, err := s.findIsolator(resource)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.tasks.start(func() {
		for pause.For(ctx, revokeInterval) {
			s.leases.revokeOldest(resource)
		}
	})
	return isolator.OpenExporter(ctx, level)
}

// openPrefix opens snapshots that show exactly the transactions that have passed the gate.
func (s *Service) openPrefix(ctx context.Context, set *exportSet, opener *snapshotset.Set) error {
	if last := s.lastOvertaking.Load(); last != nil && time.Since(*last) < overtakingMemory {
		pause.For(ctx, overtakingPause)
	}
	ctx, cancel := context.WithTimeout(ctx, maxGateTime)
	defer cancel()
	var databases []txn.Identity
	err := s.cfg.Query(ctx, func(m *protocol.Machine) {
		for _, name := range set.resources {
			databases = append(databases, m.IdentityOf(name))
		}
	})
	if err != nil {
		return err
	}
	leave, err := s.gate.enter(ctx, databases, true)
	if err != nil {
		return fmt.Errorf("wait for validations: %w", err)
	}
	defer leave()
	if err := s.awaitDecisions(ctx); err != nil {
		return fmt.Errorf("wait for the log: %w", err)
	}
	if err := opener.Open(ctx); err != nil {
		return err
	}
	for _, name := range set.resources {
		e := set.exportFor(name)
		// The list includes the branches of earlier lists that are still prepared.
		s.overtaken.Store(e.Snapshot.Identity, e.Prepared)
	}
	return nil
}

// awaitDecisions waits until the commits that were posted earlier are durable. Only then does a
// check of snapshots demand them.
func (s *Service) awaitDecisions(ctx context.Context) error {
	var pending []txn.ID
	for {
		err := s.cfg.Query(ctx, func(m *protocol.Machine) { pending = m.Deciding(pending) })
		if err != nil || len(pending) == 0 {
			return err
		}
		if !pause.For(ctx, decisionPollInterval) {
			return context.Cause(ctx)
		}
	}
}
