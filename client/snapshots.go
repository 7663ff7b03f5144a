package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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

const (
	// attemptsBeforeHold is the number of attempts before the coordinator is asked for a hold,
	// during which it delays commits.
	attemptsBeforeHold = 6
	// attemptsPerHold is the number of attempts that a strict read makes within one hold.
	attemptsPerHold = 3
	// maxHolds limits the holds for one read. A hold may end before its reader is done, and a
	// delegate may commit during it.
	maxHolds = 4
)

// snapshotSet opens snapshots until they are mutually consistent:
//
//	token ─▶ open all ─▶ check ─▶ none stale: read
//	            ▲          │
//	            └── reopen the stale ones; from the seventh attempt, all during a hold
//
// # At the level Strict
//
// Local transactions commit without the coordinator, so their read dependencies are unknown. The
// snapshots must therefore show all databases at one instant. Everything that a visible transaction
// read was then committed before that instant, and is visible too.
//
// That instant is when the last snapshot was opened. Afterwards, a second check at each other
// database must find no commit since that database's snapshot. This is sufficient. It is also
// necessary: a commit in between could have been read by a transaction that a newer snapshot shows.
//
// Global transactions count as commits too, because a local transaction can have read their
// changes. The coordinator's check finds global transactions that are only partly visible, and
// waits for transactions that were acknowledged before they were applied. gavel's housekeeping does
// not count: it writes nothing on which a transaction of the application depends.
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
	return &snapshotSet{t: t, strict: strict, needsAcked: unapplied || strict,
		needsCheck: unapplied || strict || level == RepeatableRead && len(sources) > 1}
}

// snapshot is one database's entry in a snapshotSet.
type snapshot struct {
	*branchEntry
	// openFirst opens the branch with its first snapshot.
	openFirst func(ctx context.Context) error
	isOpen    bool
	err       error
	// changed is true if a transaction has committed since the snapshot was taken.
	changed bool
}

func (s *snapshot) openOrReopen(ctx context.Context) {
	if !s.isOpen {
		s.err = s.openFirst(ctx)
		s.isOpen = s.err == nil
		return
	}
	if err := s.branch.(ReadBranch).Reopen(ctx); err != nil {
		s.err = withResource(s.resource, err)
	}
}

func (s *snapshot) checkChanged(ctx context.Context) {
	var err error
	if s.changed, err = s.branch.(ReadBranch).Changed(ctx); err != nil {
		s.err = withResource(s.resource, err)
	}
}

func (s *snapshotSet) openConsistent(ctx context.Context) error {
	if len(s.all) > 1 {
		// Limit the wait, because two reads can deadlock on each other's pool connections.
		s.t.poolTimeout.start(s.t.settings.effectiveTimeout())
	}
	if !s.needsCheck {
		return s.forEach(ctx, s.all, (*snapshot).openOrReopen)
	}
	coordinator, ok := s.t.client.decider.(Snapshotter)
	if !ok {
		return fmt.Errorf("%w: the Decider of this Client cannot compare snapshots; read one "+
			"database, or use client.ReadCommitted", ErrNoSnapshot)
	}
	var token, holdToken string
	defer func() {
		if holdToken != "" {
			releaseHold(ctx, coordinator, holdToken)
		}
	}()
	stale := s.all
	for try := 0; ; try++ {
		hold := try >= attemptsBeforeHold
		if token == "" || hold {
			var err error
			token, err = coordinator.StartRead(ctx, txn.ReadStart{Resources: s.resourceNames(s.all),
				Hold: hold})
			if err != nil {
				return fmt.Errorf("client: begin to read %s: %w",
					strings.Join(s.resourceNames(s.all), ", "), err)
			}
			stale = s.all
			if hold {
				holdToken = token
			}
		}
		if err := s.takeSnapshots(ctx, stale, hold); err != nil {
			return err
		}
		// Call CheckRead even if a database has changed, because the call releases the hold.
		names, err := coordinator.CheckRead(ctx, txn.ReadCheck{Token: token,
			Snapshots: s.txnSnapshots(), Strict: s.needsAcked})
		if err == nil {
			holdToken = ""
		}
		stale = s.staleSnapshots(names)
		switch {
		case err == nil && len(stale) == 0:
			return nil
		case try == attemptsBeforeHold+maxHolds-1, !canRetryRead(err):
			return s.giveUpError(err, stale)
		case err != nil:
			token = ""
			s.t.client.backOff(ctx, try)
		}
	}
}

