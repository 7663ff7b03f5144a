package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Resource is a resource manager with the name that transactions use for it.
type Resource struct {
	Name string
	// Kind is shown to operators: "postgres", "kv", "grpc".
	Kind string
	// Manager belongs to the caller: Close of the coordinator does not close it.
	Manager participant.Resource
	// AcceptIdentity accepts the resource's current database even if a different database was
	// registered. Set it only if the database was replaced on purpose.
	AcceptIdentity bool
	// AcceptForeign registers the resource although another log has prepared branches there.
	AcceptForeign bool
}

// Config configures a coordinator.
type Config struct {
	// Dir is the directory of the log, created by [Init]. It has no default.
	Dir string
	// Tenure opens a log that is not in a directory, and replaces Dir, FS and SegmentSize. Unless
	// that log is in PostgreSQL, all idempotency keys stay in memory and in the log. Defaults to
	// the log in Dir.
	Tenure Tenure
	// FS is the file system that holds Dir. Defaults to the operating system's file system.
	FS vfs.FS
	// Resources lists the resources that transactions may use. If a resource in the log is missing
	// here, its unfinished branches wait until it is configured again.
	Resources []Resource

	// DefaultTimeout is the time after which an undecided transaction is rolled back, if its client
	// sets none. Defaults to 30 s.
	DefaultTimeout time.Duration
	// MaxTimeout is the largest timeout that a client may set. Defaults to 1 h.
	MaxTimeout time.Duration
	// SilentClient is how long a remote client may be silent while its prepared branches block
	// other sessions. Its transactions are then rolled back with txn.CauseClientLost. A paused
	// process is silent too. Values below 2 s act as 2 s. Defaults to 0, which waits for the
	// transaction's timeout.
	SilentClient time.Duration
	// RollBack names adopted logs (see [Adopt]) whose undecided branches are to be rolled back. The
	// lost log may have committed some of them, so check the data first. Participants then refuse
	// the lost log permanently. Defaults to none: such branches are left alone and reported.
	RollBack []txn.LogID
	// Grace is the wait between finding an orphaned branch and finishing it. On a shared log, the
	// undecided branches of a former owner wait a quarter of it. Defaults to 2 s.
	Grace time.Duration
	// SweepEvery is the interval between two listings of a resource's prepared branches. Defaults
	// to 1 s.
	SweepEvery time.Duration
	// Retention is the minimum time for which outcomes and idempotency keys are kept. Defaults to
	// 24 h.
	Retention time.Duration
	// Classic disables the parallel plan, which is otherwise used for callers that request
	// txn.AckDecided. After a coordinator crash, a transaction that used the parallel plan stays in
	// doubt until all its resources respond.
	Classic bool
	// MaxActive is the maximum number of running transactions. Defaults to 100,000.
	MaxActive int
	// MaxPending is the maximum number of decided branches that wait at one resource to be
	// committed or rolled back. Defaults to 10,000.
	MaxPending int
	// MaxKeys is the maximum number of idempotency keys, which are kept as long as outcomes are.
	// Each takes 34 bytes in Dir or in PostgreSQL, and 1.3 bytes of memory. Defaults to
	// 240,000,000: 2,700 a second for 24 h. In etcd it defaults to 262,144: 3 a second.
	MaxKeys int
	// KeysInMemory is how many of the keys are held in memory, and in the log's snapshots, before
	// they move to a table. Defaults to 262,144 in Dir and to 65,536 in PostgreSQL.
	KeysInMemory int

	// Witness detects an outdated copy of the log. It stores each epoch before the coordinator uses
	// the epoch, and the log position once a second. If it returns participant.ErrFenced or
	// ErrRegression, Open fails or the running coordinator stops. Use witness.File for a log in a
	// directory, and witness.Group for a shared log. Defaults to none.
	Witness participant.Greeter

	// CallTimeout limits one call to a resource; a call that times out has an unknown result and is
	// retried. Describe gets twice as long after each timeout, up to 5 s. Defaults to 5 s.
	CallTimeout time.Duration
	// Workers is the maximum number of concurrent calls to one resource. While all workers are
	// busy, further branches are batched for the next call. If the resource has a fast disk and a
	// saturated CPU, the coordinator uses only two workers. Defaults to 16.
	Workers int
	// SnapshotEvery is how many bytes of log are written between two snapshots. Defaults to 64 MiB.
	SnapshotEvery int64
	// SegmentSize is the size of a log segment in bytes. Defaults to 64 MiB.
	SegmentSize int64
	// History is how many bytes of old segments stay in Dir although recovery no longer needs them.
	// They show which transactions are missing from a database restored from a backup. They use at
	// most a quarter of the free space, and are deleted when the disk is full. A value below
	// SegmentSize keeps no history. Defaults to 1 GiB.
	History int64

	// Rand supplies the jitter of retries and the gap between the ids of consecutive epochs. No
	// other goroutine may use it. Defaults to a randomly seeded generator.
	Rand *rand.Rand
	// SlowAfter is the duration at which a committed transaction is logged as slow. Defaults to 1
	// s.
	SlowAfter time.Duration
	// Logger receives the server log. A message that repeats many times a second is rate-limited,
	// and a summary line reports the count. Defaults to slog.Default.
	Logger *slog.Logger
	// Observer receives events for metrics. Defaults to none.
	Observer Observer
	// Tracer receives each finished transaction with its steps. Package coordinator/oteltrace
	// converts them to spans. Defaults to none.
	Tracer Tracer
	// Version is the program's version, which is written to the log for operators.
	Version string
}

