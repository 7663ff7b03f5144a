package coordinator

import (
	"context"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/telemetry"
	"github.com/gavel-tx/gavel/coordinator/oteltrace"
)

// startTracing exports spans if the environment says so, until the function that it returns is
// called.
func (p *process) startTracing(ctx context.Context) (stop func()) {
	provider, end := telemetry.Start(ctx, p.io.Getenv, p.log,
		telemetry.Process{Service: "gavel-coordinator", Version: build.Read().Version})
	if provider == nil {
		return end
	}
	p.tracer = oteltrace.New(provider)
	return func() {
		p.tracer.Close()
		end()
	}
}

// interceptUnary runs around each call: the guard of --access, and what begins traces.
func (p *process) interceptUnary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	if err := p.announceOverGRPC(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	if p.tracer == nil {
		return p.guard.Unary(ctx, request, info, next)
	}
	return p.guard.Unary(ctx, request, info, func(ctx context.Context, request any) (any, error) {
		return p.tracer.Begin(ctx, request, info, next)
	})
}
