package lockwatch

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Seat is a branch at a database that shows its locks to privileged accounts alone. The coordinator
// asks it what a statement waits for.
type Seat struct {
	// Resource is that of the branch, and Session the database's number of its connection.
	Resource string
	Session  uint32
	// Since is when the branch began.
	Since time.Time
	// Cancel cancels the running statement.
	Cancel func(context.Context)
}

// seated is a branch with a Seat.
type seated interface{ Seat() *Seat }

// firstReport is when a wait is reported again that the coordinator did not take, as while it
// restarts. Then the pauses double.
const firstReport = time.Second

// Run runs a statement of the transaction of ctx. If it takes long, the coordinator is notified. If
// the transaction has to give way to others, the statement is cancelled.
func (s *Seat) Run(ctx context.Context, statement func()) {
	pause.With(ctx, firstLook, func(ctx context.Context) {
		for again := firstReport; ; again *= 2 {
			wait := txn.LockWait{Resource: s.Resource,
				Sessions: sessions(ctx, client.PeersFrom(ctx))}
			if client.GiveWay(ctx, wait) {
				s.Cancel(ctx)
				return
			}
			if !pause.For(ctx, again) {
				return
			}
		}
	}, statement)
}

// tagFor bounds the statement that tags a session. If it takes longer, the session is lost.
const tagFor = 5 * time.Second

// tag gives the session the tag of its transaction, once. Nothing else uses the connection.
func (w *Watch) tag(ctx context.Context, id txn.ID) {
	w.mu.Lock()
	due := !w.mu.tagged && w.mu.timer != nil && !id.IsZero()
	w.mu.tagged = w.mu.tagged || due
	w.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tagFor)
	defer cancel()
	w.using.Lock()
	defer w.using.Unlock()
	// An error leaves the branch failed, and its end says so.
	_ = w.Tag(ctx, w.conn, id)
}

// sessions are those of a transaction's branches in this process. Others may soon wait for their
// locks, and see whose they are by a tag. The first branch of a transaction began without one.
func sessions(ctx context.Context, p client.Peers) (all []txn.LockSession) {
	for _, b := range p.Branches {
		if peer, ok := b.(watched); ok && peer.Watch() != nil {
			peer.RunIfIdle(func() { peer.Watch().tag(ctx, p.ID) })
			all = append(all, peer.Watch().session())
		} else if peer, ok := b.(seated); ok && peer.Seat() != nil {
			s := peer.Seat()
			all = append(all, txn.LockSession{Resource: s.Resource, Session: s.Session,
				Age: time.Since(s.Since)})
		}
	}
	return all
}
