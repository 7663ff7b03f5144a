package server

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// AwaitDeadlock implements the service.
func (s *Server) AwaitDeadlock(
	ctx context.Context, r *gavelv1.AwaitDeadlockRequest,
) (*gavelv1.AwaitDeadlockResponse, error) {
	c, ok := s.coordinator.(capability.DeadlockDetector)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "this coordinator finds no deadlocks")
	}
	w, err := wire.DecodeLockWait(r.GetWait())
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "wait", "%v", err))
	}
	// Cancel the wait on shutdown or handover, which it would otherwise delay. The client retries
	// at the next coordinator.
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-s.draining:
		case <-s.sessionsEnding():
		case <-waiting.Done():
		}
		cancel()
	})
	d, err := c.AwaitDeadlock(waiting, w)
	cancel()
	wg.Wait()
	switch {
	case err != nil:
		return nil, wire.Status(err)
	case ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case d == nil:
		return nil, wire.Status(txn.ErrUnknown)
	}
	return wire.EncodeDeadlock(d), nil
}
