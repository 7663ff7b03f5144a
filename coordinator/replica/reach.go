package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// ErrOwnerUnreachable is wrapped by the error of [Open] if another replica has owned the log for
// 10 s, and could not be reached at the address that it has written there.
var ErrOwnerUnreachable = errors.New("replica: the owner of the log cannot be reached")

const (
	// reachTimeout is much longer than a lease, so a dead owner is not reported as unreachable.
	reachTimeout = 10 * time.Second
	// probeTimeout limits one health check, and probeInterval is the pause between checks.
	probeTimeout  = 2 * time.Second
	probeInterval = 50 * time.Millisecond
)

// awaitOwner waits until calls reach a coordinator. seen is the last known state of the log.
func (r *Replica) awaitOwner(ctx context.Context, seen etcdlog.Tip) error {
	for seenAt := time.Now(); ; {
		d := r.router.current.Load()
		reason := d.probe(ctx)
		if reason == "" {
			return nil
		}
		if time.Since(seenAt) >= reachTimeout && !errors.Is(d.err, errClaiming) {
			// The member reports the errors of the log.
			tip, _ := r.log.Store().Tip(ctx)
			if tip.Working && tip.Epoch == seen.Epoch && d.conn != nil && tip.Address == d.address {
				return fmt.Errorf("%w: %s", ErrOwnerUnreachable, reason)
			}
			seen, seenAt = tip, time.Now()
		}
		select {
		case <-d.replaced:
		case <-time.After(probeInterval):
		case <-r.failed:
			return r.Err()
		case <-ctx.Done():
			return fmt.Errorf("replica: %w: %s", context.Cause(ctx), reason)
		}
	}
}

// probe returns why no coordinator serves at the destination, or "".
func (d *destination) probe(ctx context.Context) (reason string) {
	switch {
	case d.local != nil:
		return ""
	case d.err != nil:
		return status.Convert(d.err).Message()
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	health, err := grpc_health_v1.NewHealthClient(d.conn).Check(ctx,
		&grpc_health_v1.HealthCheckRequest{Service: server.Service})
	switch {
	case err != nil:
		return describeUnreachable(d.address, transport.Reason(status.Convert(err).Message()))
	case health.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING:
		return describeUnreachable(d.address, "a replica that does not own the log answers there")
	}
	return ""
}
