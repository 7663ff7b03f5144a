package server

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/metadata"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

// tracing is a coordinator that remembers the traces of its requests.
type tracing struct {
	fake
	traces []string
}

func (f *tracing) Begin(ctx context.Context, _ txn.BeginRequest) (txn.Begun, error) {
	f.traces = append(f.traces, txn.TraceOf(ctx).String())
	return txn.Begun{ID: testID()}, nil
}

// TestTraceOfACall: a call by itself has it in its metadata, and a call of a session in its
// message. The stream's own is not that of its calls, and what is no trace is none.
func TestTraceOfACall(t *testing.T) {
	f := &tracing{}
	client := alone(t, f, Options{})
	begin := &gavelv1.BeginTransactionRequest{}
	for _, sent := range [][]string{{traceparent}, nil, {traceparent, traceparent}, {"x"},
		{strings.Repeat("0", 40_000)}} {
		ctx := metadata.NewOutgoingContext(t.Context(), metadata.MD{"traceparent": sent})
		if _, err := client.BeginTransaction(ctx, begin); err != nil {
			t.Fatal(err)
		}
	}
	stream, err := client.Session(metadata.AppendToOutgoingContext(t.Context(), "traceparent",
		strings.Replace(traceparent, "4", "5", 1)))
	if err != nil {
		t.Fatal(err)
	}
	for _, sent := range []string{"", traceparent, "00-"} {
		err := stream.Send(&gavelv1.SessionRequest{Calls: []*gavelv1.SessionCall{{Id: 1,
			Traceparent: sent, Call: &gavelv1.SessionCall_Begin{Begin: begin}}}})
		if err == nil {
			_, err = stream.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	want := []string{traceparent, "", "", "", "", "", traceparent, ""}
	if diff := cmp.Diff(want, f.traces); diff != "" {
		t.Error(diff)
	}
}
