package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/node"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

const (
	// reportAfter is the time without a heartbeat after which a replica reports that it cannot
	// reach the owner. It exceeds a lease, so an owner that has died is not reported.
	reportAfter = 3 * time.Second
	// Each claim of the log delays transactions. After maxQuickClaims that have failed, a replica
	// makes one claim in each claimInterval.
	maxQuickClaims = 3
	claimInterval  = time.Minute
)

// standby is the part of a replica that deals with an owner in another process. At most one call of
// joinOwner runs at a time.
type standby struct {
	self   peer
	logger *slog.Logger
	store  etcdlog.Store
	router *router
	// notifier carries the reports about an unreachable owner, on channel.
	notifier notifier
	channel  string

	// isFollower and isUnreachable come from the last assignment, and outlast the owner.
	isFollower, isUnreachable atomic.Bool
	// isNominated is set if the last assignment made this replica a candidate. It is not set for a
	// replica that competes for another reason, because a whole fleet may do that.
	isNominated atomic.Bool
	// lastHeartbeat is nil while the replica has not joined an owner.
	lastHeartbeat atomic.Pointer[time.Time]
	// claims counts the claims since the log last had an owner with all resources of this replica.
	claims    int
	lastClaim time.Time
}

func newStandby(cfg Config, store etcdlog.Store, r *router, channel string) *standby {
	self := peer{ID: rand.Text(), Address: store.Address, Started: time.Now()}
	for _, resource := range cfg.Coordinator.Resources {
		self.Resources = append(self.Resources, resource.Name)
	}
	return &standby{self: self, logger: cfg.Coordinator.Logger, store: store, router: r,
		notifier: store.KV.(notifier), channel: channel}
}

// WatchOwner implements node.Process. It also returns true if the owner lacks a resource of this
// replica, and has been asked to drain.
func (s *standby) WatchOwner(ctx context.Context, address string) bool {
	if address == "" {
		return s.joinOwner(ctx, address)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hasExited := make(chan bool, 1)
	go func() {
		defer cancel()
		hasExited <- node.AwaitProcessExit(ctx, address, s.router.creds, s.self.Address)
	}()
	isClaiming := s.joinOwner(ctx, address)
	if isClaiming {
		s.requestDrain(ctx)
		cancel()
	}
	return <-hasExited || isClaiming
}

// requestDrain lets the owner's transactions end. The owner keeps its lease meanwhile, so replicas
// with fewer resources do not compete.
func (s *standby) requestDrain(ctx context.Context) {
	s.claims, s.lastClaim = s.claims+1, time.Now()
	d := s.router.current.Load()
	s.logger.Info("the owner of the log lacks a resource of this replica; taking the log over",
		"owner", d.address)
	err := d.conn.Invoke(ctx, drainMethod, &emptypb.Empty{}, &emptypb.Empty{})
	if err != nil && ctx.Err() == nil {
		s.logger.Warn("the owner has not drained; its undecided transactions roll back", "err", err)
	}
}

// joinOwner forwards calls to the owner and applies its assignments until ctx ends. It returns true
// if this replica should claim the log.
func (s *standby) joinOwner(ctx context.Context, address string) bool {
	isNew := s.router.current.Load().address != address
	conn := s.router.connectTo(address)
	if conn == nil {
		return false
	}
	if isNew {
		s.logger.Info("another replica has the log; forwarding to it", "owner", address)
	}
	defer startTask(ctx, s.reportSilence)()
	for delay := firstPause; ; delay = min(delay+delay/4, maxPause) {
		err := s.followAssignments(ctx, conn)
		s.lastHeartbeat.Store(nil)
		if err == nil {
			s.isFollower.Store(false)
			s.router.explainHold(errClaiming)
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		s.router.explainHold(heldError(address, transport.Reason(status.Convert(err).Message())))
		pause.For(ctx, node.Jitter(delay))
	}
}

// followAssignments returns nil when this replica should claim the log. Calls are held back until
// the owner's resources are known, because the refusal of an unknown resource is final.
func (s *standby) followAssignments(ctx context.Context, conn *grpc.ClientConn) error {
	resources, err := listResources(ctx, conn)
	if err != nil {
		return err
	}
	s.lastHeartbeat.Store(new(time.Now()))
	hasMore, missing := s.self.hasMoreThan(resources), subtract(s.self.Resources, resources)
	if !hasMore {
		s.claims = 0
		s.router.startForwarding()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, joinMethod)
	if err != nil {
		return err
	}
	// After io.EOF, the next receive returns the status.
	if err := sendJSON(stream, s.self); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for {
		var a assignment
		if err := receiveJSON(stream, &a); err != nil {
			return err
		}
		s.lastHeartbeat.Store(new(time.Now()))
		s.recordReachability(a)
		s.isNominated.Store(!a.IsFollower)
		if hasMore && s.canClaim() {
			return nil
		}
		if len(missing) > 0 {
			s.logger.Warn("the owner of the log lacks resources of this replica; transactions "+
				"that use them fail", "resources", missing)
			missing = nil
		}
		s.router.startForwarding()
		s.isFollower.Store(a.IsFollower)
	}
}

func (s *standby) canClaim() bool {
	return !s.isUnreachable.Load() &&
		(s.claims < maxQuickClaims || time.Since(s.lastClaim) >= claimInterval)
}

func (s *standby) recordReachability(a assignment) {
	if was := s.isUnreachable.Swap(a.DialError != ""); !was && a.DialError != "" {
		s.logger.Warn("the owner of the log cannot reach this replica; open this port between the "+
			"replicas, or set Advertise", "address", s.self.Address, "err", a.DialError)
	}
}

func listResources(ctx context.Context, conn *grpc.ClientConn) (names []string, _ error) {
	resp, err := gavelv1.NewAdminServiceClient(conn).ListResources(ctx,
		&gavelv1.ListResourcesRequest{})
	for _, r := range resp.GetResources() {
		names = append(names, r.GetName())
	}
	return names, err
}

// reportSilence notifies the owner, through the log's server, while its heartbeats are missing.
func (s *standby) reportSilence(ctx context.Context) {
	for lastContact := time.Now(); pause.For(ctx, heartbeatInterval); {
		if at := s.lastHeartbeat.Load(); at != nil {
			lastContact = *at
		}
		if time.Since(lastContact) >= reportAfter {
			// The log's client reports outages, and the next iteration retries.
			_ = s.notifier.Notify(ctx, s.channel, s.self.ID+" "+s.self.Address)
		}
	}
}

// startTask runs f in a goroutine. stop cancels f and waits for it, and may be called again.
func startTask(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() { f(ctx) })
	return func() {
		cancel()
		task.Wait()
	}
}
