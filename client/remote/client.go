package remote

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// ErrUnreachable is wrapped by the error of a call that was not answered in time.
var ErrUnreachable = retryable.ErrUnreachable

// maxResponseSize bounds one response, in bytes: a page of a list holds at most 1000 transactions
// of 64 branches.
const maxResponseSize = 16 << 20

// Client is a connection to a coordinator in another process. It is safe for concurrent use. Close
// it after use.
type Client struct {
	closeOnce    func() error
	isClosed     atomic.Bool
	dispatcher   *dispatcher
	admin        gavelv1.AdminServiceClient
	locks        gavelv1.LockServiceClient
	contact      *contactTracker
	reporter     *reporter
	keepAlive    *keepAlive
	retryTimeout time.Duration
	pauses       Pauses
	// lockWaits is a semaphore that limits concurrent calls of AwaitDeadlock.
	lockWaits chan struct{}
	// served returns a channel that is closed when a coordinator next begins to serve.
	served func() <-chan struct{}
}

// Dial returns a client of the coordinator at target: HOST, HOST:PORT, grpc://HOST:PORT, or a
// target that gRPC itself resolves. The port defaults to 7440. Dial does not wait for a connection.
// If several coordinators share a log, name all of them, separated by commas and in any order, or
// write dns:///NAME:PORT for a name that has all their addresses. Calls go to the one that owns the
// log. The error wraps transport.ErrPlaintext if other machines could read the connection; use
// [WithTLS] or [WithInsecure] then.
func Dial(target string, opts ...Option) (*Client, error) {
	o := newOptions(opts)
	targets, err := transport.Coordinators(target, o.dialOpts...)
	if err != nil {
		return nil, fmt.Errorf("client/remote: address of the coordinator: %w", err)
	}
	target = strings.Join(targets, ",")
	creds, err := transport.Client(o.tls, transport.Exposed(targets), o.insecure)
	if err != nil {
		return nil, err
	}
	contact := &contactTracker{target: target, creds: creds, failFast: o.failFast}
	service := gavelv1.TransactionService_ServiceDesc.ServiceName
	endpoint, follow := transport.Follow(targets, service)
	dial := slices.Concat(
		[]grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseSize)),
			// With dynamic windows, gRPC follows almost every response with a ping.
			grpc.WithStaticStreamWindowSize(receiveWindow),
			grpc.WithStaticConnWindowSize(receiveWindow)},
		o.dialOpts)
	switch {
	case o.tokenSource != nil:
		dial = append(dial, grpc.WithPerRPCCredentials(o.tokenSource))
	case o.token != "":
		dial = append(dial, grpc.WithPerRPCCredentials(transport.Token(o.token)))
	}
	conn, err := grpc.NewClient(endpoint,
		slices.Concat(transport.DialOptions(creds), contact.dialOptions(), follow, dial)...)
	if err != nil {
		return nil, fmt.Errorf("client/remote: dial %s: %w", target, err)
	}
	monitored := monitoredConn{conn, transport.NewMonitor(conn, creds, targets, service, dial...)}
	c := newClient(monitored, contact, o, monitored.Close)
	c.dispatcher.monitor = monitored.monitor
	c.served = func() <-chan struct{} { return transport.Served(creds) }
	return c, nil
}

// receiveWindow is the flow control window for responses, in bytes.
const receiveWindow = 1 << 20

func newClient(
	conn grpc.ClientConnInterface, contact *contactTracker, o options, closeConn func() error,
) *Client {
	c := &Client{
		dispatcher:   newDispatcher(gavelv1.NewTransactionServiceClient(conn), o.unaryOnly),
		admin:        gavelv1.NewAdminServiceClient(conn),
		locks:        gavelv1.NewLockServiceClient(conn),
		contact:      contact,
		retryTimeout: o.retryTimeout, pauses: o.pauses,
		lockWaits: make(chan struct{}, maxLockWaits),
	}
	c.dispatcher.renewsToken = o.tokenSource != nil
	c.reporter = newReporter(c.dispatcher.service)
	c.keepAlive = newKeepAlive(c.dispatcher.service)
	c.closeOnce = sync.OnceValue(func() error {
		c.isClosed.Store(true)
		c.reporter.close()
		c.keepAlive.close()
		c.dispatcher.close()
		return closeConn()
	})
	return c
}

