package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// Snapshotter is implemented by Deciders that know whether snapshots of several databases belong
// together. Without it, [Client.ReadTx] can only read at the levels [Eventual] and [ReadCommitted],
// and at one database.
type Snapshotter interface {
	// StartRead returns a token, before the snapshots are opened.
	StartRead(ctx context.Context, r txn.ReadStart) (token string, err error)
	// CheckRead returns the resources whose snapshots must be opened again. If there are none, the
	// snapshots belong together.
	CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error)
}

// ErrLocalCommits is wrapped by the error of a read at the level [Strict] if transactions that the
// coordinator does not know committed during each attempt to open the snapshots. An InTx that uses
// one database is such a transaction; gavel's own housekeeping is not.
var ErrLocalCommits = errors.New("client: transactions kept committing while the snapshots were " +
	"opened; repeat the read, or use client.RepeatableRead")

const (
	// attempts is how often snapshots are opened before the coordinator is asked to hold commits
	// back.
	attempts = 6
	// heldAttempts is how often a strict read opens them while commits are held back.
	heldAttempts = 3
	// maxHolds is how often commits are held back for one read. A hold may end before its reader is
	// done, and a delegate may commit during it.
	maxHolds = 4
)

// snapshots opens snapshots until they belong together:
//
//	token ─▶ open all ─▶ check ─▶ none behind: read
//	            ▲          │
//	            └── only those that are behind; from the seventh time on all, with commits held
//
// # At the level Strict
//
// Of local transactions, those that commit without the coordinator, it is not known which read what
// others had written. So the snapshots must be what the databases held at one moment: then what a
// visible transaction has read there was committed before that moment, and is visible too.
//
// The moment is that at which the last of the snapshots was opened. At each other database a second
// look, which begins after it, must find that nothing has committed since its own snapshot. This is
// enough. It is also needed: a transaction that had committed in between could have been read by
// one that is visible at a database whose snapshot is younger.
//
// Transactions of the coordinator count too, because a local one can have read them. What they
// still lack at some of the databases at that moment is found by the coordinator's check, which
// also waits for those that were acknowledged before they were applied. gavel's housekeeping
// does not count: it writes nothing on which a transaction of the application depends.
type snapshots struct {
	t   *transaction
	all []*snapshot
	// check: the coordinator has to agree. Acknowledged: all that was acknowledged before must be
	// seen. Strict: no other transaction may have committed meanwhile.
	check, acknowledged, strict bool
}

// snapshot is that of one database.
type snapshot struct {
	*entry
	// how opens it for the first time.
	how  func(ctx context.Context) error
	open bool
	err  error
	// changed: something has committed since.
	changed bool
}

func (s *snapshot) take(ctx context.Context) {
	if !s.open {
		s.err = s.how(ctx)
		s.open = s.err == nil
		return
	}
	if err := s.branch.(ReadBranch).Reopen(ctx); err != nil {
		s.err = about(s.resource, err)
	}
}

// look takes the second look.
func (s *snapshot) look(ctx context.Context) {
	var err error
	if s.changed, err = s.branch.(ReadBranch).Changed(ctx); err != nil {
		s.err = about(s.resource, err)
	}
}

func (s *snapshots) open(ctx context.Context) error {
	if len(s.all) > 1 {
		// Two reads that wait for a connection of each other's pools must not do so indefinitely.
		s.t.patience.limit(s.t.set.undecided())
	}
	if !s.check {
		return s.each(ctx, s.all, (*snapshot).take)
	}
	coordinator, ok := s.t.client.decider.(Snapshotter)
	if !ok {
		return fmt.Errorf("%w: the Decider of this Client cannot compare snapshots; read one "+
			"database, or use client.ReadCommitted", ErrNoSnapshot)
	}
	var token, held string
	defer func() {
		if held != "" {
			letGo(ctx, coordinator, held)
		}
	}()
	behind := s.all
	for try := 0; ; try++ {
		hold := try >= attempts
		if token == "" || hold {
			var err error
			token, err = coordinator.StartRead(ctx, txn.ReadStart{Resources: s.names(s.all),
				Hold: hold})
			if err != nil {
				return fmt.Errorf("client: begin to read %s: %w",
					strings.Join(s.names(s.all), ", "), err)
			}
			behind = s.all
			if hold {
				held = token
			}
		}
		if err := s.takeSnapshots(ctx, behind, hold); err != nil {
			return err
		}
		// Also if something has changed: the answer ends the holding back.
		names, err := coordinator.CheckRead(ctx, txn.ReadCheck{Token: token,
			Snapshots: s.seen(), Strict: s.acknowledged})
		if err == nil {
			held = ""
		}
		behind = s.behind(names)
		switch {
		case err == nil && len(behind) == 0:
			return nil
		case try == attempts+maxHolds-1, !startsAgain(err):
			return s.givenUp(err, behind)
		case err != nil:
			token = ""
			s.t.client.pause(ctx, try)
		}
	}
}

