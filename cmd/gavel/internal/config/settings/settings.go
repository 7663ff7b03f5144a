// Package settings is what a coordinator can be told, by flags and by a file with the same words:
//
//	data: /var/lib/gavel
//	resource:
//	  bank_a: env:COORD_A
//	  bank_b: grpc://bank-b.internal:7450
//	grace: 2s
//
// A flag on the command line wins over the file; resources and accepted names add up. What a flag
// takes the file takes too: a list of NAME=URL for a mapping, 7d for 168h, ~/gavel for a path. It
// is read strictly otherwise: a key that is not known, or is there twice, is an error that names
// its line, and repeats no value: any of them may hold a password.
package settings

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Coordinator is everything that a coordinator can be told. The yaml tags are also the names of the
// flags.
type Coordinator struct {
	Data    string `yaml:"data"`
	Witness string `yaml:"witness"`
	GRPC    string `yaml:"grpc"`
	// Advertise is the address at which other coordinators of a shared log reach this one.
	Advertise string `yaml:"advertise"`

	HTTP     string            `yaml:"http"`
	Resource map[string]string `yaml:"resource"`

	// Execute names the resources at which ExecuteTransaction may run SQL, with the URL at which
	// this process runs it. That of a participant is empty.
	Execute map[string]string `yaml:"execute"`

	// Publish names the brokers to which topics go.
	Publish map[string]string `yaml:"publish"`

	// Access is the file that says what each client may do.
	Access string `yaml:"access"`

	AcceptForeign  []string `yaml:"accept-foreign"`
	AcceptIdentity []string `yaml:"accept-identity"`
	// AcceptNoWitness lets a shared log go on without a witness outside its server.
	AcceptNoWitness bool `yaml:"accept-no-witness"`

	ExperimentalMySQL bool `yaml:"experimental-mysql"`

	// SilentClient is zero if only the timeout ends the transactions of a silent client.
	SilentClient time.Duration `yaml:"silent-client"`

	Timeout     time.Duration `yaml:"timeout"`
	MaxTimeout  time.Duration `yaml:"max-timeout"`
	Grace       time.Duration `yaml:"grace"`
	Sweep       time.Duration `yaml:"sweep"`
	Retention   time.Duration `yaml:"retention"`
	Classic     bool          `yaml:"classic"`
	CallTimeout time.Duration `yaml:"call-timeout"`
	Drain       time.Duration `yaml:"drain"`
	History     ui.Size       `yaml:"history"`
	MaxCalls    int           `yaml:"max-calls"`

	// Explain: a coordinator that must not start goes on to say why.
	Explain bool `yaml:"explain"`

	Secure `yaml:",inline"`
	Log    `yaml:",inline"`
	Client `yaml:",inline"`
}

// Secure is how connections are secured.
type Secure struct {
	// Folder has cert.pem, key.pem and ca.pem. Each of the next three replaces one of them.
	Folder   string `yaml:"tls"`
	Cert     string `yaml:"tls-cert"`
	Key      string `yaml:"tls-key"`
	CA       string `yaml:"tls-ca"`
	Insecure bool   `yaml:"insecure"`
}

// TLS is the same for package transport.
func (s Secure) TLS() transport.TLS {
	var t transport.TLS
	if s.Folder != "" {
		t = transport.Folder(s.Folder)
	}
	t.Cert, t.Key, t.CA = cmp.Or(s.Cert, t.Cert), cmp.Or(s.Key, t.Key), cmp.Or(s.CA, t.CA)
	return t
}

// Log is how the journal is written.
type Log struct {
	Format string `yaml:"log-format"`
	Level  string `yaml:"log-level"`
}

// Defaults are the settings of a coordinator that was told nothing.
func Defaults() Coordinator {
	return Coordinator{GRPC: "127.0.0.1:7440", HTTP: "127.0.0.1:7441",
		Resource: map[string]string{}, Execute: map[string]string{}, Publish: map[string]string{},
		Timeout: 30 * time.Second, MaxTimeout: time.Hour, Grace: 2 * time.Second,
		Sweep: time.Second, Retention: 24 * time.Hour, CallTimeout: 5 * time.Second,
		Drain: 10 * time.Second, History: 1 << 30, MaxCalls: DefaultMaxCalls,
		Log: Log{Format: "auto", Level: "info"}}
}