// Close ends the connection and waits for the Client's goroutines. Running calls fail, but no
// transaction is ended, except as [Client.KeepAlive] describes. Close first sends the pending
// failure report, for up to a second. Close may be called again.
func (c *Client) Close() error {
	if err := c.closeOnce(); err != nil {
		return fmt.Errorf("client/remote: close: %w", err)
	}
	return nil
}

// Begin starts a transaction or, if the request has an ID, enlists more resources in it. A
// *txn.Refusal explains a rejection. A failed call has no lasting effect: a lost response leaves at
// most an empty transaction that expires, with or without a delegate.
func (c *Client) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	retry := c.retry
	if len(r.Attached) > 0 {
		retry = c.callOnce // The call waits for the decision, so the caller sets its limit.
	}
	var begun txn.Begun
	err := retry(ctx, func(ctx context.Context) (err error) {
		begun, err = c.begin(ctx, r)
		return err
	})
	if err != nil {
		return txn.Begun{}, fmt.Errorf("client/remote: begin: %w", err)
	}
	return begun, nil
}

func (c *Client) begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	if err := validateUTF8(r); err != nil {
		return txn.Begun{}, err
	}
	if !r.ID.IsZero() {
		return c.enlist(ctx, r)
	}
	resp, age := c.dispatcher.takePrefetched(r)
	if resp == nil {
		var err error
		if resp, err = c.dispatcher.begin(ctx, beginRequest(r)); err != nil {
			return txn.Begun{}, err
		}
		c.dispatcher.maybePrefetch(r, resp)
	}
	begun := txn.Begun{Timeout: resp.GetTimeout().AsDuration() - age, Ask: resp.GetAsk(),
		Validates: resp.GetValidates()}
	if r.Timeout > 0 {
		begun.Timeout = min(begun.Timeout, r.Timeout)
	}
	var err error
	if begun.ID, err = txn.ParseID(resp.GetTransactionId()); err != nil {
		return txn.Begun{}, &invalidResponse{err}
	}
	if begun.Branches, err = wire.DecodeEnlisted(resp.GetBranches()); err != nil {
		return txn.Begun{}, &invalidResponse{err}
	}
	if begun.Delegate, err = wire.DecodeDelegate(resp.GetDelegate(), begun.Branches); err != nil {
		return txn.Begun{}, &invalidResponse{err}
	}
	if resp.GetExisting() != nil {
		existing, err := wire.DecodeResult(resp.GetExisting())
		if err != nil {
			return txn.Begun{}, &invalidResponse{err}
		}
		begun.Existing = &existing
	}
	return begun, nil
}

func (c *Client) enlist(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	resp, err := c.dispatcher.enlist(ctx, &gavelv1.EnlistBranchRequest{
		TransactionId: r.ID.String(), Resources: slices.Clone(r.Resources), Delegate: r.Delegate,
		Part: r.Part, Preparing: r.Preparing, Attached: encodeBranchNumbers(r.Attached),
	})
	if err != nil {
		return txn.Begun{}, err
	}
	begun := txn.Begun{ID: r.ID, Timeout: resp.GetTimeout().AsDuration(), Ask: resp.GetAsk(),
		Validates: resp.GetValidates()}
	if begun.Branches, err = wire.DecodeEnlisted(resp.GetBranches()); err != nil {
		return txn.Begun{}, &invalidResponse{err}
	}
	if begun.Delegate, err = wire.DecodeDelegate(resp.GetDelegate(), begun.Branches); err != nil {
		return txn.Begun{}, &invalidResponse{err}
	}
	if resp.GetTransaction() != nil {
		result, err := decodeResult(r.ID, resp.GetTransaction(), nil)
		if err != nil {
			return txn.Begun{}, err
		}
		begun.Existing = &result
	}
	return begun, nil
}

