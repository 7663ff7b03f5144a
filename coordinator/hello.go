package coordinator

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// capFenceUntilAccepted returns the fence to send with a call. A participant rejects an epoch whose
// log is shorter than in an earlier epoch. Records appended since Open could make an outdated log
// pass this check. So calls carry the log position from the start of the epoch until the resource
// has accepted a call.
func (w *workerPool) capFenceUntilAccepted(call *core.Call) txn.Fence {
	f := call.Fence
	if f.Log == w.c.log.ID() && !w.epochAccepted.Load() {
		f.LSN = w.c.openLSN
	}
	return f
}

// recordAcceptance marks the epoch as accepted after a successful call. It ignores calls that may
// not have reached the resource. A Greeter accepts an epoch only through Hello.
func (w *workerPool) recordAcceptance(call *core.Call, err error) {
	switch call.What {
	case core.Describe, core.Hello, core.Decide:
		return
	}
	if _, greets := w.resource.(participant.Greeter); !greets && err == nil &&
		call.Fence.Log == w.c.log.ID() {
		w.epochAccepted.Store(true)
	}
}

// ensureEpochAnnounced sends Hello before a mutating call, unless the resource has accepted this
// epoch. Only Hello detects that a restored log reuses an epoch that the resource has already seen.
// Read-only calls skip Hello, so operators can still list prepared branches.
func (w *workerPool) ensureEpochAnnounced(ctx context.Context, call *core.Call) error {
	switch call.What {
	case core.Describe, core.Hello, core.List, core.Inquire:
		return nil
	}
	if w.epochAccepted.Load() || call.Fence.Log != w.c.log.ID() {
		return nil
	}
	select {
	case w.helloLock <- struct{}{}:
		defer func() { <-w.helloLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if w.epochAccepted.Load() {
		return nil
	}
	if err := w.announceEpoch(ctx, w.capFenceUntilAccepted(call)); !w.epochAccepted.Load() {
		return err
	}
	return nil
}

// maxHelloAttempts limits the attempts of a Hello rejected for an outdated log position.
const maxHelloAttempts = 3

// announceEpoch sends Hello. The participant may already have seen a higher position in this epoch,
// through another of its resources or from an operator's [Plan]. Hello is then retried with the
// current log position, which can no longer be compared with older epochs.
func (w *workerPool) announceEpoch(ctx context.Context, f txn.Fence) (err error) {
	g, ok := w.resource.(participant.Greeter)
	if !ok {
		return nil
	}
	for range maxHelloAttempts {
		err = g.Hello(ctx, f)
		lsn := w.c.log.LSN()
		if err == nil || errors.Is(err, participant.ErrNotResolver) {
			// The fence is checked before the resolver lock is taken.
			w.epochAccepted.Store(true)
		}
		if !errors.Is(err, participant.ErrRegression) || errors.Is(err, participant.ErrSetBack) ||
			lsn <= f.LSN {
			return err
		}
		f.LSN = lsn
	}
	return err
}
