package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

const (
	// uptimeHeader accompanies [Header] with the age of the standby's process.
	uptimeHeader = "gavel-standby-uptime"
	// stopHeader has the address of a standby that stops in order.
	stopHeader = "gavel-standby-stop"

	// maxPeers bounds the remembered peers, and maxAddress their addresses, in bytes.
	maxPeers   = 32
	maxAddress = 128
	// lossDelay gives a standby time to reconnect, and a deposed owner time to become a standby.
	lossDelay = 5 * time.Second
)

// Peers tracks the other coordinators of a log, so the owner can report lost standbys. A standby is
// present while it watches the owner. gRPC's pings end the watch of a paused or unreachable
// standby. The headers are not authenticated, so no decision may depend on them.
//
// Peers is safe for concurrent use.
type Peers struct {
	started time.Time

	mu       sync.Mutex
	standbys map[string]*peer
	// ownerAddr and owner describe the owner that this process has watched since its last tenure.
	ownerAddr string
	owner     peer
}

type peer struct {
	// watches counts the open calls. A restarted process can connect before its old call ends.
	watches int
	// lastSeen is when the last call ended.
	lastSeen time.Time
	// isExpected is set if the peer's absence is a loss.
	isExpected bool
}

// NewPeers must be called when the process starts.
func NewPeers() *Peers { return &Peers{started: time.Now(), standbys: map[string]*peer{}} }

// Intercept is the stream interceptor that records the calls of standbys.
func (p *Peers) Intercept(
	srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	ctx := stream.Context()
	if addr := readHeader(ctx, Header); addr != "" {
		if uptime, err := time.ParseDuration(readHeader(ctx, uptimeHeader)); err == nil {
			defer p.addWatch(addr, uptime)()
		}
	} else if addr := readHeader(ctx, stopHeader); addr != "" {
		p.recordStop(addr)
	}
	return next(srv, stream)
}

func readHeader(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return wire.Cut(values[0], maxAddress)
	}
	return ""
}

func (p *Peers) addWatch(addr string, uptime time.Duration) (remove func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.standbys[addr] == nil {
		p.removeReplacedLocked(time.Now().Add(-uptime))
		if len(p.standbys) >= maxPeers {
			p.removeReplacedLocked(time.Now())
		}
		if len(p.standbys) >= maxPeers {
			return func() {}
		}
		p.standbys[addr] = &peer{}
	}
	s := p.standbys[addr]
	s.watches++
	s.isExpected = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		s.watches--
		s.lastSeen = time.Now()
	}
}

// removeReplacedLocked forgets the peer that a process with a new address replaces: the last peer
// that left before the process started. So neither a standby that survived a takeover, nor the
// restart of another standby, hides a loss.
func (p *Peers) removeReplacedLocked(started time.Time) {
	replaced, latest := "", time.Time{}
	for addr, s := range p.standbys {
		if s.watches == 0 && !s.lastSeen.After(started) && s.lastSeen.After(latest) {
			replaced, latest = addr, s.lastSeen
		}
	}
	delete(p.standbys, replaced)
}

func (p *Peers) recordStop(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.standbys[addr]; s != nil {
		s.isExpected = false
	}
}

// WatchOwner is [AwaitProcessExit] for a standby that calls [AnnounceStop] before it stops. It also
// records whether the owner stopped in order.
func (p *Peers) WatchOwner(
	ctx context.Context, addr string, creds credentials.TransportCredentials, ownAddr string,
) bool {
	p.recordOwner(addr, false)
	return awaitExit(ctx, addr, creds, func(ctx context.Context, conn *grpc.ClientConn) {
		ctx = metadata.AppendToOutgoingContext(ctx, uptimeHeader,
			time.Since(p.started).Round(time.Millisecond).String())
		if last := announceStandby(ctx, conn, ownAddr); last != nil {
			p.recordOwner(addr, last.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVING)
		}
	})
}

func (p *Peers) recordOwner(addr string, isExpected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ownerAddr, p.owner = addr, peer{lastSeen: time.Now(), isExpected: isExpected}
}

// WatchedOwner returns the last owner that this process has watched since its last tenure, or "".
func (p *Peers) WatchedOwner() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ownerAddr
}

// StartTenure forgets the standbys of an earlier tenure, which may have stopped in order since. The
// former owner is expected back as a standby, unless it stopped in order.
func (p *Peers) StartTenure(ownAddr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.standbys, func(_ string, s *peer) bool { return s.watches == 0 })
	if former := p.owner; p.ownerAddr != "" && p.standbys[p.ownerAddr] == nil {
		p.standbys[p.ownerAddr] = &former
	}
	// A restarted owner watches its own address until its old lease expires.
	delete(p.standbys, ownAddr)
	p.ownerAddr = ""
}

// ListStandbys returns the sorted addresses of the standbys that watch this process.
func (p *Peers) ListStandbys() (addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, s := range p.standbys {
		if s.watches > 0 {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// FindLost returns how long each lost standby has been absent, by address. The result is valid only
// while this process owns the log.
func (p *Peers) FindLost() map[string]time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	lost := map[string]time.Duration{}
	for addr, s := range p.standbys {
		if age := time.Since(s.lastSeen); s.isExpected && s.watches == 0 && age >= lossDelay {
			lost[addr] = age
		}
	}
	return lost
}

// AnnounceStop notifies the owner at addr that this standby stops in order. It makes one attempt.
func AnnounceStop(
	ctx context.Context, addr string, creds credentials.TransportCredentials, ownAddr string,
) error {
	conn, err := grpc.NewClient(transport.Endpoint(addr), transport.DialOptions(creds)...)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx = metadata.AppendToOutgoingContext(ctx, stopHeader, ownAddr)
	call, err := grpc_health_v1.NewHealthClient(conn).Watch(ctx,
		&grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = call.Recv()
	}
	return err
}