// validateUTF8 rejects strings that protobuf cannot encode, with the coordinator's error type.
func validateUTF8(r txn.BeginRequest) error {
	for field, texts := range map[string][]string{"label": {r.Label}, "idempotency_key": {r.Key},
		"part": {r.Part}, "delegate": {r.Delegate}, "resources": r.Resources} {
		if !isValidUTF8(texts) {
			return txn.Refusef(txn.ReasonInvalid, field, "%s must be UTF-8 (got %.64q)", field,
				texts)
		}
	}
	return nil
}

// beginRequest sends a hash in place of the body: the coordinator keeps no more than a hash anyway,
// and the body may be larger than a message. It copies r's slices, because a cancelled call may
// still be sent after it has returned.
func beginRequest(r txn.BeginRequest) *gavelv1.BeginTransactionRequest {
	out := &gavelv1.BeginTransactionRequest{
		Resources: slices.Clone(r.Resources), Label: r.Label, IdempotencyKey: r.Key,
		Delegate: r.Delegate, Client: r.Client,
	}
	if r.Timeout != 0 {
		out.Timeout = durationpb.New(r.Timeout)
	}
	if len(r.Body) > 0 {
		sum := sha256.Sum256(r.Body)
		out.Body = sum[:]
	}
	return out
}

// Outcome returns what is known about a transaction. For an undecided one it returns OutcomeUnknown
// and no error. An error that wraps txn.ErrUnknown means that the coordinator did not answer.
func (c *Client) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callForResult(ctx, c.retry, "outcome of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			resp, err := c.dispatcher.getTransaction(ctx,
				&gavelv1.GetTransactionRequest{TransactionId: id.String()})
			return decodeResult(id, resp.GetTransaction(), err)
		})
}

// Details returns what is known about a transaction, for operators. It is [Client.Outcome] with the
// steps of the transaction, if the coordinator remembers them.
func (c *Client) Details(ctx context.Context, id txn.ID) (txn.Details, error) {
	var d txn.Details
	r, err := callForResult(ctx, c.retry, "details of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			resp, err := c.dispatcher.getTransaction(ctx, &gavelv1.GetTransactionRequest{
				TransactionId: id.String(), Details: true})
			d = wire.DecodeDetails(resp)
			return decodeResult(id, resp.GetTransaction(), err)
		})
	d.Result = r
	return d, err
}

// Rollback ends an undecided transaction without effect. It is refused if the transaction is
// committed. After an error that wraps txn.ErrUnknown the outcome is unknown.
func (c *Client) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	return callForResult(ctx, c.retryMutation, "rollback of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			operator, _ := txn.OperatorOf(ctx)
			resp, err := c.dispatcher.rollback(ctx, &gavelv1.RollbackTransactionRequest{
				TransactionId: id.String(), Reason: wire.Cut(reason, txn.MaxReasonLen),
				Operator: operator.Name,
			})
			return decodeResult(id, resp.GetTransaction(), err)
		})
}

// Forget closes a heuristic transaction whose data an operator has repaired. A *txn.Refusal says
// why that is not possible. When it returns nil, the change is durable. Forget is idempotent.
func (c *Client) Forget(ctx context.Context, r txn.ForgetRequest) (txn.Result, error) {
	return callForResult(ctx, c.retryMutation, "close "+r.ID.String(),
		func(ctx context.Context) (txn.Result, error) {
			resp, err := c.admin.ForgetTransaction(ctx, &gavelv1.ForgetTransactionRequest{
				TransactionId: r.ID.String(), Reason: r.Reason, Operator: r.Principal,
			})
			return decodeResult(r.ID, resp.GetTransaction(), err)
		})
}

// Retry makes the coordinator retry a transaction's pending branches now, skipping the backoff. It
// returns the state before the retry, and changes no decision. [Client.Outcome] shows the result.
func (c *Client) Retry(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callForResult(ctx, c.retryMutation, "retry "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			operator, _ := txn.OperatorOf(ctx)
			resp, err := c.admin.RetryTransaction(ctx, &gavelv1.RetryTransactionRequest{
				TransactionId: id.String(), Operator: operator.Name, Reason: operator.Reason})
			return decodeResult(id, resp.GetTransaction(), err)
		})
}

