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
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// ErrUnreachable is wrapped by the error of a call that was not answered in time.
var ErrUnreachable = errors.New("client/remote: the coordinator does not answer")

// maxAnswer bounds one answer, in bytes: a page of a list holds at most 1000 transactions of 64
// branches.
const maxAnswer = 16 << 20

// Option configures [Dial].
type Option func(*options)

type options struct {
	tls      transport.TLS
	token    string
	source   *tokens
	insecure bool
	single   bool
	quick    bool
	patience time.Duration
	pauses   Pauses
	dial     []grpc.DialOption
}

// Pauses are the pauses between two attempts of a call. They double from First to Most, each
// multiplied by a random factor between 0.5 and 1.5.
type Pauses struct{ First, Most time.Duration }

// WithTLS secures the connection with these files. Defaults to plaintext, on loopback only.
func WithTLS(files transport.TLS) Option { return func(o *options) { o.tls = files } }

// WithToken proves to the coordinator who calls, where its access file has the token or its issuer.
// [WithTokenSource] is for one that is renewed. Defaults to the name in the certificate of
// [WithTLS].
func WithToken(token string) Option { return func(o *options) { o.token = token } }

// WithInsecure allows plaintext connections to other machines.
func WithInsecure() Option { return func(o *options) { o.insecure = true } }

// WithPatience limits how long a call other than Commit is repeated without an answer; its context
// limits it too. Defaults to 20 s: a coordinator that is stopped in order refuses new transactions
// for up to 10 s (its flag --drain), and the next one needs a moment to start.
func WithPatience(d time.Duration) Option { return func(o *options) { o.patience = d } }

// WithQuickRefusal ends calls at once if the coordinator has never been reached. Use it in programs
// whose user waits and may have mistyped the address. Defaults to repeating calls for as long as
// [WithPatience] says, with a warning to slog.Default, because services start in any order.
func WithQuickRefusal() Option { return func(o *options) { o.quick = true } }

// WithPauses sets the pauses between attempts. Defaults to 20 ms and 2 s.
func WithPauses(p Pauses) Option { return func(o *options) { o.pauses = p } }

// WithSingleCalls sends each call separately, at several times the cost: for a proxy that does not
// pass streams, or for interceptors that must see every call. Defaults to sharing a Session if the
// coordinator supports that.
func WithSingleCalls() Option { return func(o *options) { o.single = true } }

// WithDialOptions adds options of gRPC, for example interceptors or a stats handler. They see the
// Session as one call: see [WithSingleCalls].
func WithDialOptions(opts ...grpc.DialOption) Option {
	return func(o *options) { o.dial = append(o.dial, opts...) }
}

// Client is a connection to a coordinator in another process. It is safe for concurrent use. Close
// it after use.
type Client struct {
	closeOnce func() error
	calls     *calls
	admin     gavelv1.AdminServiceClient
	locks     gavelv1.LockServiceClient
	first     *contact
	patience  time.Duration
	pauses    Pauses
	// lockWaits has a token for each call of AwaitDeadlock.
	lockWaits chan struct{}
}

