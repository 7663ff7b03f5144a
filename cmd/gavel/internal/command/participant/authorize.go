package participant

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// validateNames refuses names that could admit no client, or that no certificate can prove.
func (o options) validateNames() error {
	named := len(o.coordinatorNames)+len(o.clientNames) > 0
	switch {
	case named && o.secure.TLS().CA == "":
		return exit.Usagef("Give --tls DIR, or --tls-cert, --tls-key and --tls-ca.",
			"--coordinator-name and --client-name need client certificates")
	case slices.Contains(o.coordinatorNames, "") || slices.Contains(o.clientNames, ""):
		return exit.Usagef("", "--coordinator-name and --client-name must not be empty")
	case (o.clientAddr != "" || len(o.clientNames) > 0) && o.sql == "" && o.kv == "":
		return exit.Usagef("Remove them, or give --sql.",
			"--client-grpc and --client-name are only valid with --sql or --kv")
	}
	return nil
}

// authorize refuses a call of a service that the caller may not use:
//
//	service                 open to the names of                      but to all without
//	ParticipantService      --coordinator-name                        --coordinator-name
//	SqlService, KvService   --client-name, and --coordinator-name     --client-name
//
// The address for clients alone never leads to ParticipantService.
func (o options) authorize(ctx context.Context, service string) error {
	coordinates := service == remote.Service
	if coordinates && serve.IsFromClientAddr(ctx) {
		return wire.Status(wire.Refuse(wire.ReasonNotAdmitted, "this address is for clients "+
			"alone: a coordinator must use that of the participant's --grpc"))
	}
	allowed, flag := o.coordinatorNames, "--coordinator-name"
	if !coordinates {
		allowed, flag = o.clientNames, "--client-name"
	}
	name, _ := transport.ProvenBy(ctx)
	if len(allowed) == 0 || slices.Contains(allowed, name) ||
		slices.Contains(o.coordinatorNames, name) {
		return nil
	}
	return wire.Status(wire.Refuse(wire.ReasonNotAdmitted, "%q may not call %s: the participant's "+
		"%s has other names", name, service, flag))
}

// authorizingRegistrar registers services whose calls are admitted first.
type authorizingRegistrar struct {
	grpc.ServiceRegistrar

	authorize func(ctx context.Context, service string) error
}

// RegisterService implements grpc.ServiceRegistrar.
func (g authorizingRegistrar) RegisterService(d *grpc.ServiceDesc, service any) {
	wrapped := *d
	wrapped.Methods, wrapped.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i := range wrapped.Methods {
		handle := wrapped.Methods[i].Handler
		wrapped.Methods[i].Handler = func(
			srv any, ctx context.Context, receive func(any) error,
			interceptor grpc.UnaryServerInterceptor,
		) (any, error) {
			if err := g.authorize(ctx, d.ServiceName); err != nil {
				return nil, err
			}
			return handle(srv, ctx, receive, interceptor)
		}
	}
	for i := range wrapped.Streams {
		handle := wrapped.Streams[i].Handler
		wrapped.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			if err := g.authorize(stream.Context(), d.ServiceName); err != nil {
				return err
			}
			return handle(srv, stream)
		}
	}
	g.ServiceRegistrar.RegisterService(&wrapped, service)
}
