package serve

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// A request that cannot be decoded, for one because a text is not UTF-8, is a fault of its sender.
// gRPC answers it with INTERNAL, as if the server had failed, before anybody can change that. So a
// message is read into an envelope, for which decoding always succeeds and which keeps the error.

// envelope is a message that is being read.
type envelope struct {
	message any
	err     error
}

// receiveMessage receives a message. One that cannot be decoded is refused as INVALID_ARGUMENT.
func receiveMessage(receive func(any) error, message any) error {
	e := &envelope{message: message}
	if err := receive(e); err != nil {
		return err
	}
	if e.err != nil {
		return wire.Status(txn.Refusef(txn.ReasonInvalid, "", "the request cannot be decoded: %v",
			e.err))
	}
	return nil
}

// envelopeCodec is the codec of protobuf, and knows envelopes.
type envelopeCodec struct{ encoding.CodecV2 }

func newCodec() envelopeCodec { return envelopeCodec{encoding.GetCodecV2(encodingproto.Name)} }

// maxPooledMessage is up to which length a message takes little more memory than it needs. For
// longer ones gRPC has buffers of 1 MiB.
const maxPooledMessage = 32 << 10

// Marshal implements encoding.CodecV2. A long answer may wait for its client, so it gets a buffer
// of exactly its length.
func (c envelopeCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	if err != nil || data.Len() <= maxPooledMessage {
		return data, err
	}
	defer data.Free()
	return mem.BufferSlice{mem.SliceBuffer(data.Materialize())}, nil
}

// Unmarshal implements encoding.CodecV2.
func (c envelopeCodec) Unmarshal(data mem.BufferSlice, v any) error {
	e, ok := v.(*envelope)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	e.err = c.CodecV2.Unmarshal(data, e.message)
	return nil
}

// guardedRegistrar registers services whose unary methods read their requests in envelopes, if
// there is room for the call: no interceptor runs before a request is read.
type guardedRegistrar struct {
	grpc.ServiceRegistrar

	calls *CallLimiter
}

// RegisterService implements grpc.ServiceRegistrar.
func (s guardedRegistrar) RegisterService(d *grpc.ServiceDesc, service any) {
	wrapped := *d
	wrapped.Methods = slices.Clone(d.Methods)
	for i := range wrapped.Methods {
		handle := wrapped.Methods[i].Handler
		wrapped.Methods[i].Handler = func(
			srv any, ctx context.Context, receive func(any) error,
			interceptor grpc.UnaryServerInterceptor,
		) (any, error) {
			client := grpcClientName(ctx)
			if err := s.calls.acquire(client); err != nil {
				return nil, wire.Status(err)
			}
			defer s.calls.release(client)
			response, err := handle(srv, ctx,
				func(m any) error { return receiveMessage(receive, m) }, interceptor)
			if isRefusal(err) {
				s.calls.throttleRefusal(ctx, client)
			}
			return response, err
		}
	}
	s.ServiceRegistrar.RegisterService(&wrapped, service)
}
