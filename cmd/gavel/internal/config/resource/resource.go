// Package resource turns what an operator writes, NAME=URL, into a resource manager.
//
//	postgres://…, mysql://… a database that this process connects to; see package dsn
//	grpc://HOST:PORT        a participant: the sidecar of a database, or a service
//	kv:DIR                  an embedded key-value store in DIR; kv:DIR?max_size=8GiB limits it
//	env:NAME                one of the above, held by an environment variable; also ${NAME}
//	file:PATH               one of the above, held by a file
package resource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Kinds of resources.
const (
	KindPostgres = "postgres"
	KindMySQL    = "mysql"
	KindKV       = "kv"
	KindGRPC     = "grpc"
)

// sizeParam is what a kv URL may say besides the directory.
const sizeParam = "max_size"

// Target is a parsed URL. It prints without secrets.
type Target struct {
	Kind string
	// Database is set for postgres and mysql.
	dsn.Database
	// Dir is the directory of a key-value store, and MaxBytes what its file may hold. 0: as the
	// store has it by default.
	Dir      string
	MaxBytes int64
	// Addr is the address of a participant; for mysql the URL without its secrets.
	Addr string
}

// String is the URL without its secrets.
func (t Target) String() string {
	switch t.Kind {
	case KindKV:
		return "kv:" + t.Dir
	case KindGRPC:
		return "grpc://" + t.Addr
	case KindMySQL:
		return t.Addr
	}
	return dsn.Redact(t.DSN)
}

// SplitNameURL reads NAME=URL.
func SplitNameURL(s string) (name, ref string, err error) {
	name, ref, ok := strings.Cut(s, "=")
	if !ok || !wire.IsResourceName(name) || ref == "" {
		// What stands there may be a URL with a password, without its name: it is not repeated.
		return "", "", exit.Usagef("For example: --resource bank_a=env:COORD_A",
			"a resource must be NAME=URL, with a NAME of 1 to %d characters of [A-Za-z0-9_.-]",
			txn.MaxResourceNameLen)
	}
	return name, ref, nil
}

// CheckName refuses what cannot be the name of a resource.
func CheckName(name string) error {
	if !wire.IsResourceName(name) {
		return exit.Usagef("For example: bank_a.", "a resource name must be 1 to %d characters "+
			"of [A-Za-z0-9_.-]", txn.MaxResourceNameLen)
	}
	return nil
}

// Parse reads a URL, or libpq's keyword form. Errors do not repeat it.
func Parse(text string) (Target, error) {
	text, err := dsn.ToURL(text)
	if err != nil {
		return Target{}, err
	}
	kind, rest, ok := strings.Cut(text, ":")
	if kind = strings.ToLower(kind); ok {
		text = kind + ":" + rest
	}
	switch kind {
	case "postgres", "postgresql":
		d, err := dsn.ParsePostgres(text)
		return Target{Kind: KindPostgres, Database: d}, err
	case "mysql", "mariadb":
		d, err := mylogin.ParseURL(text)
		return Target{Kind: KindMySQL, Database: d, Addr: dsn.Redact(text)}, err
	case "kv":
		return parseKV(rest)
	case "grpc":
		if !strings.HasPrefix(rest, "//") {
			return Target{}, urlErrorf("the address of a participant must begin with grpc://")
		}
		addr, err := transport.Target(text, transport.ParticipantPort)
		if err != nil {
			return Target{}, urlErrorf("%v", err)
		}
		return Target{Kind: KindGRPC, Addr: addr}, nil
	}
	return Target{}, urlErrorf("the URL must begin with postgres://, mysql://, grpc:// or kv:")
}

