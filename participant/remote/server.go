package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Service is the name of the service in gRPC, also for the health service.
const Service = "gavel.v1.ParticipantService"

// Greeter is the same as [participant.Greeter]. A resource that also keeps fences durably itself,
// and refuses older fences in every method, needs no FenceFile.
type Greeter interface {
	Hello(ctx context.Context, f txn.Fence) error
}

// Forgetter is implemented by resources that store the outcomes of finished branches. Forget allows
// the resource to remove the given outcomes. It must not affect a branch that is still prepared.
type Forgetter interface {
	Forget(ctx context.Context, f txn.Fence, b []participant.Branch) error
}

// Config describes a Server.
type Config struct {
	// Name is the name of the resource. Calls for another name are rejected, because the caller has
	// the wrong address. Defaults to no name and no check.
	Name string
	// Resource is the resource to serve. The caller owns it: Server.Close does not close it.
	Resource participant.Resource
	// SQL runs the statements of clients. It must be the same session.Keeper as Resource. Defaults
	// to nil, which disables SqlService.
	SQL session.Runner
	// FenceFile is the path of the file that stores the fences. Its directory must exist, and be as
	// durable as the resource. It may be empty only for a Resource that is a Greeter and keeps
	// fences itself, which a session.Keeper does not.
	FenceFile string
	// ReleaseAfter is how long a log may be idle before its sessions are closed. It applies only if
	// Resource is a participant.Releaser. Defaults to 10 s.
	ReleaseAfter time.Duration
	// Now is the clock. Defaults to time.Now.
	Now func() time.Time
	// Report is called for errors that belong to no call. It must not block. Defaults to discarding
	// the errors.
	Report func(error)
}

// Server implements ParticipantService. It is safe for concurrent use and must be closed.
type Server struct {
	gavelv1.UnimplementedParticipantServiceServer

	name     string
	resource participant.Resource
	fences   *fenceStore // nil if the resource stores fences itself
	callers  callers
	idle     idleLogs
	sql      session.Runner
	report   func(error)
	// sessions tracks the statement goroutines of SqlService.
	sessions sync.WaitGroup
}

// NewServer creates a server for cfg.Resource and loads the stored fences.
func NewServer(cfg Config) (*Server, error) {
	if cfg.Resource == nil {
		return nil, errors.New("participant/remote: Register needs a resource")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Report == nil {
		cfg.Report = func(error) {}
	}
	s := &Server{name: cfg.Name, resource: cfg.Resource, sql: cfg.SQL, report: cfg.Report,
		callers: callers{now: cfg.Now, last: map[txn.LogID]caller{}}}
	s.idle.resource, _ = cfg.Resource.(participant.Releaser)
	s.idle.after = cmp.Or(cfg.ReleaseAfter, defaultReleaseAfter)
	s.idle.timers = map[txn.LogID]*time.Timer{}
	_, greets := cfg.Resource.(Greeter)
	if _, keeper := cfg.Resource.(*session.Keeper); cfg.FenceFile == "" && (!greets || keeper) {
		return nil, errors.New("participant/remote: FenceFile must be set for a resource that " +
			"does not store fences itself")
	}
	if cfg.FenceFile != "" {
		fences, err := openFenceStore(cfg.FenceFile, cfg.Now, cfg.Report)
		if err != nil {
			return nil, err
		}
		s.fences = fences
	}
	return s, nil
}

// Register adds the services to a gRPC server.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	gavelv1.RegisterParticipantServiceServer(r, s)
	if s.sql != nil {
		recovery := transport.Recovery(func(p transport.Panic) {
			s.report(fmt.Errorf("a statement caused a panic: %v\n%s", p.Value, p.Stack))
		})
		gavelv1.RegisterSqlServiceServer(r,
			&sqlServer{server: s, runner: s.sql, recovery: recovery})
	}
}

// Close makes the stored fences durable. The gRPC server must be stopped first.
func (s *Server) Close() error {
	s.sessions.Wait()
	s.idle.close()
	if s.fences == nil {
		return nil
	}
	return s.fences.close()
}