// Dial returns a client of the coordinator at target: HOST, HOST:PORT, grpc://HOST:PORT, or a
// target that gRPC itself resolves. The port defaults to 7440. Dial does not wait for a connection.
// If several coordinators share a log, name all of them, separated by commas and in any order, or
// write dns:///NAME:PORT for a name that has all their addresses. Calls go to the one that owns the
// log. The error wraps transport.ErrPlaintext if other machines could read the connection; use
// [WithTLS] or [WithInsecure] then.
func Dial(target string, opts ...Option) (*Client, error) {
	o := options{
		patience: 20 * time.Second,
		pauses:   Pauses{First: 20 * time.Millisecond, Most: 2 * time.Second},
	}
	for _, opt := range opts {
		opt(&o)
	}
	targets, err := transport.Coordinators(target, o.dial...)
	if err != nil {
		return nil, fmt.Errorf("client/remote: address of the coordinator: %w", err)
	}
	target = strings.Join(targets, ",")
	creds, err := transport.Client(o.tls, transport.Exposed(targets), o.insecure)
	if err != nil {
		return nil, err
	}
	first := &contact{target: target, creds: creds, quick: o.quick}
	endpoint, follow := transport.Follow(targets,
		gavelv1.TransactionService_ServiceDesc.ServiceName)
	dial := slices.Concat(transport.DialOptions(creds), first.options(), follow,
		[]grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswer))}, o.dial)
	switch {
	case o.source != nil:
		dial = append(dial, grpc.WithPerRPCCredentials(o.source))
	case o.token != "":
		dial = append(dial, grpc.WithPerRPCCredentials(transport.Token(o.token)))
	}
	conn, err := grpc.NewClient(endpoint, dial...)
	if err != nil {
		return nil, fmt.Errorf("client/remote: dial %s: %w", target, err)
	}
	c := &Client{
		calls:    newCalls(gavelv1.NewTransactionServiceClient(conn), o.single),
		admin:    gavelv1.NewAdminServiceClient(conn),
		locks:    gavelv1.NewLockServiceClient(conn),
		first:    first,
		patience: o.patience, pauses: o.pauses, lockWaits: make(chan struct{}, maxLockWaits),
	}
	c.calls.renews = o.source != nil
	c.closeOnce = sync.OnceValue(func() error {
		c.calls.close()
		return conn.Close()
	})
	return c, nil
}

// Close ends the connection and waits for the Client's goroutines. Running calls fail, but no
// transaction is ended. Close may be called again.
func (c *Client) Close() error {
	if err := c.closeOnce(); err != nil {
		return fmt.Errorf("client/remote: close: %w", err)
	}
	return nil
}

// Begin starts a transaction or, if the request has an ID, enlists more resources in it. A
// *txn.Refusal says why not. After any error nothing lasting has happened: a lost answer leaves at
// most an empty transaction that expires, with or without a delegate.
func (c *Client) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	var begun txn.Begun
	err := c.ask(ctx, func(ctx context.Context) (err error) {
		begun, err = c.begin(ctx, r)
		return err
	})
	if err != nil {
		return txn.Begun{}, fmt.Errorf("client/remote: begin: %w", err)
	}
	return begun, nil
}

func (c *Client) begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	if err := refuseTexts(r); err != nil {
		return txn.Begun{}, err
	}
	if !r.ID.IsZero() {
		return c.enlist(ctx, r)
	}
	a, age := c.calls.spare(r)
	if a == nil {
		var err error
		if a, err = c.calls.begin(ctx, beginRequest(r)); err != nil {
			return txn.Begun{}, err
		}
		c.calls.foresee(r, a)
	}
	begun := txn.Begun{Timeout: a.GetTimeout().AsDuration() - age, Ask: a.GetAsk()}
	if r.Timeout > 0 {
		begun.Timeout = min(begun.Timeout, r.Timeout)
	}
	var err error
	if begun.ID, err = txn.ParseID(a.GetTransactionId()); err != nil {
		return txn.Begun{}, &nonsense{err}
	}
	if begun.Branches, err = wire.DecodeEnlisted(a.GetBranches()); err != nil {
		return txn.Begun{}, &nonsense{err}
	}
	if begun.Delegate, err = wire.DecodeDelegate(a.GetDelegate(), begun.Branches); err != nil {
		return txn.Begun{}, &nonsense{err}
	}
	if a.GetExisting() != nil {
		existing, err := wire.DecodeResult(a.GetExisting())
		if err != nil {
			return txn.Begun{}, &nonsense{err}
		}
		begun.Existing = &existing
	}
	return begun, nil
}

func (c *Client) enlist(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	a, err := c.calls.enlist(ctx, &gavelv1.EnlistBranchRequest{
		TransactionId: r.ID.String(), Resources: slices.Clone(r.Resources), Delegate: r.Delegate,
		Part: r.Part, Preparing: r.Preparing,
	})
	if err != nil {
		return txn.Begun{}, err
	}
	begun := txn.Begun{ID: r.ID, Timeout: a.GetTimeout().AsDuration(), Ask: a.GetAsk()}
	if begun.Branches, err = wire.DecodeEnlisted(a.GetBranches()); err != nil {
		return txn.Begun{}, &nonsense{err}
	}
	if begun.Delegate, err = wire.DecodeDelegate(a.GetDelegate(), begun.Branches); err != nil {
		return txn.Begun{}, &nonsense{err}
	}
	return begun, nil
}

