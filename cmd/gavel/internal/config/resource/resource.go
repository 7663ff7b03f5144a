// Package resource turns what an operator writes, NAME=URL, into a resource manager.
//
//	postgres://…            a PostgreSQL database, reached from this process
//	  ?gavel_owner_role=R   the role that owns prepared branches there
//	  ?gavel_read_only=true transactions only read there: the server may be a hot standby
//	host=… dbname=…         the same in libpq's other form
//	mysql://USER@HOST/DB    a MariaDB or MySQL database, reached from this process
//	  ?gavel_password_file=PATH, ?gavel_password_command=COMMAND: the password, for either kind
//	grpc://HOST:PORT        a participant: the sidecar of a database, or a service
//	kv:DIR                  an embedded key-value store in DIR; kv:DIR?max_size=8GiB limits it
//	env:NAME                one of the above, held by an environment variable; also ${NAME}
//	file:PATH               one of the above, held by a file
//
// A URL may hold a password. Every user of a machine can read the arguments of its processes, so
// that env: and file: are the way to give one, and no error or log line of this package shows more
// of a URL than [Redact] leaves.
//
// A URL can name a command, so it must come from the operator's flags, environment or files, and
// never from a request or a stored log.
package resource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	driver "github.com/go-sql-driver/mysql"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/pgurl"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/proto/wire"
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

// maxFileSize bounds what a file: reference may hold, in bytes.
const maxFileSize = 16 << 10

// ownerParam and readOnlyParam are the parts of a postgres URL that are ours and not the driver's.
const (
	ownerParam    = "gavel_owner_role"
	readOnlyParam = "gavel_read_only"
)

// sizeParam is what a kv URL may say besides the directory.
const sizeParam = "max_size"

// Target is a parsed URL. It prints without secrets.
type Target struct {
	Kind string
	// DSN is what the driver gets. It may hold a password.
	DSN string
	// OwnerRole owns prepared branches; only for postgres.
	OwnerRole string
	// ReadOnly has transactions only read there; only for postgres.
	ReadOnly bool
	// Dir is the directory of a key-value store, and MaxBytes what its file may hold. 0: as the
	// store has it by default.
	Dir      string
	MaxBytes int64
	// Addr is the address of a participant; for mysql the URL without its secrets.
	Addr string
	// Password and file, which holds the URL or is nil, are used by [Target.Credentials].
	Password PasswordSource
	file     *URLFile
	// credentials, if not nil, replaces both. The pointer keeps targets comparable.
	credentials *login.Func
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
	return Redact(t.DSN)
}

// Source is where references are looked up.
type Source struct {
	Getenv   func(string) string
	ReadFile func(string) ([]byte, error)
	// Logger receives a line if a file that is read again cannot be used. Defaults to slog.Default.
	Logger *slog.Logger
}

// Lookup resolves env: and file: references, one step deep: what is found must be a URL itself.
// ${NAME} is env:NAME, and libpq's keyword form is returned as a URL.
func (s Source) Lookup(ref string) (string, error) {
	if name, ok := input.VariableName(ref); ok {
		ref = "env:" + name
	}
	text, err := s.resolveRef(ref, "URL")
	if err != nil {
		return "", err
	}
	return ToURL(cutComment(text))
}

// LookupPassword resolves the reference to a password. That of "" is none.
func (s Source) LookupPassword(ref string) (string, error) { return s.resolveRef(ref, "password") }

// LookupToken resolves the reference to a token. The token itself is refused: the list of processes
// would show it.
func (s Source) LookupToken(ref string) (string, error) {
	token, err := s.resolveRef(ref, "token")
	if err == nil && token == ref {
		return "", exit.Usagef("Write env:NAME or file:PATH.", "the value must say where the "+
			"token is, and not be the token")
	}
	return token, err
}

