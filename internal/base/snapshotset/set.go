// Package snapshotset opens snapshots of several databases until they are mutually consistent. The
// coordinator uses it for the snapshots that it exports, and the Go SDK for its own sessions.
//
//	token ─▶ open all ─▶ check ─▶ none stale: read
//	            ▲          │
//	            └── reopen the stale ones; after some attempts, all during a hold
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
package snapshotset

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

const (
	// attemptsPerHold is the number of attempts that a strict read makes within one hold.
	attemptsPerHold = 3
	// maxHolds limits the holds for one read. A hold may end before its reader is done, and a
	// delegate may commit during it.
	maxHolds = 4
	// releaseTimeout limits the release of a hold.
	releaseTimeout = time.Second
)

// Checker compares snapshots. See coordinator.Coordinator for its methods.
type Checker interface {
	// StartRead returns a token, before the snapshots are opened.
	StartRead(ctx context.Context, r txn.ReadStart) (token string, err error)
	// CheckRead returns the resources whose snapshots must be opened again.
	CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error)
}

// Member is one database of a [Set]. The functions of different members run concurrently.
type Member struct {
	Resource string
	// Open takes a snapshot, which replaces the previous snapshot.
	Open func(ctx context.Context) (txn.Snapshot, error)
	// Changed reports whether a transaction has committed since the last Open.
	Changed func(ctx context.Context) (bool, error)

	snapshot   txn.Snapshot
	hasChanged bool
}

// Set describes the snapshots to open.
type Set struct {
	Members []*Member
	// Checker is nil if the snapshots need not be consistent.
	Checker Checker
	// NeedsAcked means that all acknowledged transactions must be visible.
	NeedsAcked bool
	// IsStrict means that nothing may commit while the snapshots are opened.
	IsStrict bool
	// AttemptsBeforeHold is the number of attempts before the coordinator delays commits.
	AttemptsBeforeHold int
	// BackOff waits after a failed check. It may be nil.
	BackOff func(try int)
	// ErrorPrefix precedes the errors of Checker.
	ErrorPrefix string
}

// StaleError means that other transactions have spoiled every attempt.
type StaleError struct {
	// Stale lists the resources whose snapshots are outdated. Changed is the part of Stale at which
	// a strict read has found a commit.
	Stale, Changed []string
}

// Error names the resources.
func (e *StaleError) Error() string {
	return "transactions kept committing at " + strings.Join(e.Stale, ", ") +
		" while the snapshots were opened"
}

// Open returns nil if the last snapshots of all members are consistent. It returns the errors of
// the members unchanged.
func (s *Set) Open(ctx context.Context) error {
	if s.Checker == nil {
		return forEach(ctx, s.Members, (*Member).takeSnapshot)
	}
	var token, holdToken string
	defer func() {
		if holdToken != "" {
			s.releaseHold(ctx, holdToken)
		}
	}()
	stale, resources := s.Members, listResources(s.Members)
	for try := 0; ; try++ {
		hold := try >= s.AttemptsBeforeHold
		if token == "" || hold {
			var err error
			token, err = s.Checker.StartRead(ctx, txn.ReadStart{Resources: resources, Hold: hold})
			if err != nil {
				return fmt.Errorf("%sbegin to read %s: %w", s.ErrorPrefix,
					strings.Join(resources, ", "), err)
			}
			if stale = s.Members; hold {
				holdToken = token
			}
		}
		if err := s.takeSnapshots(ctx, stale, hold); err != nil {
			return err
		}
		// Call CheckRead even if a database has changed, because the call releases the hold.
		names, err := s.Checker.CheckRead(ctx, txn.ReadCheck{Token: token,
			Snapshots: s.listSnapshots(), Strict: s.NeedsAcked})
		if err == nil {
			holdToken = ""
		}
		stale = s.findStale(names)
		switch {
		case err == nil && len(stale) == 0:
			return nil
		case try == s.AttemptsBeforeHold+maxHolds-1, !canRetry(err):
			if err != nil {
				return fmt.Errorf("%scheck a read: %w", s.ErrorPrefix, err)
			}
			return &StaleError{listResources(stale), listResources(s.findStale(nil))}
		case err != nil:
			if token = ""; s.BackOff != nil {
				s.BackOff(try)
			}
		}
	}
}

// takeSnapshots opens some snapshots, and finds the databases that have changed since. A hold does
// not stop local commits, such as those of autovacuum, and writers wait for each hold. So the
// snapshots of changed databases are opened again within the hold.
func (s *Set) takeSnapshots(ctx context.Context, subset []*Member, hold bool) error {
	for try := 1; ; try++ {
		if err := forEach(ctx, subset, (*Member).takeSnapshot); err != nil {
			return err
		}
		if err := s.detectChanges(ctx, subset); err != nil {
			return err
		}
		if subset = s.findStale(nil); !hold || len(subset) == 0 || try == attemptsPerHold {
			return nil
		}
	}
}

func (m *Member) takeSnapshot(ctx context.Context) (err error) {
	m.snapshot, err = m.Open(ctx)
	m.snapshot.Resource = m.Resource
	return err
}

// releaseHold releases the hold of a failed read. If the call fails, the hold expires.
func (s *Set) releaseHold(ctx context.Context, token string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	_, _ = s.Checker.CheckRead(ctx, txn.ReadCheck{Token: token})
}

// canRetry reports whether a read can continue after CheckRead returned err. A restart of the
// coordinator or a lost response only requires a new token. If ctx has ended, the next step fails.
func canRetry(err error) bool {
	reason := txn.ReasonOf(err)
	return reason == "" || reason == txn.ReasonReadExpired
}

// detectChanges finds the databases that have changed since their snapshots were opened. If only
// one snapshot was just opened, it is the newest and needs no check.
func (s *Set) detectChanges(ctx context.Context, opened []*Member) error {
	if !s.IsStrict {
		return nil
	}
	older := slices.DeleteFunc(slices.Clone(s.Members), func(m *Member) bool {
		m.hasChanged = false
		return len(opened) == 1 && m == opened[0]
	})
	return forEach(ctx, older, func(m *Member, ctx context.Context) (err error) {
		m.hasChanged, err = m.Changed(ctx)
		return err
	})
}

// forEach calls do for the members in parallel, and returns the first error.
func forEach(ctx context.Context, subset []*Member, do func(*Member, context.Context) error) error {
	if len(subset) == 0 {
		return nil
	}
	errs := make([]error, len(subset))
	var wg sync.WaitGroup
	defer wg.Wait() // The first call may panic.
	for i := 1; i < len(subset); i++ {
		wg.Go(func() { errs[i] = do(subset[i], ctx) })
	}
	errs[0] = do(subset[0], ctx)
	wg.Wait()
	return cmp.Or(errs...)
}

// findStale returns the members to reopen, because the coordinator named them or their database has
// changed.
func (s *Set) findStale(names []string) (stale []*Member) {
	for _, m := range s.Members {
		if m.hasChanged || slices.Contains(names, m.Resource) {
			stale = append(stale, m)
		}
	}
	if len(stale) == 0 && len(names) > 0 {
		return s.Members
	}
	return stale
}

func (s *Set) listSnapshots() (all []txn.Snapshot) {
	for _, m := range s.Members {
		all = append(all, m.snapshot)
	}
	return all
}

func listResources(members []*Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Resource)
	}
	return names
}