// Register serves a resource on a gRPC server, under the name that coordinators use for it. The
// resource must store fences itself, as a service.Resource or a kv.Store does. The caller still
// owns the resource. The gRPC server must allow a ping every 10 seconds, or idle connections are
// dropped. Set a keepalive.EnforcementPolicy with PermitWithoutStream, or use ServerOptions from
// package proto/wire/transport.
func Register(g grpc.ServiceRegistrar, name string, r participant.Resource) error {
	s, err := NewServer(Config{Name: name, Resource: r})
	if err == nil {
		s.Register(g)
	}
	return err
}

// checkName refuses a call that was meant for another resource.
func (s *Server) checkName(name string) error {
	if name == "" || s.name == "" || name == s.name {
		return nil
	}
	return txn.Refusef(txn.ReasonNoResource, "resource",
		"the call is for resource %q, but this participant serves %q",
		wire.Cut(name, txn.MaxResourceNameLen), s.name)
}

// admitCall checks a call's resource name and fence, and records the caller.
func (s *Server) admitCall(name string, f *gavelv1.Fence, hello bool) (txn.Fence, error) {
	if err := s.checkName(name); err != nil {
		return txn.Fence{}, err
	}
	got, err := wire.DecodeFence(f)
	if err != nil {
		return txn.Fence{}, err
	}
	if s.fences != nil {
		err = s.fences.checkAndRecord(got, hello)
	}
	if err == nil {
		s.callers.recordCall(got)
		s.idle.resetTimer(got.Log)
	}
	return got, err
}

// request is implemented by all requests that carry branches.
type request interface {
	GetFence() *gavelv1.Fence
	GetResource() string
	GetBranches() []*gavelv1.BranchRef
}

// admitBranchCall decodes a request's branches and calls admitCall.
func (s *Server) admitBranchCall(r request) (txn.Fence, []participant.Branch, error) {
	branches, err := wire.DecodeBranches(r.GetBranches())
	if err != nil {
		return txn.Fence{}, nil, err
	}
	f, err := s.admitCall(r.GetResource(), r.GetFence(), false)
	return f, branches, err
}

// Hello implements the service.
func (s *Server) Hello(
	ctx context.Context, r *gavelv1.HelloRequest,
) (*gavelv1.HelloResponse, error) {
	f, err := s.admitCall(r.GetResource(), r.GetFence(), true)
	if err != nil {
		return nil, wire.Status(err)
	}
	if g, ok := s.resource.(Greeter); ok {
		if err := g.Hello(ctx, f); err != nil {
			return nil, wire.Status(err)
		}
	}
	return &gavelv1.HelloResponse{Resource: s.name}, nil
}

// Prepare implements the service.
func (s *Server) Prepare(
	ctx context.Context, r *gavelv1.PrepareRequest,
) (*gavelv1.PrepareResponse, error) {
	f, branches, err := s.admitBranchCall(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	votes, err := s.resource.Prepare(ctx, f, branches)
	if err == nil {
		err = checkResultCount(len(votes), len(branches))
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.PrepareResponse{Votes: wire.EncodePreparedVotes(votes)}, nil
}

// Commit implements the service. If the resource lacks one-phase commit, a one-phase request is
// rejected without any effect. An ordinary Commit would report the unprepared branches as Gone, and
// the caller could not learn their outcomes.
func (s *Server) Commit(
	ctx context.Context, r *gavelv1.CommitRequest,
) (*gavelv1.CommitResponse, error) {
	call := s.resource.Commit
	if r.GetOnePhase() {
		one, ok := s.resource.(participant.OnePhaser)
		if !ok {
			return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "one_phase",
				"the resource cannot commit in one phase"))
		}
		call = one.CommitOnePhase
	}
	findings, err := s.serveFindings(ctx, r, call)
	return &gavelv1.CommitResponse{Findings: findings}, err
}

// Rollback implements the service.
func (s *Server) Rollback(
	ctx context.Context, r *gavelv1.RollbackRequest,
) (*gavelv1.RollbackResponse, error) {
	findings, err := s.serveFindings(ctx, r, s.resource.Rollback)
	return &gavelv1.RollbackResponse{Findings: findings}, err
}

// Inquire implements the service.
func (s *Server) Inquire(
	ctx context.Context, r *gavelv1.InquireRequest,
) (*gavelv1.InquireResponse, error) {
	findings, err := s.serveFindings(ctx, r, s.resource.Inquire)
	return &gavelv1.InquireResponse{Findings: findings}, err
}