// Resolve forces the end of branches that recovery leaves to an operator, or with DryRun says what
// it would do. When it returns nil, the resolution is durable. After an error that wraps
// [ErrUnconfirmed], the resolution may have taken effect. Otherwise nothing was done, and a
// *txn.Refusal says why.
func (c *Client) Resolve(ctx context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	end := gavelv1.BranchEnd_BRANCH_END_ROLLED_BACK
	if r.Commit {
		end = gavelv1.BranchEnd_BRANCH_END_COMMITTED
	}
	retry := c.retryMutation
	if r.DryRun {
		retry = c.retry
	}
	var resolution txn.Resolution
	err := retry(ctx, func(ctx context.Context) error {
		resp, err := c.admin.ResolveTransaction(ctx, &gavelv1.ResolveTransactionRequest{
			TransactionId: r.ID.String(), End: end, Branch: uint32(r.Branch), DryRun: r.DryRun,
			Etag: r.ETag, ContradictLog: r.ContradictLog, Reason: r.Reason, Operator: r.Principal,
		})
		if err != nil {
			return err
		}
		if resolution, err = wire.DecodeResolution(resp); err != nil {
			return &invalidResponse{err}
		}
		return nil
	})
	if err != nil {
		return txn.Resolution{}, fmt.Errorf("client/remote: resolve %s: %w", r.ID, err)
	}
	return resolution, nil
}

// callForResult makes a call about one transaction. Errors other than refusals wrap txn.ErrUnknown.
func callForResult(
	ctx context.Context, retry retryFunc, action string,
	call func(context.Context) (txn.Result, error),
) (txn.Result, error) {
	var result txn.Result
	err := retry(ctx, func(ctx context.Context) (err error) {
		result, err = call(ctx)
		return err
	})
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return o.Result, nil
	}
	if err == nil {
		return result, nil
	}
	if _, refused := errors.AsType[*txn.Refusal](err); !refused {
		err = fmt.Errorf("%w: %w", txn.ErrUnknown, err)
	}
	return txn.Result{}, fmt.Errorf("client/remote: %s: %w", action, err)
}