// parseKV reads DIR or DIR?max_size=SIZE.
func parseKV(rest string) (Target, error) {
	dir, query, limited := strings.Cut(rest, "?")
	if dir == "" {
		return Target{}, urlErrorf("kv: must be followed by a directory")
	}
	dir, err := usertext.ExpandPath(dir)
	if err != nil {
		return Target{}, urlErrorf("%v", err)
	}
	t := Target{Kind: KindKV, Dir: dir}
	if !limited {
		return t, nil
	}
	text, ok := strings.CutPrefix(query, sizeParam+"=")
	if !ok {
		return Target{}, urlErrorf("the ? of kv: must be followed by %s=SIZE and nothing else",
			sizeParam)
	}
	var size ui.Size
	if err := size.Set(text); err != nil {
		return Target{}, urlErrorf("%s: %v", sizeParam, err)
	}
	t.MaxBytes = int64(size)
	return t, nil
}

func urlErrorf(format string, args ...any) error {
	return exit.Usagef("Give postgres://…, mysql://…, grpc://HOST:PORT, kv:DIR, or env:NAME or "+
		"file:PATH that holds one of these.", format, args...)
}

// Resolve returns the target of a URL or a reference. The credentials of a database follow changes
// of the file that holds its URL.
func Resolve(src dsn.Source, ref string) (Target, error) {
	text, err := src.Lookup(ref)
	if err != nil {
		return Target{}, err
	}
	t, err := Parse(text)
	if t.DSN != "" {
		t.Database = src.FollowFile(t.Database, ref, text, func(text string) (dsn.Database, error) {
			next, err := Parse(text)
			return next.Database, err
		})
	}
	return t, err
}

// Options are what a resource is opened with.
type Options struct {
	// TLS and Insecure secure the connection to participants.
	TLS      transport.TLS
	Insecure bool
	// ExperimentalMySQL allows a mysql:// URL to lead to a MySQL before 8.0.30.
	ExperimentalMySQL bool
	Logger            *slog.Logger
	// OldAfter is the age from which on a description has a prepared transaction. 0 is the default.
	OldAfter time.Duration
	// SQL, if not nil, is where the statements of clients are run: a PostgreSQL URL, for a resource
	// that is one. Sessions bounds them; 0 is the default.
	SQL      *Target
	Sessions int
	// Execute, for [OpenAll], has the resources at which this process may run SQL, with a reference
	// to the URL that SQL becomes; that of a participant is empty.
	Execute map[string]string
	// Relay, if not nil, starts to send the messages of a PostgreSQL database to brokers.
	Relay RelayStarter
}

// RelayStarter starts the relay of a database. It returns nil if the process sends no messages.
type RelayStarter = func(name, address string, credentials login.Func) io.Closer

// Opened is a resource manager that is ready to be asked, whether it answers or not.
type Opened struct {
	Name, Kind string
	// Target is the parsed URL.
	Target  Target
	Manager participant.Resource
	// SQL is where the statements of clients are run, or nil. Manager is a *session.Keeper then.
	SQL *Target
	// Identity returns the database that Manager has seen, or zero. It is nil without SQL.
	Identity func() txn.Identity
	// relay sends its messages to brokers, or is nil.
	relay *relaySwitch
}

// relaySwitch is shared by the copies of an [Opened]. It is not safe for concurrent use.
type relaySwitch struct {
	open    func() io.Closer
	running io.Closer
}

// StartRelay starts the resource's relay, unless the relay is running.
func (o Opened) StartRelay() {
	if o.relay != nil && o.relay.running == nil {
		o.relay.running = o.relay.open()
	}
}

// StopRelay stops the resource's relay until [Opened.StartRelay].
func (o Opened) StopRelay() error {
	if o.relay == nil || o.relay.running == nil {
		return nil
	}
	defer func() { o.relay.running = nil }()
	return o.relay.running.Close()
}

// Close ends its connections.
func (o Opened) Close() error {
	err := o.StopRelay()
	if c, ok := o.Manager.(participant.Closer); ok {
		err = errors.Join(err, c.Close())
	}
	o.Target.Password.Stop()
	if o.SQL != nil {
		o.SQL.Password.Stop()
	}
	return err
}