func (s *Server) serveFindings(
	ctx context.Context, r request,
	call func(context.Context, txn.Fence, []participant.Branch) ([]participant.Finding, error),
) ([]*gavelv1.Finding, error) {
	f, branches, err := s.admitBranchCall(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	findings, err := call(ctx, f, branches)
	if err == nil {
		err = checkResultCount(len(findings), len(branches))
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return wire.EncodeFindings(findings), nil
}

// checkResultCount returns an error unless the adapter returned one result per branch.
func checkResultCount(got, want int) error {
	if got != want {
		return fmt.Errorf("participant/remote: the resource gave %d answers for %d branches", got,
			want)
	}
	return nil
}

// listChunk bounds the branches in one listing message. wire.MaxMarkers bounds the markers.
const listChunk = 500

// ListInDoubt implements the service.
func (s *Server) ListInDoubt(
	r *gavelv1.ListInDoubtRequest, stream grpc.ServerStreamingServer[gavelv1.ListInDoubtResponse],
) error {
	err := s.checkName(r.GetResource())
	var f txn.Fence
	if err == nil && r.GetFence() != nil {
		f, err = s.admitCall(r.GetResource(), r.GetFence(), false)
	}
	if err != nil {
		return wire.Status(err)
	}
	listing, err := s.resource.List(stream.Context(), f)
	if err != nil {
		return wire.Status(sendErrorTrailers(stream.Context(), err))
	}
	for _, c := range s.callers.list() {
		if r.GetFence() == nil || c.Log != f.Log && c.Idle < s.idle.after {
			listing.Coordinators = append(listing.Coordinators, c)
		}
	}
	message := &gavelv1.ListInDoubtResponse{Header: wire.EncodeListing(listing)}
	for branches, markers := listing.Branches, listing.Markers; ; {
		b, m := min(len(branches), listChunk), min(len(markers), wire.MaxMarkers)
		message.Branches = wire.EncodeListed(branches[:b])
		message.Markers = wire.EncodeMarkers(markers[:m])
		if err := stream.Send(message); err != nil {
			return err
		}
		branches, markers = branches[b:], markers[m:]
		if len(branches) == 0 && len(markers) == 0 {
			return nil
		}
		message = &gavelv1.ListInDoubtResponse{}
	}
}

// Decide implements the service.
func (s *Server) Decide(
	ctx context.Context, r *gavelv1.DecideRequest,
) (*gavelv1.DecideResponse, error) {
	d, err := s.asDelegate()
	if err != nil {
		return nil, wire.Status(err)
	}
	findings, err := s.serveFindings(ctx, r, d.Decide)
	return &gavelv1.DecideResponse{Findings: findings}, err
}

// RemoveMarkers implements the service. A log may remove only its own markers.
func (s *Server) RemoveMarkers(
	ctx context.Context, r *gavelv1.RemoveMarkersRequest,
) (*gavelv1.RemoveMarkersResponse, error) {
	d, err := s.asDelegate()
	if err != nil {
		return nil, wire.Status(err)
	}
	f, err := s.admitCall(r.GetResource(), r.GetFence(), false)
	if err != nil {
		return nil, wire.Status(err)
	}
	ids, err := wire.DecodeMarkers(r.GetMarkers(), f.Log)
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "markers", "%v", err))
	}
	if err := d.RemoveMarkers(ctx, f, ids); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.RemoveMarkersResponse{}, nil
}

// asDelegate returns participant.ErrNoMarkers if the resource is not a Delegate.
func (s *Server) asDelegate() (participant.Delegate, error) {
	d, ok := s.resource.(participant.Delegate)
	if !ok {
		return nil, participant.ErrNoMarkers
	}
	return d, nil
}

// Forget implements the service. It does nothing unless the resource is a [Forgetter].
func (s *Server) Forget(
	ctx context.Context, r *gavelv1.ForgetRequest,
) (*gavelv1.ForgetResponse, error) {
	f, branches, err := s.admitBranchCall(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	if g, ok := s.resource.(Forgetter); ok {
		if err := g.Forget(ctx, f, branches); err != nil {
			return nil, wire.Status(err)
		}
	}
	return &gavelv1.ForgetResponse{}, nil
}
