package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Option changes how a Client is dialled.
type Option func(*options)

type options struct {
	tls      transport.TLS
	insecure bool
	resource string
	dial     []grpc.DialOption
}

// WithTLS secures the connection with these files. Defaults to plaintext, on loopback only.
func WithTLS(files transport.TLS) Option { return func(o *options) { o.tls = files } }

// WithInsecure allows plaintext to other machines.
func WithInsecure() Option { return func(o *options) { o.insecure = true } }

// WithResource sets the expected resource name. A participant that serves another resource rejects
// every call. Defaults to no check.
func WithResource(name string) Option { return func(o *options) { o.resource = name } }

// WithDialOptions adds options of gRPC, e.g. interceptors or a stats handler.
func WithDialOptions(opts ...grpc.DialOption) Option {
	return func(o *options) { o.dial = append(o.dial, opts...) }
}

// Client is a resource in another process. It implements participant.Resource, OnePhaser, Delegate,
// Describer and Closer. Use Describe to find out whether the remote resource supports OnePhaser and
// Delegate. Client also implements session.Runner, for participants that run SQL.
//
// Client never retries a call; the coordinator does. The context's deadline is propagated to the
// participant.
type Client struct {
	closeOnce func() error
	channel   *channel
	service   gavelv1.ParticipantServiceClient
	sql       gavelv1.SqlServiceClient
	resource  string

	// helloLock is a semaphore that allows one Hello at a time.
	helloLock chan struct{}
	mu        sync.Mutex
	logs      map[txn.LogID]*helloState
}

// helloState tracks the Hello calls for one log.
type helloState struct {
	// epoch is the epoch of the last successful Hello, or 0.
	epoch txn.Epoch
	// highest is the newest fence of any call so far.
	highest txn.Fence
}

var (
	_ participant.Resource  = (*Client)(nil)
	_ participant.OnePhaser = (*Client)(nil)
	_ participant.Delegate  = (*Client)(nil)
	_ participant.Describer = (*Client)(nil)
	_ participant.Closer    = (*Client)(nil)
	_ participant.Queue     = (*Client)(nil)
	_ participant.Prover    = (*Client)(nil)
	_ session.Runner        = (*Client)(nil)
)

// Dial creates a client for the participant at target: HOST, HOST:PORT, grpc://HOST:PORT, or a
// target that gRPC resolves itself. The port defaults to 7450. Dial does not wait for a connection.
// The error wraps transport.ErrPlaintext if a connection to another machine would be unencrypted.
func Dial(target string, opts ...Option) (*Client, error) {
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	target, err := transport.Target(target, transport.ParticipantPort, o.dial...)
	if err != nil {
		return nil, fmt.Errorf("participant/remote: address of the participant: %w", err)
	}
	creds, err := transport.Client(o.tls, target, o.insecure)
	if err != nil {
		return nil, err
	}
	conn := &channel{dial: func() (*grpc.ClientConn, error) {
		return grpc.NewClient(transport.Endpoint(target),
			append(append(transport.DialOptions(creds), withQuickReconnect()), o.dial...)...)
	}}
	first, err := conn.dial()
	if err != nil {
		return nil, fmt.Errorf("participant/remote: dial %s: %w", target, err)
	}
	conn.current.Store(first)
	return &Client{
		closeOnce: sync.OnceValue(conn.close), channel: conn, resource: o.resource,
		service:   gavelv1.NewParticipantServiceClient(conn),
		sql:       gavelv1.NewSqlServiceClient(conn),
		helloLock: make(chan struct{}, 1), logs: map[txn.LogID]*helloState{},
	}, nil
}

// Close closes the connection, and running calls fail. Close is idempotent.
func (c *Client) Close() error {
	if err := c.closeOnce(); err != nil {
		return fmt.Errorf("participant/remote: close: %w", err)
	}
	return nil
}

// Prepare implements participant.Resource.
func (c *Client) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	a, err := c.service.Prepare(ctx, &gavelv1.PrepareRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
	})
	if err != nil {
		return nil, callError("prepare", err)
	}
	votes, err := wire.DecodePreparedVotes(a.GetVotes(), len(b))
	return votes, invalidResponse("prepare", err)
}

// Commit implements participant.Resource.
func (c *Client) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return c.commit(ctx, f, b, false)
}

// CommitOnePhase implements participant.OnePhaser. If the resource does not support one-phase
// commit, the error is a *txn.Refusal and nothing was done.
func (c *Client) CommitOnePhase(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return c.commit(ctx, f, b, true)
}

