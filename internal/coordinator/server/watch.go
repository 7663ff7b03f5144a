package server

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// maxWatchers bounds the streams of WatchTransactions.
const maxWatchers = 32

// WatchTransactions implements the service. A stream ends when the server drains, or when another
// coordinator owns the log: its client then continues there.
func (s *Server) WatchTransactions(
	r *gavelv1.WatchTransactionsRequest,
	stream grpc.ServerStreamingServer[gavelv1.WatchTransactionsResponse],
) error {
	c, ok := s.coordinator.(capability.EventSource)
	if !ok {
		return status.Error(codes.Unimplemented, "this coordinator cannot be watched")
	}
	req, err := parseFilter(r)
	if err != nil {
		return wire.Status(err)
	}
	select {
	case s.watchers <- struct{}{}:
		defer func() { <-s.watchers }()
	default:
		return wire.Status(txn.Refusef(txn.ReasonOverloaded, "",
			"%d clients already watch transactions, which is the limit", maxWatchers))
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	ending := s.sessionsEnding()
	wg.Go(func() {
		defer cancel()
		select {
		case <-s.draining:
		case <-ending:
		case <-ctx.Done():
		}
	})
	for e, err := range c.Watch(ctx, req, r.GetResumeToken()) {
		if err != nil && ctx.Err() != nil && stream.Context().Err() == nil {
			err = txn.Refusef(txn.ReasonShutdown, "", "this coordinator is stopping")
		}
		if err != nil {
			return wire.Status(err)
		}
		if err := stream.Send(wire.EncodeEvents(e)); err != nil {
			return err
		}
	}
	return nil
}
