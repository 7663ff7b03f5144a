package remote

import (
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// Option configures [Dial].
type Option func(*options)

type options struct {
	tls          transport.TLS
	token        string
	tokenSource  *tokenCredentials
	insecure     bool
	unaryOnly    bool
	failFast     bool
	retryTimeout time.Duration
	pauses       Pauses
	dialOpts     []grpc.DialOption
}

func newOptions(opts []Option) options {
	o := options{
		retryTimeout: 20 * time.Second,
		pauses:       Pauses{First: 20 * time.Millisecond, Most: 2 * time.Second},
	}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// Pauses configures the backoff between attempts of a call. The delays double from First to Most,
// each multiplied by a random factor between 0.5 and 1.5.
type Pauses struct{ First, Most time.Duration }

// WithTLS secures the connection with these files. Defaults to plaintext, on loopback only.
func WithTLS(files transport.TLS) Option { return func(o *options) { o.tls = files } }

// WithToken authenticates the client with a token. The coordinator's access file must list the
// token or its issuer. For a token that is renewed, use [WithTokenSource]. By default the client is
// identified by the certificate of [WithTLS].
func WithToken(token string) Option { return func(o *options) { o.token = token } }

// WithInsecure allows plaintext connections to other machines.
func WithInsecure() Option { return func(o *options) { o.insecure = true } }

// WithPatience limits how long a call other than Commit is retried without a response; its context
// limits it too. Defaults to 20 s: a coordinator that shuts down gracefully refuses new
// transactions for up to 10 s (its flag --drain), and the next one needs a moment to start.
func WithPatience(d time.Duration) Option { return func(o *options) { o.retryTimeout = d } }

// WithQuickRefusal ends calls at once if the coordinator has never been reached. Use it in programs
// whose user waits and may have mistyped the address. Defaults to retrying up to the limit of
// [WithPatience], with a warning to slog.Default, because services start in any order.
func WithQuickRefusal() Option { return func(o *options) { o.failFast = true } }

// WithPauses sets the pauses between attempts. Defaults to 20 ms and 2 s.
func WithPauses(p Pauses) Option { return func(o *options) { o.pauses = p } }

// WithSingleCalls sends each call separately, at several times the cost: for a proxy that does not
// pass streams, or for interceptors that must see every call. Defaults to sharing a Session if the
// coordinator supports that.
func WithSingleCalls() Option { return func(o *options) { o.unaryOnly = true } }

// WithDialOptions adds options of gRPC, for example interceptors or a stats handler. They see the
// Session as one call: see [WithSingleCalls]. They also see the client's health checks.
func WithDialOptions(opts ...grpc.DialOption) Option {
	return func(o *options) { o.dialOpts = append(o.dialOpts, opts...) }
}
