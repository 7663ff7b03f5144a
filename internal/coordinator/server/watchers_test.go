package server

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// quiet is a coordinator at which nothing happens.
type quiet struct{ Coordinator }

func (quiet) Watch(
	ctx context.Context, _ txn.ListRequest, _ string,
) iter.Seq2[txn.Events, error] {
	return func(yield func(txn.Events, error) bool) {
		if yield(txn.Events{Token: "1.0"}, nil) {
			<-ctx.Done()
			yield(txn.Events{}, context.Cause(ctx))
		}
	}
}

// TestDrainEndsWatchers: a graceful stop does not wait for them, and one too many is refused.
func TestDrainEndsWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, run := serve(t, quiet{}, Options{})
		watch := func() gavelv1.TransactionService_WatchTransactionsClient {
			stream, err := client.WatchTransactions(t.Context(),
				&gavelv1.WatchTransactionsRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return stream
		}
		var all []gavelv1.TransactionService_WatchTransactionsClient
		for range maxWatchers {
			stream := watch()
			if first, err := stream.Recv(); err != nil || first.GetResumeToken() != "1.0" {
				t.Fatalf("%+v, %v", first, err)
			}
			all = append(all, stream)
		}
		if _, err := watch().Recv(); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("one too many: %v", err)
		}
		run.Drain()
		for _, stream := range all {
			if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
				t.Errorf("after the drain: %v", err)
			}
		}
	})
}