// takeSnapshots opens some snapshots, and finds the databases that have changed since. A hold does
// not stop local commits, such as those of autovacuum, and writers wait for each hold. So the
// snapshots of changed databases are opened again within the hold.
func (s *snapshots) takeSnapshots(ctx context.Context, some []*snapshot, hold bool) error {
	for try := 1; ; try++ {
		if err := s.each(ctx, some, (*snapshot).take); err != nil {
			return err
		}
		if err := s.lookAgain(ctx, some); err != nil {
			return err
		}
		if some = s.behind(nil); !hold || len(some) == 0 || try == heldAttempts {
			return nil
		}
	}
}

// letGo lets commits go on that were held back for a read which has failed. Without it they wait
// until the time of the hold is up.
func letGo(ctx context.Context, coordinator Snapshotter, token string) {
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), courtesy)
	defer cancel()
	_, _ = coordinator.CheckRead(call, txn.ReadCheck{Token: token})
}

// startsAgain reports whether a read goes on after an answer to CheckRead, if need be with another
// token: the coordinator may have restarted, or the answer is lost. If ctx has ended, the next step
// says so.
func startsAgain(err error) bool {
	reason := txn.ReasonOf(err)
	return reason == "" || reason == txn.ReasonReadExpired
}

// lookAgain finds the databases that have changed since their snapshots were opened. The snapshot
// that was opened last needs no second look: if only one was opened just now, it is that one.
func (s *snapshots) lookAgain(ctx context.Context, opened []*snapshot) error {
	if !s.strict {
		return nil
	}
	older := slices.DeleteFunc(slices.Clone(s.all), func(o *snapshot) bool {
		o.changed = false
		return len(opened) == 1 && o == opened[0]
	})
	return s.each(ctx, older, (*snapshot).look)
}

// each does something with several snapshots at once. The error is the first one's that has one.
func (s *snapshots) each(
	ctx context.Context, some []*snapshot, do func(*snapshot, context.Context),
) error {
	each(some, func(one *snapshot) { do(one, ctx) })
	for _, one := range some {
		if one.err != nil {
			return one.err
		}
	}
	return nil
}

// behind are the snapshots to open again: those that the coordinator names, and those that have
// changed.
func (s *snapshots) behind(names []string) (some []*snapshot) {
	for _, one := range s.all {
		if one.changed || slices.Contains(names, one.resource) {
			some = append(some, one)
		}
	}
	if len(some) == 0 && len(names) > 0 {
		return s.all
	}
	return some
}

func (s *snapshots) seen() []txn.Snapshot {
	seen := make([]txn.Snapshot, len(s.all))
	for i, one := range s.all {
		seen[i] = one.branch.(ReadBranch).Snapshot()
		seen[i].Resource = one.resource
	}
	return seen
}

func (s *snapshots) names(some []*snapshot) []string {
	names := make([]string, len(some))
	for i, one := range some {
		names[i] = one.resource
	}
	return names
}

// givenUp is why the snapshots do not belong together after the last attempt.
func (s *snapshots) givenUp(failed error, behind []*snapshot) error {
	changed := slices.DeleteFunc(slices.Clone(behind), func(o *snapshot) bool { return !o.changed })
	switch {
	case failed != nil:
		return fmt.Errorf("client: check a read: %w", failed)
	case len(changed) > 0:
		return about(changed[0].resource, fmt.Errorf("%w: %s", ErrLocalCommits,
			strings.Join(s.names(changed), ", ")))
	}
	return about(behind[0].resource, fmt.Errorf("client: the snapshot of %s still lacks a "+
		"transaction that the others have; repeat the read", behind[0].resource))
}
