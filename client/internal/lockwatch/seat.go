package lockwatch

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Seat identifies a branch's session at a database that shows locks only to privileged accounts.
// The coordinator queries that database for the holders of a lock.
type Seat struct {
	// Resource is the branch's resource, and Session is the server's connection id.
	Resource string
	Session  uint32
	// Since is when the branch began.
	Since time.Time
	// Cancel cancels the running statement.
	Cancel func(context.Context)
}

// seatProvider is a branch with a Seat.
type seatProvider interface{ Seat() *Seat }

// firstRetryDelay is the delay before a failed report is retried, for example while the coordinator
// restarts. The delay doubles with each retry.
const firstRetryDelay = time.Second

// Run runs a statement in the transaction of ctx, and reports it to the coordinator if it is slow.
// The statement is cancelled if the transaction is chosen as a deadlock victim.
// isEnding is true for a statement of gavel that precedes PREPARE.
func (s *Seat) Run(ctx context.Context, isEnding bool, statement func()) {
	pause.With(ctx, firstPollDelay, func(ctx context.Context) {
		for delay := firstRetryDelay; ; delay *= 2 {
			wait := txn.LockWait{Resource: s.Resource, Ending: isEnding,
				Sessions: tagAndListSessions(ctx, client.PeersFrom(ctx))}
			if client.GiveWay(ctx, wait) {
				s.Cancel(ctx)
				return
			}
			if !pause.For(ctx, delay) {
				return
			}
		}
	}, statement)
}

// inBranchTimeout bounds a statement of the watch on a branch's connection. The session is then
// lost, so the limit equals the time after which a pause of the database is an outage.
const inBranchTimeout = 10 * time.Second

// tagSession tags the session with its transaction, once. The caller holds the connection.
func (w *Watch) tagSession(ctx context.Context, id txn.ID) {
	w.mu.Lock()
	due := !w.mu.tagged && w.mu.timer != nil && !id.IsZero()
	w.mu.tagged = w.mu.tagged || due
	w.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inBranchTimeout)
	defer cancel()
	w.connMu.Lock()
	defer w.connMu.Unlock()
	// An error fails the branch, and is reported when the branch ends.
	_ = w.Tag(ctx, w.conn, id)
}

// tagAndListSessions returns the transaction's sessions in this process. It tags the idle ones, so
// waiters can identify the holder of their locks. A transaction's first branch begins untagged.
func tagAndListSessions(ctx context.Context, p client.Peers) (all []txn.LockSession) {
	for _, b := range p.Branches {
		if peer, ok := b.(watchedBranch); ok && peer.Watch() != nil {
			peer.RunIfIdle(func() { peer.Watch().tagSession(ctx, p.ID) })
			all = append(all, peer.Watch().lockSession())
		} else if peer, ok := b.(seatProvider); ok && peer.Seat() != nil {
			s := peer.Seat()
			all = append(all, txn.LockSession{Resource: s.Resource, Session: s.Session,
				Age: time.Since(s.Since)})
		}
	}
	return all
}