// AddFlags adds a flag for each setting, with the current values as defaults.
func (c *Coordinator) AddFlags(fs *pflag.FlagSet) {
	place.Var(fs, &c.Data, "data", "`PLACE` of the log, created by gavel init: DIR, or for "+
		"several coordinators postgres://USER@HOST,…/DATABASE or etcd://HOST:PORT,…/NAME")
	AddWitness(fs, &c.Witness)
	AddAcceptNoWitness(fs, &c.AcceptNoWitness)
	fs.StringVar(&c.GRPC, "grpc", c.GRPC, "gRPC `ADDR` of the API")
	fs.StringVar(&c.Advertise, "advertise", c.Advertise, "gRPC `ADDR` at which the other "+
		"coordinators of a shared log reach this one (default: same as --grpc)")
	fs.StringVar(&c.HTTP, "http", c.HTTP, HTTPUsage)
	AddResources(fs, c.Resource)
	fs.Var(executeFlag(c.Execute), "execute", "allow clients to run SQL at resource NAME in one "+
		"call (gavel exec), with the role of URL; omit URL for a sidecar that has --sql")
	AddPublish(fs, c.Publish)
	input.PathVar(fs, &c.Access, "access", c.Access, "YAML `FILE` with each client's permissions "+
		"(gavel access --help); by default, all clients count as one")
	fs.StringSliceVar(&c.AcceptForeign, "accept-foreign", nil,
		"accept resource `NAME` although another log has prepared branches there")
	fs.StringSliceVar(&c.AcceptIdentity, "accept-identity", nil,
		"accept that the database of resource `NAME` was replaced")
	AddExperimental(fs, &c.ExperimentalMySQL)
	input.DurationVar(fs, &c.Timeout, "timeout", c.Timeout,
		"time after which an undecided transaction is rolled back, if its client sets none")
	input.DurationVar(fs, &c.MaxTimeout, "max-timeout", c.MaxTimeout,
		"maximum timeout that a client may set")
	input.DurationVar(fs, &c.SilentClient, "silent-client", c.SilentClient,
		"roll back a client that is silent this long while its prepared branches block other "+
			"sessions; 0s waits for the timeout")
	input.DurationVar(fs, &c.Grace, "grace", c.Grace,
		"how long an orphaned branch must be observed before it is finished; a former owner's "+
			"undecided branches wait a quarter of it")
	input.DurationVar(fs, &c.Sweep, "sweep", c.Sweep, "interval between listings of a resource's "+
		"prepared branches")
	input.DurationVar(fs, &c.Retention, "retention", c.Retention,
		"minimum time for which outcomes and idempotency keys are kept")
	fs.BoolVar(&c.Classic, "classic", c.Classic, "write to the log after the prepares, not in "+
		"parallel; commits take one log write longer, but recovery can decide without waiting "+
		"for a database")
	input.DurationVar(fs, &c.CallTimeout, "call-timeout", c.CallTimeout,
		"time limit of one call to a resource")
	input.DurationVar(fs, &c.Drain, "drain", c.Drain, "time limit of an orderly shutdown after "+
		"SIGTERM")
	fs.Var(&c.History, "history", "amount of old records that a log in a directory keeps for "+
		"gavel recover --restored; at most a quarter of the free space")
	AddMaxCalls(fs, &c.MaxCalls)
	fs.BoolVar(&c.Explain, "explain", c.Explain, "if the log is unusable, keep running and show "+
		"the cause in the console instead of exiting with code 4")
	c.Secure.AddFlags(fs)
	c.Log.AddFlags(fs)
}

// AddApplications adds the flag --application of a command that tries what an application does. It
// fills the map of --execute, which names the same roles.
func AddApplications(fs *pflag.FlagSet, into map[string]string) {
	fs.Var(executeFlag(into), "application", "also prepare a test transaction at resource NAME "+
		"with the application's role; URL is env:NAME, file:PATH or postgres://…")
}

// AddMaxCalls adds the flag --max-calls of a server.
func AddMaxCalls(fs *pflag.FlagSet, limit *int) {
	fs.IntVar(limit, "max-calls", *limit, "maximum number of calls and HTTP requests in "+
		"progress; one client can use half of them")
}

// DefaultMaxCalls is the default of --max-calls, and minCalls its minimum.
const DefaultMaxCalls, minCalls = 65_536, 64

// CheckMaxCalls refuses a --max-calls that could not serve.
func CheckMaxCalls(limit int) error {
	if limit < minCalls {
		return exit.Usagef("", "--max-calls must be at least %d (got %d)", minCalls, limit)
	}
	return nil
}