// resolveRef resolves a reference to what, a word for errors.
func (s Source) resolveRef(ref, what string) (string, error) {
	kind, rest, _ := strings.Cut(ref, ":")
	switch strings.ToLower(kind) {
	case "env":
		rest = strings.TrimSpace(rest)
		if name, ok := input.VariableName(rest); ok {
			rest = name
		}
		if rest == "" || strings.ContainsAny(rest, "=:/@") {
			return "", exit.Usagef("For example: env:BANK_A, for a variable that holds the "+what+
				".", "env: must be followed by the name of an environment variable")
		}
		// A file of variables for Docker keeps the quotes that a shell would take off.
		value := input.TrimValue(s.Getenv(rest))
		if value == "" {
			return "", exit.Usagef("Set it to a "+what+".", "the environment variable %s is empty",
				rest)
		}
		return value, nil
	case "file":
		return s.readValueFile(rest, what)
	}
	return ref, nil
}

func (s Source) readValueFile(path, what string) (string, error) {
	read := s.ReadFile
	if read == nil {
		read = os.ReadFile
	}
	path, err := input.ExpandPath(path)
	if err != nil {
		return "", exit.Usagef("", "%v", err)
	}
	body, err := read(path)
	if err != nil {
		return "", &exit.Error{Code: exit.Usage, Err: err,
			What: fmt.Sprintf("read a %s from a file: %v", what, err),
			Do:   "Name a file that holds one " + what + "."}
	}
	text, err := input.DecodeText(body)
	if err != nil {
		return "", exit.Usagef("", "%s: %v", path, err)
	}
	value := input.TrimValue(text)
	if strings.Contains(value, "\n") {
		line, _ := pickValueLine(text)
		value = input.TrimValue(line)
	}
	if value == "" || len(body) > maxFileSize {
		return "", exit.Usagef("Other lines must be empty or begin with #. Next to a comment, put "+
			"a value that begins with # in quotes.",
			"%s must hold one line with a %s", path, what)
	}
	return value, nil
}

