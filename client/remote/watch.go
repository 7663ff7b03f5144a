package remote

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Watch yields the transactions that match r when they end, or when they are still finishing after
// a second. It starts now, or resumes after the events with the given token. The first Events
// arrive immediately and may be empty. Watch resumes automatically after a lost connection. If ctx
// ends, or the coordinator does not respond within [WithPatience], it yields an error and stops.
func (c *Client) Watch(
	ctx context.Context, r txn.ListRequest, token string,
) iter.Seq2[txn.Events, error] {
	req := &gavelv1.WatchTransactionsRequest{States: encodeStates(r), Resource: r.Resource,
		Label: r.Label, ResumeToken: token}
	if r.OlderThan != 0 {
		req.OlderThan = durationpb.New(r.OlderThan)
	}
	return func(yield func(txn.Events, error) bool) {
		backoff, lastEvent := c.newBackoff(), time.Now()
		for {
			rpcErr := c.readWatchStream(ctx, req, func(e txn.Events) bool {
				backoff.Reset()
				lastEvent = time.Now()
				return yield(e, nil)
			})
			if errors.Is(rpcErr, errReaderStopped) {
				return
			}
			err := c.permanentError(rpcErr)
			if err == nil && time.Since(lastEvent) > c.retryTimeout {
				err = c.giveUpError(ErrUnreachable, rpcErr)
			}
			if err == nil {
				err = backoff.wait(ctx)
			}
			if err != nil {
				yield(txn.Events{}, err)
				return
			}
		}
	}
}

// errReaderStopped ends a stream whose reader has stopped iterating.
var errReaderStopped = errors.New("client/remote: the reader has stopped")

// readWatchStream reads one stream and advances r.ResumeToken. It returns the stream's error.
func (c *Client) readWatchStream(
	ctx context.Context, r *gavelv1.WatchTransactionsRequest, handle func(txn.Events) bool,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.dispatcher.service.WatchTransactions(ctx, r)
	for err == nil {
		var resp *gavelv1.WatchTransactionsResponse
		if resp, err = stream.Recv(); err != nil {
			break
		}
		e, decodeErr := wire.DecodeEvents(resp)
		if decodeErr != nil {
			return &invalidResponse{decodeErr}
		}
		r.ResumeToken = e.Token
		if !handle(e) {
			return errReaderStopped
		}
	}
	return err
}

// permanentError returns the error to report if a retry cannot help, or nil.
func (c *Client) permanentError(rpcErr error) error {
	switch classifyError(rpcErr) {
	case classFinal:
		return wire.TransactionError(rpcErr)
	case classUnrecoverable:
		return rpcErr
	}
	return c.contact.failFastOrWarn(rpcErr)
}
