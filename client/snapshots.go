package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/snapshotset"
	"github.com/gavel-tx/gavel/txn"
)

// Snapshotter is implemented by Deciders that can check whether snapshots of several databases are
// mutually consistent. Without it, [Client.ReadTx] can only read at the levels [Eventual] and
// [ReadCommitted], or at a single database.
type Snapshotter interface {
	// StartRead returns a token, before the snapshots are opened.
	StartRead(ctx context.Context, r txn.ReadStart) (token string, err error)
	// CheckRead returns the resources whose snapshots must be opened again. If there are none, the
	// snapshots are mutually consistent.
	CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error)
}

// ErrLocalCommits is wrapped by the error of a read at the level [Strict] if transactions that the
// coordinator does not know committed during each attempt to open the snapshots. An InTx that uses
// one database is such a transaction; gavel's own housekeeping is not.
var ErrLocalCommits = errors.New("client: transactions kept committing while the snapshots were " +
	"opened; repeat the read, or use client.RepeatableRead")

// attemptsBeforeHold is the number of attempts before the coordinator is asked for a hold, during
// which it delays commits.
const attemptsBeforeHold = 6

// snapshotSet opens the branches of a transaction with snapshots. See package snapshotset.
type snapshotSet struct {
	t   *transaction
	all []*snapshot
	// needsCheck: the coordinator must check the snapshots. needsAcked: all acknowledged
	// transactions must be visible. strict: nothing may commit while the snapshots are opened.
	needsCheck, needsAcked, strict bool
	// lastConnected is closed when the last added branch has its connection or has failed.
	lastConnected <-chan struct{}
}

func newSnapshotSet(
	ctx context.Context, t *transaction, level Level, sources []readSource,
) *snapshotSet {
	session := SessionFrom(ctx)
	unapplied := slices.ContainsFunc(sources, func(src readSource) bool {
		return session.watermarkOf(src.resource).kind == watermarkUnapplied
	})
	strict := level == Strict
	needsAcked := unapplied || strict || level == Serializable && len(sources) > 1
	return &snapshotSet{t: t, strict: strict, needsAcked: needsAcked,
		needsCheck: needsAcked || level == RepeatableRead && len(sources) > 1}
}

// snapshot is one database's entry in a snapshotSet.
type snapshot struct {
	*branchEntry
	// openFirst opens the branch with its first snapshot.
	openFirst func(ctx context.Context) error
	isOpen    bool
	// export is the snapshot to import, and importErr is the result.
	export    txn.ExportedSnapshot
	importErr error
}

func (s *snapshot) openOrReopen(ctx context.Context) (txn.Snapshot, error) {
	if !s.isOpen {
		if err := s.openFirst(ctx); err != nil {
			return txn.Snapshot{}, err
		}
		s.isOpen = true
	} else if err := s.branch.(ReadBranch).Reopen(ctx); err != nil {
		return txn.Snapshot{}, withResource(s.resource, err)
	}
	return s.branch.(ReadBranch).Snapshot(), nil
}

func (s *snapshot) checkChanged(ctx context.Context) (bool, error) {
	changed, err := s.branch.(ReadBranch).Changed(ctx)
	if err != nil {
		return false, withResource(s.resource, err)
	}
	return changed, nil
}

func (s *snapshotSet) openConsistent(ctx context.Context) error {
	if len(s.all) > 1 {
		// Limit the wait, because two reads can deadlock on each other's pool connections.
		s.t.poolTimeout.start(s.t.settings.effectiveTimeout())
	}
	set := snapshotset.Set{NeedsAcked: s.needsAcked, IsStrict: s.strict, ErrorPrefix: "client: ",
		AttemptsBeforeHold: attemptsBeforeHold,
		BackOff:            func(try int) { s.t.client.backOff(ctx, try) }}
	if s.needsCheck {
		var ok bool
		if set.Checker, ok = s.t.client.decider.(Snapshotter); !ok {
			return fmt.Errorf("%w: the Decider of this Client cannot compare snapshots; read one "+
				"database, or use client.ReadCommitted", ErrNoSnapshot)
		}
	}
	for _, snap := range s.all {
		set.Members = append(set.Members, &snapshotset.Member{Resource: snap.resource,
			Open: snap.openOrReopen, Changed: snap.checkChanged})
	}
	err := set.Open(ctx)
	e, isStale := errors.AsType[*snapshotset.StaleError](err)
	switch {
	case !isStale:
		return err
	case len(e.Changed) > 0:
		return withResource(e.Changed[0], fmt.Errorf("%w: %s", ErrLocalCommits,
			strings.Join(e.Changed, ", ")))
	}
	return withResource(e.Stale[0], fmt.Errorf("client: the snapshot of %s %w", e.Stale[0],
		errStaleSnapshot))
}

var errStaleSnapshot = errors.New("still lacks a transaction that the others have; repeat the read")

// isSnapshotConflict reports whether other transactions have kept snapshots from being opened.
func isSnapshotConflict(err error) bool {
	return errors.Is(err, ErrLocalCommits) || errors.Is(err, errStaleSnapshot)
}