// refuseTexts refuses what no message can carry, as the coordinator would if it could be asked.
func refuseTexts(r txn.BeginRequest) error {
	for field, texts := range map[string][]string{"label": {r.Label}, "idempotency_key": {r.Key},
		"part": {r.Part}, "delegate": {r.Delegate}, "resources": r.Resources} {
		if !allValid(texts) {
			return txn.Refusef(txn.ReasonInvalid, field, "%s must be UTF-8 (got %.64q)", field,
				texts)
		}
	}
	return nil
}

// beginRequest sends a hash in place of the body: the coordinator keeps no more than a hash
// anyway, and the body may be larger than a message. Nothing of r is kept: a call whose context
// ends may still be on its way out when its caller has it back.
func beginRequest(r txn.BeginRequest) *gavelv1.BeginTransactionRequest {
	out := &gavelv1.BeginTransactionRequest{
		Resources: slices.Clone(r.Resources), Label: r.Label, IdempotencyKey: r.Key,
		Delegate: r.Delegate,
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
	return resultOf(ctx, c.ask, "outcome of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			a, err := c.calls.get(ctx,
				&gavelv1.GetTransactionRequest{TransactionId: id.String()})
			return decode(id, a.GetTransaction(), err)
		})
}

// Details returns what is known about a transaction, for operators. It is [Client.Outcome] with the
// steps of the transaction, if the coordinator remembers them.
func (c *Client) Details(ctx context.Context, id txn.ID) (txn.Details, error) {
	var d txn.Details
	r, err := resultOf(ctx, c.ask, "details of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			a, err := c.calls.get(ctx, &gavelv1.GetTransactionRequest{
				TransactionId: id.String(), Details: true})
			d.Begun, d.Steps = wire.DecodeTimeline(a.GetTimeline())
			d.TraceID, d.Waiting = a.GetTimeline().GetTraceId(), nil
			for _, w := range a.GetDiagnosis().GetWaiting() {
				d.Waiting = append(d.Waiting, wire.DecodeWaiting(w))
			}
			return decode(id, a.GetTransaction(), err)
		})
	d.Result = r
	return d, err
}

// Rollback ends an undecided transaction without effect. It is refused if the transaction is
// committed. After an error that wraps txn.ErrUnknown the outcome is open.
func (c *Client) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	return resultOf(ctx, c.change, "rollback of "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			by, _ := txn.OperatorOf(ctx)
			a, err := c.calls.rollback(ctx, &gavelv1.RollbackTransactionRequest{
				TransactionId: id.String(), Reason: wire.Cut(reason, txn.MaxReasonLen),
				Operator: by.Name,
			})
			return decode(id, a.GetTransaction(), err)
		})
}

// Forget closes a heuristic transaction whose data an operator has repaired. A *txn.Refusal says
// why that is not possible. When it returns nil, the closing is durable. Repeating it changes
// nothing.
func (c *Client) Forget(ctx context.Context, r txn.ForgetRequest) (txn.Result, error) {
	return resultOf(ctx, c.change, "close "+r.ID.String(),
		func(ctx context.Context) (txn.Result, error) {
			a, err := c.admin.ForgetTransaction(ctx, &gavelv1.ForgetTransactionRequest{
				TransactionId: r.ID.String(), Reason: r.Reason, Operator: r.Principal,
			})
			return decode(r.ID, a.GetTransaction(), tooOld(err, "close transactions"))
		})
}

