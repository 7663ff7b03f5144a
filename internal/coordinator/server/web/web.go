// Package web serves the methods of server.Server to HTTP clients: as JSON over the Connect
// protocol, and as gRPC-Web.
//
//	curl -H 'Content-Type: application/json' -d '{"resources": ["bank_a", "bank_b"]}' \
//	    http://127.0.0.1:7441/gavel.v1.TransactionService/BeginTransaction
//
// A call runs the same method as over gRPC, and returns the same response or status. An error has
// the name of the status code, the message and the details. google.rpc.ErrorInfo has the reason.
//
//	HTTP/1.1 409 Conflict
//	{"code": "aborted", "message": "…", "details": [{"type": "google.rpc.ErrorInfo", "debug":
//	    {"reason": "PARTICIPANT_VOTED_NO", …}}]}
//
// Only a 200 response to CommitTransaction or ExecuteTransaction means that the transaction is
// durably committed. The exception is an intent, which decides nothing. The code "aborted" means
// that the transaction was rolled back. After any other response, or none, the outcome is unknown:
// retry the call or use GetTransaction. Retry ExecuteTransaction only with an idempotency key.
//
// A request may have short forms, such as "args": [30, "alice"] and "timeout": 30; see
// docs/reference/settings.md.
//
// A CommitTransaction call can prefetch the next transaction. Put the request of BeginTransaction
// in the header Gavel-Next-Begin. If both succeed, the response has the additional member "next".
//
// # Browsers
//
// Another site can make a browser send requests to addresses that only the browser can reach, so
// cross-origin requests are rejected. Without TLS, a browser must also use an IP address or
// localhost as the host, which prevents DNS rebinding.
package web

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// Path is the URL prefix of TransactionService. Mount the handler there.
const Path = "/" + server.Service + "/"

// AdminPath is the URL prefix of AdminService. Mount the same handler there.
const AdminPath = "/" + server.AdminService + "/"

// LockPath is the URL prefix of LockService. Mount the same handler there.
const LockPath = "/" + server.LockService + "/"

// Options configure the handler. The zero value selects the defaults.
type Options struct {
	// MaxMessage bounds one request, in bytes. Defaults to 64 KiB.
	MaxMessage int
	// TLS declares that the handler is served over TLS, so clients have verified the host name.
	TLS bool
	// Interceptor wraps every call, as in a gRPC server. It must recover from panics. Defaults to
	// transport.Recovery(nil).
	Interceptor grpc.UnaryServerInterceptor
}

// maxEnvelopeSize is an upper bound for the bytes that gRPC-Web adds to a message.
const maxEnvelopeSize = 64

// Handler serves the methods of s below [Path], [AdminPath] and [LockPath]. It omits Session and
// WatchTransactions, which need gRPC.
func Handler(s *server.Server, o Options) http.Handler {
	o.MaxMessage = cmp.Or(o.MaxMessage, 64<<10)
	if o.Interceptor == nil {
		o.Interceptor = transport.Recovery(nil)
	}
	calls := &runningCalls{counts: map[string]int{}}
	filter := &requestFilter{next: explainRefusals(newMethodMux(s, o, calls)), o: o}
	return http.NewCrossOriginProtection().Handler(calls.track(filter))
}

// Pages applies the request checks of [Handler] to a handler for web pages. Without TLS, it
// requires [IsLocalHost] for every request, because DNS rebinding would let another site read the
// page. It adds the caller to the request's context, as server.Admin expects.
func Pages(next http.Handler, o Options) http.Handler {
	o.MaxMessage = cmp.Or(o.MaxMessage, 64<<10)
	return http.NewCrossOriginProtection().Handler(&requestFilter{next: next, o: o, pages: true})
}

// strictCodec is a JSON codec that rejects unknown fields, so a misspelled field, such as the
// idempotency key, is never silently ignored.
type strictCodec struct{ name string }

func (s strictCodec) Name() string { return s.name }

func (strictCodec) Marshal(m any) ([]byte, error) {
	if r, ok := m.(*commitResponse); ok && r.next != nil {
		return r.marshalWithNext()
	}
	return protojson.Marshal(m.(proto.Message))
}

func (strictCodec) Unmarshal(b []byte, m any) error {
	return unmarshalJSON(b, m.(proto.Message))
}