// Open makes a resource manager. It does not wait for the resource to answer. The error of a
// resource that must not be reached in plaintext wraps transport.ErrPlaintext.
func Open(ctx context.Context, name string, t Target, o Options) (Opened, error) {
	out := Opened{Name: name, Kind: t.Kind, Target: t}
	var err error
	switch t.Kind {
	case KindGRPC:
		out.Manager, err = openRemote(name, t, o)
	case KindPostgres:
		err = out.openPostgres(o)
	case KindMySQL:
		out.Manager, err = mysql.New(mysql.Config{Name: name, DSN: t.DSN,
			Credentials: t.Credentials(), Experimental: o.ExperimentalMySQL, OldAfter: o.OldAfter,
			MaxServerConns: t.MaxServerConns})
	case KindKV:
		out.Manager, err = openKV(t)
	default:
		return out, urlErrorf("a resource of kind %q cannot be opened", t.Kind)
	}
	if err != nil {
		return Opened{}, wrapWithName(name, err)
	}
	if o.Relay != nil && t.Kind == KindPostgres && !t.ReadOnly {
		out.relay = &relaySwitch{
			open: func() io.Closer { return o.Relay(name, t.DSN, t.Credentials()) }}
	}
	out.StartRelay()
	return out, nil
}

// openKV refuses, and does not merely fail, where a store is in use: two processes on one store
// would each believe that it remembers everything.
func openKV(t Target) (participant.Resource, error) {
	store, err := kv.Open(kv.Config{Dir: t.Dir, MaxBytes: t.MaxBytes})
	if err != nil {
		return nil, WrapInUse(t.Dir, err,
			"Stop that process, or use the store through it: grpc://HOST:PORT.")
	}
	return store, nil
}

// WrapInUse turns the error of a store that another process has open into one that says so, and
// what to do. It leaves others as they are.
func WrapInUse(dir string, err error, do string) error {
	if !errors.Is(err, bbolterrors.ErrTimeout) {
		return err
	}
	return &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed.", Do: do,
		What: fmt.Sprintf("the store in %s is in use by another process", dir)}
}

// IsInUse reports whether a store was not opened because another process has it open.
func IsInUse(err error) bool { return errors.Is(err, bbolterrors.ErrTimeout) }

func openRemote(name string, t Target, o Options) (participant.Resource, error) {
	opts := []remote.Option{remote.WithResource(name), remote.WithTLS(o.TLS)}
	if o.Insecure {
		opts = append(opts, remote.WithInsecure())
	}
	return remote.Dial(t.Addr, opts...)
}

// OpenAll opens what refs name, NAME to reference, in the order of the names. On error none is left
// open.
func OpenAll(
	ctx context.Context, src dsn.Source, refs map[string]string, o Options,
) (opened []Opened, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, CloseAll(opened))
			opened = nil
		}
	}()
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		one, err := openRef(ctx, src, name, refs[name], o)
		if err != nil {
			return opened, err
		}
		opened = append(opened, one)
	}
	return opened, nil
}

func openRef(
	ctx context.Context, src dsn.Source, name, ref string, o Options,
) (Opened, error) {
	src.Logger = cmp.Or(src.Logger, o.Logger)
	target, err := ResolveTarget(src, name, ref)
	if err != nil {
		return Opened{}, err
	}
	if ref, ok := o.Execute[name]; ok {
		if o.SQL, err = resolveExecuteTarget(src, target, ref); err != nil {
			return Opened{}, wrapWithName(name, err)
		}
	}
	return Open(ctx, name, target, o)
}

// ResolveTarget is what a reference leads to, for the resource of that name.
func ResolveTarget(src dsn.Source, name, ref string) (Target, error) {
	target, err := Resolve(src, ref)
	if err != nil {
		return Target{}, wrapWithName(name, err)
	}
	return target, nil
}

// wrapWithName puts the name of the resource before what is wrong with its URL.
func wrapWithName(name string, err error) error {
	e := *exit.Classify(err)
	e.What = fmt.Sprintf("resource %s: %s", name, e.What)
	return &e
}

// CloseAll closes every one.
func CloseAll(opened []Opened) error {
	var errs []error
	for _, o := range opened {
		errs = append(errs, o.Close())
	}
	return errors.Join(errs...)
}