// Retry lets the coordinator try the pending branches of a transaction again now, without its
// back-off, and returns what was known before. It changes no decision; [Client.Outcome] shows how
// the attempts ended.
func (c *Client) Retry(ctx context.Context, id txn.ID) (txn.Result, error) {
	return resultOf(ctx, c.change, "retry "+id.String(),
		func(ctx context.Context) (txn.Result, error) {
			by, _ := txn.OperatorOf(ctx)
			a, err := c.admin.RetryTransaction(ctx, &gavelv1.RetryTransactionRequest{
				TransactionId: id.String(), Operator: by.Name, Reason: by.Reason})
			return decode(id, a.GetTransaction(), tooOld(err, "try a transaction again"))
		})
}

// Resolve forces the end of branches that recovery leaves to an operator, or with DryRun says what
// it would do. When it returns nil, the order is durable. After an error that wraps
// [ErrUnconfirmed] it may be. Otherwise nothing was done, and a *txn.Refusal says why.
func (c *Client) Resolve(ctx context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	end := gavelv1.BranchEnd_BRANCH_END_ROLLED_BACK
	if r.Commit {
		end = gavelv1.BranchEnd_BRANCH_END_COMMITTED
	}
	ask := c.change
	if r.DryRun {
		ask = c.ask
	}
	var done txn.Resolution
	err := ask(ctx, func(ctx context.Context) error {
		a, err := c.admin.ResolveTransaction(ctx, &gavelv1.ResolveTransactionRequest{
			TransactionId: r.ID.String(), End: end, Branch: uint32(r.Branch), DryRun: r.DryRun,
			Etag: r.ETag, ContradictLog: r.ContradictLog, Reason: r.Reason, Operator: r.Principal,
		})
		if err != nil {
			return tooOld(err, "resolve transactions")
		}
		if done, err = wire.DecodeResolution(a); err != nil {
			return &nonsense{err}
		}
		return nil
	})
	if err != nil {
		return txn.Resolution{}, fmt.Errorf("client/remote: resolve %s: %w", r.ID, err)
	}
	return done, nil
}

// tooOld explains to an operator that the coordinator does not know a call yet.
func tooOld(err error, act string) error {
	if status.Code(err) != codes.Unimplemented {
		return err
	}
	return status.Convert(wire.Status(txn.Refusef(txn.ReasonNotClosable, "", "this coordinator is "+
		"too old to %s; update it", act))).Err()
}

