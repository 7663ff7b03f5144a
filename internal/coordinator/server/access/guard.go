package access

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Guard authorizes each call before its handler runs. It is safe for concurrent use.
type Guard struct {
	policy atomic.Pointer[Policy]
	limits rateLimiters
}

// New returns a guard for p. The error comes from [Policy.Validate].
func New(p Policy) (*Guard, error) {
	g := &Guard{}
	return g, g.Replace(p)
}

// Replace sets the policy for later calls and resets the rate limits. If p is invalid, Replace
// returns an error and keeps the current policy.
func (g *Guard) Replace(p Policy) error {
	if err := p.Validate(); err != nil {
		return err
	}
	g.policy.Store(&p)
	g.limits.reset()
	return nil
}

// Separates reports whether the policy has any rules, and therefore distinguishes clients.
func (g *Guard) Separates() bool {
	p := g.policy.Load()
	return len(p.Rules)+len(p.Groups) > 0
}

// Unary is the gRPC interceptor for unary calls.
func (g *Guard) Unary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	ctx, err := g.Admit(ctx, info.FullMethod, request)
	if err != nil {
		return nil, wire.Status(err)
	}
	return next(ctx, request)
}

// Stream is the gRPC interceptor for streams. A stream is cancelled when its token expires, and the
// client may reopen it with a new token. A Session is not checked here: each of its calls must go
// through [Guard.Unary].
func (g *Guard) Stream(
	srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	if info.FullMethod == gavelv1.TransactionService_Session_FullMethodName {
		return next(srv, stream)
	}
	ctx, err := g.Admit(stream.Context(), info.FullMethod, nil)
	if err != nil {
		return wire.Status(err)
	}
	if proof, err := g.authenticateCaller(ctx); err == nil && !proof.Until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, proof.Until)
		defer cancel()
	}
	return next(srv, authorizedStream{stream, ctx})
}

// authorizedStream is a stream whose context carries the principal.
type authorizedStream struct {
	grpc.ServerStream

	ctx context.Context
}

// Context implements grpc.ServerStream.
func (a authorizedStream) Context() context.Context { return a.ctx }

// Admit authorizes a call. It returns a context that carries the principal, or a *txn.Refusal.
// method is the full gRPC method name. Services outside gavel, such as health and reflection, are
// open to all clients. Admit removes the resources that the client may not use from a failure
// report, so the other entries still count.
func (g *Guard) Admit(ctx context.Context, method string, request any) (context.Context, error) {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	if !strings.HasPrefix(service, "gavel.") {
		return ctx, nil
	}
	if !g.Separates() {
		return ctx, g.authorizeWithoutPolicy(ctx, service, name)
	}
	principal, r, err := g.resolveCaller(ctx)
	if err != nil {
		return nil, err
	}
	if !r.allowsMethod(service, name) {
		return nil, deniedError("%q may not call %s: its role is %s", principal, name, r.Role)
	}
	if err := r.checkRequest(principal, request); err != nil {
		return nil, err
	}
	if report, ok := request.(*gavelv1.ReportFailuresRequest); ok {
		report.Failures = slices.DeleteFunc(report.Failures, func(f *gavelv1.Failure) bool {
			return !matchesAny(r.Resources, f.GetResource())
		})
	}
	if r.Rate > 0 && isRateLimited(name) && !g.limits.limiterFor(principal, r.Rate).Allow() {
		return nil, txn.Refusef(txn.ReasonOverloaded, "", "%q has made more than %v calls a second",
			principal, r.Rate)
	}
	return r.withCaller(ctx, principal), nil
}

// Look authorizes a browser request, and returns its context or a *txn.Refusal. Pages show all
// transactions and resources, so they require the viewer or operator role. Set acts for a request
// that changes state, which requires the operator role.
func (g *Guard) Look(ctx context.Context, acts bool) (context.Context, error) {
	if !g.Separates() {
		if acts {
			return ctx, g.authorizeWithoutPolicy(ctx, server.AdminService, "this")
		}
		return ctx, nil
	}
	principal, r, err := g.resolveCaller(ctx)
	switch {
	case err != nil:
		return nil, err
	case r.Role != Operator && (acts || r.Role != Viewer):
		return nil, deniedError("%q may not see or do this: its role is %s", principal, r.Role)
	}
	return r.withCaller(ctx, principal), nil
}

// resolveCaller authenticates the caller and returns its principal and rule.
func (g *Guard) resolveCaller(ctx context.Context) (string, *Rule, error) {
	proof, err := g.authenticateCaller(ctx)
	if err != nil {
		return "", nil, err
	}
	principal := proof.Name
	p := g.policy.Load()
	r := p.findRule(principal, proof.Groups...)
	switch {
	case r != nil:
		return principal, r, nil
	case principal == Local:
		return "", nil, noCredentialsError()
	case len(p.Groups) > 0 && p.isIssuerName(principal):
		// List the groups, because a misconfigured groups claim is visible nowhere else.
		return "", nil, deniedError(
			"no rule allows %q anything; the groups in its token are: %.500s",
			principal, cmp.Or(strings.Join(proof.Groups, ", "), "none"))
	}
	return "", nil, deniedError("no rule allows %q anything", principal)
}