// AddWitness adds the flag --witness.
func AddWitness(fs *pflag.FlagSet, dir *string) {
	input.PathVar(fs, dir, "witness", *dir, "`DIR` on another disk that stores the position of "+
		"the log, so an outdated copy of the log is refused")
}

// AddAcceptNoWitness adds the flag --accept-no-witness.
func AddAcceptNoWitness(fs *pflag.FlagSet, isAccepted *bool) {
	fs.BoolVar(isAccepted, "accept-no-witness", *isAccepted, "use a shared log without a "+
		"reachable witness on another server; lost log records then go undetected")
}

// HTTPUsage explains the flag --http of every server.
const HTTPUsage = "HTTP `ADDR` of /metrics, /livez and /readyz, which need no client certificate " +
	"and show resource names, states, counts and the version"

// AddFlags adds the flags of a server's and a client's side alike.
func (s *Secure) AddFlags(fs *pflag.FlagSet) {
	input.PathVar(fs, &s.Folder, "tls", s.Folder, "`DIR` with cert.pem, key.pem and ca.pem; "+
		"shorthand for --tls-cert, --tls-key and --tls-ca")
	input.PathVar(fs, &s.Cert, "tls-cert", s.Cert, "PEM `FILE` with this process's certificate")
	input.PathVar(fs, &s.Key, "tls-key", s.Key, "PEM `FILE` with the certificate's private key")
	input.PathVar(fs, &s.CA, "tls-ca", s.CA,
		"PEM `FILE` with the CA certificates used to verify peers")
	fs.BoolVar(&s.Insecure, "insecure", s.Insecure, "allow plaintext connections with other "+
		"machines")
}

// AddFlags adds the flags of the journal.
func (l *Log) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&l.Format, "log-format", l.Format,
		"`FORMAT` of the server log on stderr: auto, text or json")
	fs.StringVar(&l.Level, "log-level", l.Level,
		"lowest `LEVEL` of the server log: debug, info, warn, error")
}

// NewLogger makes the journal.
func (l Log) NewLogger(io ui.IO) (*slog.Logger, error) {
	format := strings.ToLower(l.Format)
	if !slices.Contains([]string{"auto", "text", "json"}, format) {
		return nil, exit.Usagef("", "log-format must be one of auto, text, json")
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.Level)); err != nil {
		return nil, exit.Usagef("", "log-level must be one of debug, info, warn, error")
	}
	return io.NewLogger(format, level), nil
}

// resourceFlag is the flag --resource NAME=URL, which may be given several times.
type resourceFlag map[string]string

// AddResources adds the flag --resource, which fills into.
func AddResources(fs *pflag.FlagSet, into map[string]string) {
	fs.Var(resourceFlag(into), "resource", "database or service that takes part; URL is env:NAME, "+
		"file:PATH, grpc://HOST:PORT, kv:DIR, mysql://… or postgres://… (repeat the flag for more)")
}

// AddExperimental adds the flag --experimental-mysql.
func AddExperimental(fs *pflag.FlagSet, into *bool) {
	fs.BoolVar(into, "experimental-mysql", *into, "accept MySQL before 8.0.30, which may lose "+
		"prepared branches in a crash")
}

func (r resourceFlag) String() string { return "" }

// Type names the values in help texts.
func (r resourceFlag) Type() string { return "NAME=URL" }

// Set adds one resource. Its error must not repeat s, which may hold a password; pflag would, so
// that a bad one is kept and refused by CheckResources.
func (r resourceFlag) Set(s string) error {
	name, ref, err := resource.SplitNameURL(s)
	if err != nil {
		r[""] = ""
		return nil
	}
	r[name] = ref
	return nil
}

// RedactedArgs returns the flag's arguments for a suggested command. The word URL replaces each
// URL that may contain a secret.
func (r resourceFlag) RedactedArgs() (args []string) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		ref := r[name]
		if !publicRefPattern.MatchString(ref) {
			ref = "URL"
		}
		args = append(args, name+"="+ref)
	}
	return args
}

// publicRefPattern matches references, and URLs that have no password and only harmless parameters.
var publicRefPattern = regexp.MustCompile(`^((env|file|kv):[^:=@]+|` +
	`[a-z]+://([\w.-]+@)?([\w.-]+(:\d+)?,?)*(/[\w.-]*)?` +
	`([?&](host|port|target_session_attrs|sslmode|sslrootcert|sslcert|sslkey|tls|` +
	`gavel_owner_role|gavel_password_file)=[\w.,/%-]*)*)$`)