// Observer receives events as they happen. Its methods are called from the loop and must not block.
type Observer interface {
	// TransactionDone reports that a transaction ended, and its age since Begin.
	TransactionDone(outcome txn.Outcome, cause txn.Cause, age time.Duration)
	// Synced reports that the log made a group of records durable.
	Synced(took time.Duration)
	// Alarmed reports a branch that needs manual action.
	Alarmed(resource string, label protocol.Label)
}

// HeuristicObserver is an [Observer] with a separate method for branches whose outcome contradicts
// the decision, or may contradict it. Other observers receive an Alarmed call without a label.
type HeuristicObserver interface {
	Observer
	// Contradicted reports a branch with a heuristic outcome, which needs manual action.
	Contradicted(resource string, how txn.BranchState)
}

// TrafficObserver is an [Observer] that also receives requests of clients and calls to resources.
// These methods are called concurrently, and not from the loop.
type TrafficObserver interface {
	Observer
	// Refused reports a refused Begin or Commit.
	Refused(reason txn.Reason)
	// Answered reports a Commit that returned a final outcome, and how long its caller waited.
	Answered(took time.Duration)
	// Called reports a call to a resource, such as COMMIT or LIST, for one or more branches. If err
	// is not nil, the operation failed or its result is unknown.
	Called(resource, operation string, took time.Duration, err error)
}

type nopObserver struct{}

func (nopObserver) TransactionDone(txn.Outcome, txn.Cause, time.Duration) {}
func (nopObserver) Synced(time.Duration)                                  {}
func (nopObserver) Alarmed(string, protocol.Label)                        {}

// Validate returns all faults of the configuration at once.
func (c Config) Validate() error {
	var errs []error
	fault := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("coordinator: "+format, args...))
	}
	if c.Dir == "" && c.Tenure == nil {
		fault("Dir must name the directory of the log (got an empty string)")
	}
	seen := map[string]bool{}
	for i, r := range c.Resources {
		switch {
		case r.Name == "" || len(r.Name) > txn.MaxResourceNameLen:
			fault("Resources[%d]: Name must be 1 to %d bytes of [A-Za-z0-9_.-] (got %q)",
				i, txn.MaxResourceNameLen, r.Name)
		case seen[r.Name]:
			fault("Resources[%d]: Name %q is used twice; each resource needs its own name",
				i, r.Name)
		case r.Manager == nil:
			fault("Resources[%d]: Manager of %q is nil; set it to the participant that speaks "+
				"for the database", i, r.Name)
		}
		seen[r.Name] = true
	}
	for name, d := range map[string]time.Duration{
		"DefaultTimeout": c.DefaultTimeout, "MaxTimeout": c.MaxTimeout, "Grace": c.Grace,
		"SilentClient": c.SilentClient,
		"SweepEvery":   c.SweepEvery, "Retention": c.Retention, "CallTimeout": c.CallTimeout,
	} {
		if d < 0 {
			fault("%s must not be negative (got %v)", name, d)
		}
	}
	if c.MaxActive < 0 || c.MaxPending < 0 || c.Workers < 0 || c.MaxKeys < 0 ||
		c.KeysInMemory < 0 {
		fault("MaxActive, MaxPending, MaxKeys, KeysInMemory and Workers must not be negative")
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	setDefault(&c.SweepEvery, time.Second)
	setDefault(&c.CallTimeout, defaultCallTimeout)
	setDefault(&c.SlowAfter, time.Second)
	setDefault(&c.Workers, 16)
	switch {
	case c.Tenure == nil:
		setDefault(&c.KeysInMemory, 1<<18)
	case c.hasKeyTables():
		// A standby must replay the in-memory keys at takeover, so keep fewer of them.
		setDefault(&c.KeysInMemory, 1<<16)
	default:
		// Without key tables, all keys must fit in memory.
		setDefault(&c.MaxKeys, MaxKeysWithoutTables)
		c.KeysInMemory = 0
	}
	setDefault(&c.MaxKeys, 240_000_000)
	setDefault(&c.SnapshotEvery, 64<<20)
	setDefault(&c.History, 1<<30)
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.Rand == nil {
		c.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Observer == nil {
		c.Observer = nopObserver{}
	}
	return c
}

// MaxKeysWithoutTables is the default of [Config.MaxKeys] for a log in etcd, which holds all its
// idempotency keys itself.
const MaxKeysWithoutTables = 1 << 18

// tenure returns Tenure, or its default for the log in Dir.
func (c Config) tenure() Tenure {
	if c.Tenure != nil {
		return c.Tenure
	}
	return dirTenure{fs: c.FS, dir: c.Dir, segmentSize: c.SegmentSize, history: c.History}
}

func setDefault[T ~int | ~int64](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}

func (c Config) coreConfig() core.Config {
	cfg := core.Config{
		Machine: protocol.Config{
			DefaultTimeout: protocol.Instant(c.DefaultTimeout),
			MaxTimeout:     protocol.Instant(c.MaxTimeout),
			Grace:          protocol.Instant(c.Grace),
			Retention:      protocol.Instant(c.Retention),
			Classic:        c.Classic,
			Leap:           protocol.MinLeap + txn.Seq(c.Rand.Uint64N(uint64(protocol.MinLeap))),
			MaxActive:      c.MaxActive,
			MaxPending:     c.MaxPending,
			MaxKeys:        c.MaxKeys,
			TableKeys:      c.KeysInMemory,
		},
		Workers:       c.Workers,
		Slow:          protocol.Instant(c.SlowAfter),
		RollBack:      c.RollBack,
		SweepEvery:    protocol.Instant(c.SweepEvery),
		SnapshotEvery: c.SnapshotEvery,
		Rand:          c.Rand,
	}
	for _, r := range c.Resources {
		cfg.Resources = append(cfg.Resources, r.forCore())
	}
	return cfg
}