// List returns the transactions that match r, in the order of their ids.
func (c *Client) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	var results []txn.Result
	err := c.retry(ctx, func(ctx context.Context) (err error) {
		results, err = c.listAllPages(ctx, r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: list: %w", err)
	}
	return results, nil
}

// Notices returns the problems that need an operator and belong to no transaction that List
// returns, one sentence each.
func (c *Client) Notices(ctx context.Context) ([]string, error) {
	var notices []string
	err := c.retry(ctx, func(ctx context.Context) error {
		resp, err := c.dispatcher.service.ListTransactions(ctx,
			&gavelv1.ListTransactionsRequest{PageSize: 1})
		notices = resp.GetNotices()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: notices: %w", err)
	}
	return notices, nil
}

// listAllPages fetches pages until it reaches the limit, because the server may return short pages.
func (c *Client) listAllPages(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	var all []txn.Result
	for limit := cmp.Or(r.Limit, txn.DefaultListLimit); ; r.Limit = limit - len(all) {
		page, next, err := c.listPage(ctx, r)
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if next == "" || len(page) == 0 || len(all) >= limit {
			return all, nil
		}
		r.After = page[len(page)-1].ID
	}
}

// listPage fetches one page. next is empty after the last page.
func (c *Client) listPage(
	ctx context.Context, r txn.ListRequest,
) (page []txn.Result, next string, err error) {
	req := &gavelv1.ListTransactionsRequest{PageSize: int32(r.Limit), Finished: r.Finished,
		States: encodeStates(r), Resource: r.Resource, Label: r.Label}
	if r.OlderThan != 0 {
		req.OlderThan = durationpb.New(r.OlderThan)
	}
	if !r.After.IsZero() {
		req.PageToken = r.After.String()
	}
	resp, err := c.dispatcher.service.ListTransactions(ctx, req)
	if err != nil {
		return nil, "", err
	}
	for _, t := range resp.GetTransactions() {
		result, err := wire.DecodeResult(t)
		if err != nil {
			return nil, "", &invalidResponse{err}
		}
		page = append(page, result)
	}
	return page, resp.GetNextPageToken(), nil
}

func encodeStates(r txn.ListRequest) []gavelv1.TransactionState {
	all := make([]gavelv1.TransactionState, len(r.States))
	for i, s := range r.States {
		all[i] = wire.EncodeState(s)
	}
	return all
}

// invalidResponse is not retried, because the retry would get the same response.
type invalidResponse struct{ err error }

func (e *invalidResponse) Error() string { return "the answer is not valid: " + e.err.Error() }
func (e *invalidResponse) Unwrap() error { return e.err }

// decodeResult decodes t, and rejects a response about a different transaction than id.
func decodeResult(id txn.ID, t *gavelv1.Transaction, err error) (txn.Result, error) {
	if err != nil {
		return txn.Result{}, err
	}
	result, err := wire.DecodeResult(t)
	if err != nil {
		return txn.Result{}, &invalidResponse{err}
	}
	if result.ID != id {
		return txn.Result{},
			&invalidResponse{fmt.Errorf("the answer is about transaction %s", result.ID)}
	}
	return result, nil
}

// retry retries a call until it gets a response, retryTimeout expires or ctx ends. An error other
// than *txn.Refusal or *wire.OutcomeError means that no usable response arrived.
func (c *Client) retry(ctx context.Context, call func(context.Context) error) error {
	return c.retryFor(ctx, c.retryTimeout, call)
}

func (c *Client) callOnce(ctx context.Context, call func(context.Context) error) error {
	if err := call(ctx); err != nil {
		return c.markIfClosed(wire.TransactionError(err))
	}
	return nil
}

// markIfClosed lets the owner of attached branches stop its retries after Close.
func (c *Client) markIfClosed(err error) error {
	if c.isClosed.Load() {
		return fmt.Errorf("%w: %w", retryable.ErrClosed, err)
	}
	return err
}

func (c *Client) retryFor(
	ctx context.Context, timeout time.Duration, call func(context.Context) error,
) error {
	bounded, cancel := context.WithTimeoutCause(ctx, timeout, ErrUnreachable)
	defer cancel()
	backoff := c.newBackoff()
	for {
		rpcErr := call(bounded)
		if rpcErr == nil {
			return nil
		}
		if err := c.permanentError(rpcErr); err != nil {
			return err
		}
		if cause := backoff.wait(bounded); cause != nil {
			return c.giveUpError(cause, rpcErr)
		}
	}
}

// giveUpError combines the reason to stop retrying with the last attempt's error. If the
// coordinator sent a transient refusal or an outcome, it returns that more useful error instead.
func (c *Client) giveUpError(cause, lastErr error) error {
	if e := c.contact.connectError(lastErr); e != nil {
		if errors.Is(cause, ErrUnreachable) {
			return e
		}
		return fmt.Errorf("%w: %w", cause, e)
	}
	err := wire.TransactionError(lastErr)
	if r, ok := errors.AsType[*txn.Refusal](err); ok {
		return r
	}
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return o
	}
	if errors.Is(cause, ErrUnreachable) {
		return fmt.Errorf("%w: %w", cause, lastErr)
	}
	return fmt.Errorf("%w: %w: %w", ErrUnreachable, cause, lastErr)
}

// errorClass determines whether a call is retried.
type errorClass uint8

const (
	// classRetry: the effect is unknown, or the refusal is transient.
	classRetry errorClass = iota
	// classFinal: the coordinator has answered.
	classFinal
	// classUnrecoverable: the effect is unknown, and a retry cannot help.
	classUnrecoverable
)

func classifyError(rpcErr error) errorClass {
	if _, ok := errors.AsType[*invalidResponse](rpcErr); ok || wire.Hopeless(rpcErr) {
		return classUnrecoverable
	}
	err := wire.TransactionError(rpcErr)
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return classifyOutcome(o.Result.Outcome)
	}
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok {
		return classRetry
	}
	switch r.Reason {
	case txn.ReasonKeyBusy, txn.ReasonShutdown, txn.ReasonStandby,
		txn.ReasonLogUnreachable, txn.ReasonFailed, txn.ReasonFenced, txn.ReasonIssuer:
		// These clear when the key's transaction ends, or when a new epoch takes over.
		return classRetry
	default:
		return classFinal
	}
}

func classifyOutcome(o txn.Outcome) errorClass {
	if o == txn.OutcomeUnknown {
		return classRetry
	}
	return classFinal
}