// toConnectError converts a gRPC status to a Connect error with the same code and details.
func toConnectError(err error) error {
	st := status.Convert(err)
	e := connect.NewError(connect.Code(st.Code()), errors.New(st.Message()))
	for _, d := range st.Details() {
		m, ok := d.(proto.Message)
		if !ok {
			continue
		}
		if detail, err := connect.NewErrorDetail(m); err == nil {
			e.AddDetail(detail)
		}
	}
	return e
}

// Refuse writes the gRPC status err as the response, in the protocol of the request.
func Refuse(w http.ResponseWriter, r *http.Request, err error) {
	// A write error means that the client has disconnected.
	_ = connect.NewErrorWriter().Write(w, r, toConnectError(err))
}

// requestFilter checks the host and the size of a request, and adds the caller to its context.
type requestFilter struct {
	next http.Handler
	o    Options
	// pages is set if next serves web pages. Browsers request pages without an Origin header.
	pages bool
}

func (f *requestFilter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if (f.pages || r.Header.Get("Origin") != "") && !f.o.TLS && !IsLocalHost(r.Host) {
		text := "without TLS, web pages can reach this coordinator only at a numeric address or " +
			"localhost"
		if addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && f.pages {
			text += ": http://" + addr.String() + r.URL.EscapedPath()
		}
		http.Error(w, text, http.StatusForbidden)
		return
	}
	// Read the whole body under the server's read deadline, and then clear the deadline. It would
	// otherwise cancel a commit that waits longer for its branches.
	limit := f.o.MaxMessage + maxEnvelopeSize
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(limit+1)))
	switch {
	case err != nil:
		http.Error(w, "the request body ended early; nothing was changed", http.StatusBadRequest)
		return
	case len(body) > limit:
		rejectTooLarge(w, r)
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r = r.WithContext(Context(r))
	// This fails only if the connection does not support deadlines, so there is none to clear.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	f.next.ServeHTTP(w, r)
}

// Context returns the request's context with the gRPC peer added, and with the authorization,
// traceparent and gavel-has-work headers as incoming gRPC metadata.
func Context(r *http.Request) context.Context {
	ctx := peer.NewContext(r.Context(), peerOf(r))
	headers := metadata.MD{}
	for _, name := range []string{"authorization", "traceparent", "gavel-has-work"} {
		if all := r.Header.Values(name); len(all) > 0 {
			headers.Set(name, all...)
		}
	}
	if len(headers) == 0 {
		return ctx
	}
	return metadata.NewIncomingContext(ctx, headers)
}

// peerOf describes the HTTP client as a gRPC peer.
func peerOf(r *http.Request) *peer.Peer {
	p := &peer.Peer{Addr: remoteAddr(r.RemoteAddr)}
	if r.TLS != nil {
		p.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	return p
}

// remoteAddr is the net.Addr of an HTTP client.
type remoteAddr string

func (remoteAddr) Network() string  { return "tcp" }
func (a remoteAddr) String() string { return string(a) }

const (
	// discardTimeout limits each read of a rejected request's body.
	discardTimeout = time.Second
	// maxDiscardBytes limits how much of a rejected request's body is read.
	maxDiscardBytes = 64 << 20
)

// rejectTooLarge rejects a request whose body is still arriving, and then discards the rest. Many
// clients read the response only after sending everything, and miss it if the connection closes
// first.
func rejectTooLarge(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	// In HTTP/1, the response would otherwise wait for the body or stop further reads.
	_ = control.EnableFullDuplex()
	w.Header().Set("Connection", "close")
	http.Error(w, "the request is too large", http.StatusRequestEntityTooLarge)
	if control.Flush() != nil {
		return
	}
	part := make([]byte, 32<<10)
	for read, n := 0, 0; read < maxDiscardBytes; read += n {
		if control.SetReadDeadline(time.Now().Add(discardTimeout)) != nil {
			return
		}
		var err error
		if n, err = r.Body.Read(part); err != nil {
			return
		}
	}
}

// IsLocalHost reports whether a Host header is localhost or any IP address. DNS rebinding cannot
// redirect such a host.
func IsLocalHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return host == "localhost" || net.ParseIP(strings.Trim(host, "[]")) != nil
}