func (c *Client) commit(
	ctx context.Context, f txn.Fence, b []participant.Branch, onePhase bool,
) ([]participant.Finding, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	a, err := c.service.Commit(ctx, &gavelv1.CommitRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
		OnePhase: onePhase,
	})
	return decodeFindings("commit", a.GetFindings(), len(b), err)
}

// Rollback implements participant.Resource.
func (c *Client) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	a, err := c.service.Rollback(ctx, &gavelv1.RollbackRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
	})
	return decodeFindings("roll back", a.GetFindings(), len(b), err)
}

// Inquire implements participant.Resource.
func (c *Client) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	a, err := c.service.Inquire(ctx, &gavelv1.InquireRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
	})
	return decodeFindings("inquire", a.GetFindings(), len(b), err)
}

// Decide implements participant.Delegate. If the sidecar does not implement the method, the error
// wraps participant.ErrNoMarkers.
func (c *Client) Decide(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	a, err := c.service.Decide(ctx, &gavelv1.DecideRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
	})
	if status.Code(err) == codes.Unimplemented {
		return nil, fmt.Errorf("%w: %w", participant.ErrNoMarkers, err)
	}
	return decodeFindings("decide", a.GetFindings(), len(b), err)
}

// RemoveMarkers implements participant.Delegate. It splits a long list into several requests and
// stops at the first error.
func (c *Client) RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error {
	if len(ids) > participant.MaxMarkers {
		return txn.Refusef(txn.ReasonInvalid, "ids",
			"must have at most %d markers (got %d)", participant.MaxMarkers, len(ids))
	}
	if err := c.ensureHello(ctx, f); err != nil {
		return err
	}
	for some := range slices.Chunk(ids, wire.MaxMarkers) {
		_, err := c.service.RemoveMarkers(ctx, &gavelv1.RemoveMarkersRequest{
			Fence: wire.EncodeFence(f), Resource: c.resource, Markers: wire.EncodeMarkers(some),
		})
		if status.Code(err) == codes.Unimplemented {
			return fmt.Errorf("%w: %w", participant.ErrNoMarkers, err)
		}
		if err != nil {
			return callError("remove markers", err)
		}
	}
	return nil
}

func decodeFindings(
	op string, got []*gavelv1.Finding, want int, err error,
) ([]participant.Finding, error) {
	if err != nil {
		return nil, callError(op, err)
	}
	out, err := wire.DecodeFindings(got, want)
	return out, invalidResponse(op, err)
}

// List implements participant.Resource. A stream that ends early is an error rather than a partial
// listing.
func (c *Client) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	r := &gavelv1.ListInDoubtRequest{Resource: c.resource}
	if f != (txn.Fence{}) {
		if err := c.ensureHello(ctx, f); err != nil {
			return participant.Listing{}, err
		}
		r.Fence = wire.EncodeFence(f)
	}
	// Cancelling on return releases a stream that was not read to its end.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.service.ListInDoubt(ctx, r)
	if err != nil {
		return participant.Listing{}, callError("list", err)
	}
	first, err := stream.Recv()
	if err != nil {
		return participant.Listing{}, withErrorTrailers(callError("list", err), stream.Trailer())
	}
	if first.GetHeader() == nil {
		return participant.Listing{}, invalidResponse("list",
			errors.New("the listing has no header"))
	}
	return receiveListing(first, stream, f.Log)
}

// receiveListing reads a listing's branches and markers, and checks the counts in its header.
func receiveListing(
	message *gavelv1.ListInDoubtResponse,
	stream grpc.ServerStreamingClient[gavelv1.ListInDoubtResponse], log txn.LogID,
) (participant.Listing, error) {
	header := message.GetHeader()
	listing := wire.DecodeListing(header)
	for {
		if err := appendToListing(&listing, message, header, log); err != nil {
			return participant.Listing{}, invalidResponse("list", err)
		}
		var err error
		message, err = stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return participant.Listing{}, callError("list", err)
		}
	}
	if b, m := len(listing.Branches), len(listing.Markers); b != int(header.GetCount()) ||
		m != int(header.GetMarkers()) {
		return participant.Listing{}, invalidResponse("list",
			fmt.Errorf("the listing ended early: %d of %d branches and %d of %d markers arrived",
				b, header.GetCount(), m,
				header.GetMarkers()))
	}
	return listing, nil
}