func (r *Rule) withCaller(ctx context.Context, principal string) context.Context {
	return coordinator.WithCaller(ctx, coordinator.Caller{Name: principal, Quota: r.Transactions,
		May: r.allowsAction, MayUse: r.allowsResource})
}

func (r *Rule) allowsResource(name string) bool {
	return matchesAny(r.Resources, name) || matchesAny(r.Execute, name)
}

func deniedError(format string, args ...any) error {
	return txn.Refusef(txn.ReasonDenied, "", format, args...)
}

// isReadOnly reports whether a method changes nothing. All services follow this naming convention.
func isReadOnly(name string) bool {
	return strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "List") ||
		strings.HasPrefix(name, "Watch")
}

// authorizeWithoutPolicy authorizes a call if the policy has no rules.
func (g *Guard) authorizeWithoutPolicy(ctx context.Context, service, name string) error {
	if service != server.AdminService || isReadOnly(name) {
		return nil
	}
	if p, ok := peer.FromContext(ctx); !ok || isLocalAddr(p.Addr) {
		return nil
	}
	return deniedError(
		"only processes on the coordinator's own machine may call %s, as long as no "+
			"--access names the operators", name)
}

func (r *Rule) allowsMethod(service, name string) bool {
	// KeepAlive affects only its caller, and older rules cannot list it.
	if len(r.Methods) > 0 && !matchesAny(r.Methods, name) && name != "KeepAlive" {
		return false
	}
	switch r.Role {
	case Client:
		return service == server.Service && name != "WatchTransactions" ||
			service == server.LockService
	case Viewer:
		return isReadOnly(name)
	case Operator:
		return service == server.AdminService || isReadOnly(name) ||
			name == "RollbackTransaction"
	}
	return false
}

// checkRequest returns an error for the first resource, lock or label that the rule does not allow.
func (r *Rule) checkRequest(principal string, request any) error {
	var names []string
	allowed, verb := r.Resources, "use"
	switch q := request.(type) {
	case *gavelv1.BeginTransactionRequest:
		names = q.GetResources()
	case *gavelv1.EnlistBranchRequest:
		names = q.GetResources()
	case *gavelv1.StartReadRequest:
		names, verb = q.GetResources(), "read"
	case *gavelv1.OpenSnapshotsRequest:
		names, verb = q.GetResources(), "read"
	case *gavelv1.ValidateBranchRequest:
		names = []string{q.GetResource()}
	case *gavelv1.CheckReadRequest:
		for _, s := range q.GetSnapshots() {
			names = append(names, s.GetResource())
		}
		verb = "read"
	case *gavelv1.ExecuteTransactionRequest:
		for _, s := range q.GetStatements() {
			names = append(names, s.GetResource())
		}
		allowed, verb = r.Execute, "run SQL at"
	}
	for _, n := range names {
		if !matchesAny(allowed, n) {
			return txn.Refusef(txn.ReasonDenied, "",
				"%q may not %s resource %q; its rule allows %.500s", principal, verb, n,
				cmp.Or(strings.Join(allowed, ", "), "no resource")).At(n)
		}
	}
	if l, ok := request.(*gavelv1.AcquireLockRequest); ok {
		if len(r.Locks) > 0 && !matchesAny(r.Locks, l.GetName()) {
			return deniedError("%q may not take the lock %q", principal, l.GetName())
		}
		return nil // Rule.Labels does not apply to the label of a lock.
	}
	labelled, ok := request.(interface{ GetLabel() string })
	if ok && len(r.Labels) > 0 && !matchesAny(r.Labels, labelled.GetLabel()) {
		return deniedError("%q may not use the label %q", principal, labelled.GetLabel())
	}
	return nil
}

// allowsAction reports whether the rule permits an action on the transactions of another principal.
func (r *Rule) allowsAction(principal string, action coordinator.Act) bool {
	switch action {
	case coordinator.ActRead:
		return r.Role != Client || matchesAny(r.Joins, principal)
	case coordinator.ActJoin:
		return matchesAny(r.Joins, principal)
	case coordinator.ActRollBack:
		return r.Role == Operator
	}
	return false
}

// isRateLimited reports whether a method counts towards the rate limit. Methods that finish
// transactions are exempt, because rejecting them would keep database locks held.
func isRateLimited(name string) bool {
	return name == "BeginTransaction" || name == "ExecuteTransaction" || name == "StartRead" ||
		name == "OpenSnapshots" || name == "AcquireLock" || isReadOnly(name)
}
