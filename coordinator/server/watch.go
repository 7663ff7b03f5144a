package server

import (
	"context"
	"iter"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// eventSource is a Coordinator whose transactions can be watched.
type eventSource interface {
	// Watch yields events until ctx is done. A slow reader does not block the coordinator. An error
	// ends the sequence.
	Watch(ctx context.Context, r txn.ListRequest, token string) iter.Seq2[txn.Events, error]
}

// maxWatchers bounds the streams of WatchTransactions.
const maxWatchers = 32

// WatchTransactions implements the service. A stream ends when the server drains, or when another
// coordinator owns the log: its client then continues there.
func (s *Server) WatchTransactions(
	r *gavelv1.WatchTransactionsRequest,
	stream grpc.ServerStreamingServer[gavelv1.WatchTransactionsResponse],
) error {
	c, ok := s.coordinator.(eventSource)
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