// appendToListing adds one message to a listing, and fails if the header's counts are exceeded.
func appendToListing(
	listing *participant.Listing, message *gavelv1.ListInDoubtResponse,
	header *gavelv1.ListingHeader, log txn.LogID,
) error {
	listed, err := wire.DecodeListed(message.GetBranches())
	if err != nil {
		return err
	}
	markers, err := wire.DecodeMarkers(message.GetMarkers(), log)
	if err != nil {
		return err
	}
	listing.Branches = append(listing.Branches, listed...)
	listing.Markers = append(listing.Markers, markers...)
	if len(listing.Branches) > min(int(header.GetCount()), participant.MaxListed) {
		return fmt.Errorf("the listing has more than the %d branches that its header announced",
			header.GetCount())
	}
	if len(listing.Markers) > min(int(header.GetMarkers()), participant.MaxMarkers) {
		return fmt.Errorf("the listing has more than the %d markers that its header announced",
			header.GetMarkers())
	}
	return nil
}

// Waiting implements participant.Queue.
func (c *Client) Waiting(ctx context.Context, names []txn.Name) (txn.Waiting, error) {
	r := &gavelv1.ListWaitingRequest{Resource: c.resource}
	for _, name := range names {
		r.PreparedNames = append(r.PreparedNames, name.String())
	}
	a, err := c.service.ListWaiting(ctx, r)
	if status.Code(err) == codes.Unimplemented {
		return txn.Waiting{}, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return txn.Waiting{}, callError("list waiting sessions", err)
	}
	return wire.DecodeWaiting(a.GetWaiting()), nil
}

// Prove implements participant.Prover.
func (c *Client) Prove(ctx context.Context, ids []txn.ID) ([]participant.Proof, error) {
	r := &gavelv1.ProveRequest{Resource: c.resource, Transactions: wire.EncodeMarkers(ids)}
	a, err := c.service.Prove(ctx, r)
	if status.Code(err) == codes.Unimplemented {
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return nil, callError("prove", err)
	}
	proofs, err := wire.DecodeProofs(a.GetProofs())
	return proofs, invalidResponse("prove", err)
}

// Forget notifies the participant that the outcomes of these branches are no longer needed.
func (c *Client) Forget(ctx context.Context, f txn.Fence, b []participant.Branch) error {
	if err := c.ensureHello(ctx, f); err != nil {
		return err
	}
	_, err := c.service.Forget(ctx, &gavelv1.ForgetRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource, Branches: wire.EncodeBranches(b),
	})
	if err != nil {
		return callError("forget", err)
	}
	return nil
}

// Hello implements participant.Greeter. The other methods send Hello automatically before the first
// call of an epoch.
func (c *Client) Hello(ctx context.Context, f txn.Fence) error { return c.ensureHello(ctx, f) }

// ensureHello sends Hello before the first call of an epoch. Hello calls are serialized and carry
// the highest LSN so far. If two of them raced, the lower LSN would look like a restored log.
func (c *Client) ensureHello(ctx context.Context, f txn.Fence) error {
	if c.trackFence(f) {
		return nil
	}
	select {
	case c.helloLock <- struct{}{}:
		defer func() { <-c.helloLock }()
	case <-ctx.Done():
		return callError("hello", context.Cause(ctx))
	}
	if c.trackFence(f) {
		return nil
	}
	c.mu.Lock()
	newest := c.logs[f.Log].highest
	c.mu.Unlock()
	if newest.Epoch > f.Epoch {
		// This client has already been called with a newer epoch, so the participant knows that
		// epoch or soon will.
		return fmt.Errorf("participant/remote: hello: epoch %d after epoch %d: %w",
			f.Epoch, newest.Epoch, participant.ErrFenced)
	}
	_, err := c.service.Hello(ctx, &gavelv1.HelloRequest{
		Fence: wire.EncodeFence(newest), Resource: c.resource,
	})
	if err != nil {
		return callError("hello", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logs[f.Log].epoch = newest.Epoch
	return nil
}

// trackFence records the highest fence, and reports whether Hello has succeeded for f's epoch.
func (c *Client) trackFence(f txn.Fence) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.logs[f.Log]
	if g == nil {
		g = &helloState{}
		c.logs[f.Log] = g
	}
	if f.Epoch > g.highest.Epoch || f.Epoch == g.highest.Epoch && f.LSN > g.highest.LSN {
		g.highest = f
	}
	return g.epoch == f.Epoch
}

func callError(op string, err error) error {
	return fmt.Errorf("participant/remote: %s: %w", op, wire.ParticipantError(err))
}

// invalidResponse wraps a decoding error in txn.ErrUnknown. It returns nil if err is nil.
func invalidResponse(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("participant/remote: %s: %w: %w", op, txn.ErrUnknown, err)
}