// SplitNameURL reads NAME=URL.
func SplitNameURL(s string) (name, ref string, err error) {
	name, ref, ok := strings.Cut(s, "=")
	if !ok || !wire.IsResourceName(name) || ref == "" {
		// What stands there may be a URL with a password, without its name: it is not repeated.
		return "", "", exit.Usagef("For example: --resource bank_a=env:BANK_A_URL",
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
	text, err := ToURL(text)
	if err != nil {
		return Target{}, err
	}
	if hasVariable(text) {
		return Target{}, variableError()
	}
	kind, rest, ok := strings.Cut(text, ":")
	if kind = strings.ToLower(kind); ok {
		text = kind + ":" + rest
	}
	switch kind {
	case "postgres", "postgresql":
		return parsePostgres(text)
	case "mysql", "mariadb":
		return parseMySQL(text)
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
	dir, err := input.ExpandPath(dir)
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

// parsePostgres takes our own parameter out of the URL: the driver would send it to the server.
func parsePostgres(text string) (Target, error) {
	u, err := url.Parse(text)
	if err != nil || u.Opaque != "" {
		// The parser's error holds the URL, password and all.
		return Target{}, urlErrorf("a postgres:// URL cannot be parsed; special characters of a " +
			"password must be percent-encoded")
	}
	q, _ := parseQuery(u) // parameters that cannot be read are dropped
	t := Target{Kind: KindPostgres, OwnerRole: u.Query().Get(ownerParam)}
	q.Del(ownerParam)
	if text := q.Get(readOnlyParam); text != "" {
		if t.ReadOnly, err = input.ParseBool(text); err != nil {
			return Target{}, urlErrorf("%s must be one of true, false", readOnlyParam)
		}
	}
	q.Del(readOnlyParam)
	if t.Password, err = cutPasswordSource(u, q); err != nil {
		return Target{}, err
	}
	u.RawQuery = pgurl.EncodeQuery(q)
	t.DSN = u.String()
	return t, nil
}

// parseMySQL writes the URL in the form of the driver, whose parameters it may have. The parameter
// socket names a Unix socket instead of host and port.
func parseMySQL(text string) (Target, error) {
	u, err := url.Parse(text)
	if err != nil || u.Opaque != "" {
		// The parser's error holds the URL, password and all.
		return Target{}, urlErrorf("a mysql:// URL cannot be parsed; special characters of a " +
			"password must be percent-encoded")
	}
	database := strings.TrimPrefix(u.Path, "/")
	if database == "" || strings.Contains(database, "/") {
		return Target{}, urlErrorf("a mysql:// URL must name a database: " +
			"mysql://USER@HOST:PORT/DATABASE")
	}
	q := u.Query()
	password, err := cutPasswordSource(u, q)
	if err != nil {
		return Target{}, err
	}
	c := driver.NewConfig()
	c.User, c.DBName, c.Net = u.User.Username(), database, "tcp"
	c.Passwd, _ = u.User.Password()
	c.Addr = u.Host
	if u.Port() == "" {
		c.Addr = net.JoinHostPort(u.Hostname(), "3306")
	}
	if socket := q.Get("socket"); socket != "" {
		c.Net, c.Addr = "unix", socket
		q.Del("socket")
	}
	// The driver reads its own parameters from the text that it has written.
	dsn := c.FormatDSN()
	if len(q) > 0 {
		sep := "?"
		if strings.Contains(dsn[strings.LastIndexByte(dsn, '/'):], "?") {
			sep = "&"
		}
		dsn += sep + q.Encode()
	}
	parsed, err := driver.ParseDSN(dsn)
	if err != nil {
		// This error may hold the password too.
		return Target{}, urlErrorf("a mysql:// URL has parameters that the driver does not support")
	}
	if parsed.User != c.User || parsed.Passwd != c.Passwd || parsed.Net != c.Net ||
		parsed.Addr != c.Addr || parsed.DBName != c.DBName {
		// Its form has no escapes.
		return Target{}, urlErrorf("a mysql:// URL has a user or database name that the driver " +
			"would misread, such as a user with a colon")
	}
	return Target{Kind: KindMySQL, DSN: dsn, Addr: Redact(text), Password: password}, nil
}

// nonSecretParams are the parameters of a URL that say where it leads, and how the way is secured.
func nonSecretParams() []string {
	return []string{"host", "port", "dbname", "user", "sslmode", "socket", "tls"}
}

// Redact is a URL without its secrets, for people: of its parameters only those are left that are
// known to be harmless. A misspelt one may hold the password.
func Redact(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Opaque != "" || u.Scheme == "" {
		return "[not shown]"
	}
	if u.User != nil {
		u.User = url.User(u.User.Username())
	}
	q := u.Query()
	for name := range q {
		if !slices.Contains(nonSecretParams(), name) {
			q.Del(name)
		}
	}
	u.RawQuery = pgurl.EncodeQuery(q)
	return u.String()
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
	relay io.Closer
}

// Close ends its connections.
func (o Opened) Close() error {
	var err error
	if o.relay != nil {
		err = o.relay.Close()
	}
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
			Credentials: t.Credentials(), Experimental: o.ExperimentalMySQL, OldAfter: o.OldAfter})
	case KindKV:
		out.Manager, err = openKV(t)
	default:
		return out, urlErrorf("a resource of kind %q cannot be opened", t.Kind)
	}
	if err != nil {
		return Opened{}, wrapWithName(name, err)
	}
	if o.Relay != nil && t.Kind == KindPostgres && !t.ReadOnly {
		out.relay = o.Relay(name, t.DSN, t.Credentials())
	}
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
	ctx context.Context, src Source, refs map[string]string, o Options,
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
	ctx context.Context, src Source, name, ref string, o Options,
) (Opened, error) {
	src.Logger = cmp.Or(src.Logger, o.Logger)
	target, err := src.ResolveTarget(name, ref)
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
func (s Source) ResolveTarget(name, ref string) (Target, error) {
	target, err := s.Resolve(ref)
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
