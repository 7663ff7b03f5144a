package scrape

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// maxReplicaResponse limits a response, in bytes.
const maxReplicaResponse = 64 << 20

// scrapeReplicas returns the client of the replica that owns the log. A log without an owner is not
// an error of the command line, so the client has that error.
func (c *Coordinators) scrapeReplicas(ctx context.Context) ([]*Client, error) {
	conn, err := c.target.DialReplicas(ctx)
	if err != nil && exit.Classify(err).Code != exit.Unreachable {
		return nil, err
	}
	owner := &Client{Addr: cmp.Or(c.target.Addr(), "replicas"), Err: err, replica: conn,
		http: &http.Client{Timeout: c.timeout}}
	owner.loadMetrics(ctx)
	return []*Client{owner}, nil
}

// readFromReplica implements [Client.Do] over the port that the replicas share.
func (c *Client) readFromReplica(ctx context.Context, path, body string) ([]byte, error) {
	request, err := json.Marshal(node.ReadRequest{Path: path, Body: []byte(body)})
	if err != nil {
		return nil, err
	}
	if c.http.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.http.Timeout)
		defer cancel()
	}
	var response wrapperspb.BytesValue
	err = c.replica.Invoke(ctx, node.ReadMethod, wrapperspb.Bytes(request), &response,
		grpc.MaxCallRecvMsgSize(maxReplicaResponse))
	if err != nil {
		return nil, errors.New(transport.Reason(status.Convert(err).Message()))
	}
	return response.GetValue(), nil
}