// resultOf makes a call about one transaction, where silence leaves its outcome open.
func resultOf(
	ctx context.Context, ask asker, what string, call func(context.Context) (txn.Result, error),
) (txn.Result, error) {
	var result txn.Result
	err := ask(ctx, func(ctx context.Context) (err error) {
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
	return txn.Result{}, fmt.Errorf("client/remote: %s: %w", what, err)
}

// List returns the transactions that match r, in the order of their ids.
func (c *Client) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	var results []txn.Result
	err := c.ask(ctx, func(ctx context.Context) (err error) {
		results, err = c.list(ctx, r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: list: %w", err)
	}
	return results, nil
}

// Notices returns what needs an operator and belongs to no transaction that List returns, one
// sentence each. It is empty for a coordinator that is too old to have notices.
func (c *Client) Notices(ctx context.Context) ([]string, error) {
	var notices []string
	err := c.ask(ctx, func(ctx context.Context) error {
		a, err := c.calls.service.ListTransactions(ctx,
			&gavelv1.ListTransactionsRequest{PageSize: 1})
		notices = a.GetNotices()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: notices: %w", err)
	}
	return notices, nil
}

// list asks for pages until it has as many transactions as are wanted: a page may end before that.
func (c *Client) list(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	var all []txn.Result
	for limit := cmp.Or(r.Limit, txn.DefaultListLimit); ; r.Limit = limit - len(all) {
		page, next, err := c.page(ctx, r)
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

// page asks for one page, and whether there may be another.
func (c *Client) page(
	ctx context.Context, r txn.ListRequest,
) (page []txn.Result, next string, err error) {
	req := &gavelv1.ListTransactionsRequest{PageSize: int32(r.Limit), Finished: r.Finished,
		States: states(r), Resource: r.Resource, Label: r.Label}
	if r.OlderThan != 0 {
		req.OlderThan = durationpb.New(r.OlderThan)
	}
	if !r.After.IsZero() {
		req.PageToken = r.After.String()
	}
	a, err := c.calls.service.ListTransactions(ctx, req)
	if err != nil {
		return nil, "", err
	}
	for _, t := range a.GetTransactions() {
		result, err := wire.DecodeResult(t)
		if err != nil {
			return nil, "", &nonsense{err}
		}
		page = append(page, result)
	}
	return page, a.GetNextPageToken(), nil
}

func states(r txn.ListRequest) []gavelv1.TransactionState {
	all := make([]gavelv1.TransactionState, len(r.States))
	for i, s := range r.States {
		all[i] = wire.EncodeState(s)
	}
	return all
}

// nonsense is an answer that cannot be one. Asking again would give it again.
type nonsense struct{ err error }

func (n *nonsense) Error() string { return "the answer is not valid: " + n.err.Error() }
func (n *nonsense) Unwrap() error { return n.err }

// decode believes only an answer about the transaction that was asked for.
func decode(id txn.ID, t *gavelv1.Transaction, err error) (txn.Result, error) {
	if err != nil {
		return txn.Result{}, err
	}
	result, err := wire.DecodeResult(t)
	if err != nil {
		return txn.Result{}, &nonsense{err}
	}
	if result.ID != id {
		return txn.Result{}, &nonsense{fmt.Errorf("the answer is about transaction %s", result.ID)}
	}
	return result, nil
}

// ask repeats a call until it is answered, or patience or the context ends. Its errors are
// *txn.Refusal, *wire.OutcomeError, or that nobody answered in a way that could be used.
func (c *Client) ask(ctx context.Context, call func(context.Context) error) error {
	return c.askFor(ctx, c.patience, call)
}

// askFor is ask with another patience.
func (c *Client) askFor(
	ctx context.Context, patience time.Duration, call func(context.Context) error,
) error {
	bounded, cancel := context.WithTimeoutCause(ctx, patience, ErrUnreachable)
	defer cancel()
	pauses := c.newPauses()
	for {
		raw := call(bounded)
		if raw == nil {
			return nil
		}
		if err := c.lasting(raw); err != nil {
			return err
		}
		if why := pauses.wait(bounded); why != nil {
			return c.silence(why, raw)
		}
	}
}

// silence joins why the asking ended with what the last attempt met. Where the coordinator did
// answer, "not now" or "not yet", that answer is what the caller can act upon.
func (c *Client) silence(why, last error) error {
	if e := c.first.missing(last); e != nil {
		if errors.Is(why, ErrUnreachable) {
			return e
		}
		return fmt.Errorf("%w: %w", why, e)
	}
	err := wire.TransactionError(last)
	if r, ok := errors.AsType[*txn.Refusal](err); ok {
		return r
	}
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return o
	}
	if errors.Is(why, ErrUnreachable) {
		return fmt.Errorf("%w: %w", why, last)
	}
	return fmt.Errorf("%w: %w: %w", ErrUnreachable, why, last)
}

// verdict is what an error says about asking again.
type verdict uint8

const (
	// again: nothing is known, or it will be otherwise in a moment.
	again verdict = iota
	// final: the coordinator has answered.
	final
	// hopeless: nothing is known, and asking again cannot help.
	hopeless
)

func judge(raw error) verdict {
	if _, ok := errors.AsType[*nonsense](raw); ok || wire.Hopeless(raw) {
		return hopeless
	}
	err := wire.TransactionError(raw)
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return outcomeVerdict(o.Result.Outcome)
	}
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok {
		return again
	}
	switch r.Reason {
	case txn.ReasonKeyBusy, txn.ReasonShutdown, txn.ReasonStandby,
		txn.ReasonLogUnreachable, txn.ReasonFailed, txn.ReasonFenced, txn.ReasonIssuer:
		// The holder of the key ends, and another epoch takes over at the same address.
		return again
	default:
		return final
	}
}

func outcomeVerdict(o txn.Outcome) verdict {
	if o == txn.OutcomeUnknown {
		return again
	}
	return final
}