// takeSnapshots opens some snapshots, and finds the databases that have changed since. A hold does
// not stop local commits, such as those of autovacuum, and writers wait for each hold. So the
// snapshots of changed databases are opened again within the hold.
func (s *snapshotSet) takeSnapshots(ctx context.Context, subset []*snapshot, hold bool) error {
	for try := 1; ; try++ {
		if err := s.forEach(ctx, subset, (*snapshot).openOrReopen); err != nil {
			return err
		}
		if err := s.detectChanges(ctx, subset); err != nil {
			return err
		}
		if subset = s.staleSnapshots(nil); !hold || len(subset) == 0 || try == attemptsPerHold {
			return nil
		}
	}
}

// releaseHold releases the hold of a failed read. Otherwise commits wait until the hold expires.
func releaseHold(ctx context.Context, coordinator Snapshotter, token string) {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
	defer cancel()
	_, _ = coordinator.CheckRead(callCtx, txn.ReadCheck{Token: token})
}

// canRetryRead reports whether a read can continue after CheckRead returned err. A restart of the
// coordinator or a lost response only requires a new token. If ctx has ended, the next step fails.
func canRetryRead(err error) bool {
	reason := txn.ReasonOf(err)
	return reason == "" || reason == txn.ReasonReadExpired
}

// detectChanges finds the databases that have changed since their snapshots were opened. If only
// one snapshot was just opened, it is the newest and needs no check.
func (s *snapshotSet) detectChanges(ctx context.Context, opened []*snapshot) error {
	if !s.strict {
		return nil
	}
	older := slices.DeleteFunc(slices.Clone(s.all), func(o *snapshot) bool {
		o.changed = false
		return len(opened) == 1 && o == opened[0]
	})
	return s.forEach(ctx, older, (*snapshot).checkChanged)
}

// forEach calls do for the snapshots in parallel, and returns the first error.
func (s *snapshotSet) forEach(
	ctx context.Context, subset []*snapshot, do func(*snapshot, context.Context),
) error {
	runParallel(subset, func(snap *snapshot) { do(snap, ctx) })
	for _, snap := range subset {
		if snap.err != nil {
			return snap.err
		}
	}
	return nil
}

// staleSnapshots returns the snapshots to reopen, because the coordinator named them or their
// database has changed.
func (s *snapshotSet) staleSnapshots(names []string) (stale []*snapshot) {
	for _, snap := range s.all {
		if snap.changed || slices.Contains(names, snap.resource) {
			stale = append(stale, snap)
		}
	}
	if len(stale) == 0 && len(names) > 0 {
		return s.all
	}
	return stale
}

func (s *snapshotSet) txnSnapshots() []txn.Snapshot {
	seen := make([]txn.Snapshot, len(s.all))
	for i, snap := range s.all {
		seen[i] = snap.branch.(ReadBranch).Snapshot()
		seen[i].Resource = snap.resource
	}
	return seen
}

func (s *snapshotSet) resourceNames(subset []*snapshot) []string {
	names := make([]string, len(subset))
	for i, snap := range subset {
		names[i] = snap.resource
	}
	return names
}

// giveUpError explains why the snapshots are still inconsistent after the last attempt.
func (s *snapshotSet) giveUpError(checkErr error, stale []*snapshot) error {
	changed := slices.DeleteFunc(slices.Clone(stale), func(o *snapshot) bool { return !o.changed })
	switch {
	case checkErr != nil:
		return fmt.Errorf("client: check a read: %w", checkErr)
	case len(changed) > 0:
		return withResource(changed[0].resource, fmt.Errorf("%w: %s", ErrLocalCommits,
			strings.Join(s.resourceNames(changed), ", ")))
	}
	return withResource(stale[0].resource, fmt.Errorf("client: the snapshot of %s %w",
		stale[0].resource, errStaleSnapshot))
}

var errStaleSnapshot = errors.New("still lacks a transaction that the others have; repeat the read")

// isSnapshotConflict reports whether other transactions have kept snapshots from being opened.
func isSnapshotConflict(err error) bool {
	return errors.Is(err, ErrLocalCommits) || errors.Is(err, errStaleSnapshot)
}