func (resourceFlag) validatePair(s string) error {
	if _, _, err := resource.SplitNameURL(s); err != nil {
		return exit.Usagef("For example, indented below the key: bank_a: env:COORD_A",
			"a resource must be NAME: URL, with a NAME of 1 to %d characters of [A-Za-z0-9_.-]",
			txn.MaxResourceNameLen)
	}
	return nil
}

// executeFlag is the flag --execute NAME[=URL], which may be given several times.
type executeFlag map[string]string

func (a executeFlag) String() string { return "" }

// Type names the values in help texts.
func (a executeFlag) Type() string { return "NAME[=URL]" }

// RedactedArgs returns the arguments that have a URL, without secrets.
func (a executeFlag) RedactedArgs() []string {
	refs := maps.Clone(resourceFlag(a))
	maps.DeleteFunc(refs, func(_, ref string) bool { return ref == "" })
	return refs.RedactedArgs()
}

// Set adds one resource. Like that of resourceFlag, its error must not repeat s.
func (a executeFlag) Set(s string) error {
	name, ref, _ := strings.Cut(s, "=")
	if resource.CheckName(name) != nil {
		name = ""
	}
	a[name] = ref
	return nil
}

func (executeFlag) validatePair(s string) error {
	if name, _, _ := strings.Cut(s, "="); resource.CheckName(name) != nil {
		// What stands there may be a URL with a password, without its name: it is not repeated.
		return exit.Usagef("For example: bank_a, for a resource of that name.",
			"the name of a resource is missing")
	}
	return nil
}

// CheckResources reports a --resource that could not be read.
func CheckResources(refs map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		if _, _, err := resource.SplitNameURL(name + "=" + refs[name]); err != nil {
			return err
		}
	}
	return nil
}

// Validate reports what is wrong with the settings as a whole.
func (c Coordinator) Validate() error {
	if c.Data == "" {
		return exit.Usagef("Give --data DIR; `gavel log init DIR` creates a log there.",
			"--data must be given")
	}
	for _, name := range slices.Concat(c.AcceptForeign, c.AcceptIdentity) {
		if _, ok := c.Resource[name]; !ok {
			return exit.Usagef("", "--accept-foreign and --accept-identity must name a --resource")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Execute)) {
		if _, ok := c.Resource[name]; !ok {
			return exit.Usagef("For example: --execute bank_a=env:APP_URL, for --resource bank_a.",
				"--execute must name a --resource (got %q)", name)
		}
	}
	for _, d := range []time.Duration{c.Timeout, c.MaxTimeout, c.Grace, c.Sweep, c.Retention,
		c.CallTimeout, c.Drain} {
		if d <= 0 {
			return exit.Usagef("", "durations must be positive (got %v)", d)
		}
	}
	if c.SilentClient != 0 && c.SilentClient < 2*time.Second {
		return exit.Usagef("", "--silent-client must be 0s or at least 2s (got %v)", c.SilentClient)
	}
	if err := CheckMaxCalls(c.MaxCalls); err != nil {
		return err
	}
	if c.Timeout > c.MaxTimeout {
		return exit.Usagef("", "--timeout must be at most --max-timeout, %v (got %v)", c.MaxTimeout,
			c.Timeout)
	}
	return errors.Join(CheckResources(c.Resource), CheckPublish(c.Publish))
}

// MergeFile puts c, as the command line has it, over what a file says: a setting whose flag was
// given stays, maps and lists add up, everything else comes from the file.
func (c *Coordinator) MergeFile(file Coordinator, given func(flag string) bool) {
	if given("tls") {
		file.Cert, file.Key, file.CA = "", "", ""
	}
	mergeFields(reflect.ValueOf(c).Elem(), reflect.ValueOf(file), given)
}

func mergeFields(flags, file reflect.Value, given func(string) bool) {
	for i := range flags.NumField() {
		field, to, from := flags.Type().Field(i), flags.Field(i), file.Field(i)
		name := field.Tag.Get("yaml")
		switch {
		case field.Anonymous:
			mergeFields(to, from, given)
		case to.Kind() == reflect.Map:
			for _, key := range from.MapKeys() {
				if !to.MapIndex(key).IsValid() {
					to.SetMapIndex(key, from.MapIndex(key))
				}
			}
		case to.Kind() == reflect.Slice:
			to.Set(reflect.AppendSlice(from, to))
		case !given(name):
			to.Set(from)
		}
	}
}
