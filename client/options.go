package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// MaxRetries is the largest n that [Retry] accepts.
const MaxRetries = 100

// Option configures a transaction or, given to [New], all transactions of a Client.
type Option func(*settings)

// settings holds the combined options of one transaction.
type settings struct {
	label    string
	key      string
	body     []byte
	timeout  time.Duration
	ack      txn.AckLevel
	plan     txn.Plan
	delegate string
	uses     []string
	wait     time.Duration
	askFor   time.Duration
	retries  int
	backoff  backoff
	level    Level
	global   globalIsolation
	readOnly bool
	report   *txn.Result
	tracer   Tracer
	onLag    func(ctx context.Context, id txn.ID, resources []string)
	// awaitsCoordinator is true after an attempt has failed as an ordinary transaction.
	awaitsCoordinator bool
}

// Level is an isolation level. The empty Level is the session's default.
type Level string

// The isolation levels. With [Isolation], each applies to a branch at its own database: between the
// commits of two branches, another session may see the changes of only one. So Serializable at each
// database is not serializable across databases. See [GlobalIsolation].
const (
	ReadCommitted  Level = "READ COMMITTED"
	RepeatableRead Level = "REPEATABLE READ"
	Serializable   Level = "SERIALIZABLE"
)

// Name sets the transaction's label, which `gavel tx` shows: at most txn.MaxLabelLen bytes of
// printable text.
func Name(label string) Option { return func(s *settings) { s.label = label } }

// IdempotencyKey makes the transaction happen at most once, even across restarts, while the
// coordinator retains outcomes (24 h by default). If a transaction with this key has already
// committed, InTx returns nil without calling the function. Body identifies the request that the
// key belongs to; the same key with another body is refused. The coordinator always decides such a
// transaction. The option is for InTx, not for [New].
func IdempotencyKey(key string, body []byte) Option {
	return func(s *settings) { s.key, s.body = key, body }
}

// Timeout limits how long the transaction may stay undecided; after that it can only roll back. The
// function's context ends at the same time. Defaults to txn.DefaultTimeout at the coordinator.
// The context then has no deadline, but is cancelled once that time has passed and the transaction
// can only roll back. A transaction that needs no decision of the coordinator may take longer.
//
// It also limits how long a PostgreSQL session may be idle between two statements. The database
// then ends the session, so the locks of a client that has vanished are released. This limit also
// holds for a transaction at a single database, which has no other limit. Set Timeout if the
// function waits for something slow between statements.
func Timeout(d time.Duration) Option { return func(s *settings) { s.timeout = d } }

// Uses names the resources that the transaction may use. Transactions of one Client that name their
// resources can use them in any order without a deadlock between the connection pools: a request
// for a connection is delayed while it could cause one. Without names, such a deadlock
// rolls back one transaction with a Retryable error. An unused name takes no connection, and other
// resources can still join. Defaults to none.
func Uses(resources ...string) Option {
	resources = slices.Clone(resources)
	return func(s *settings) { s.uses = resources }
}

// Ack sets when InTx returns. With txn.AckApplied, the default, it returns once every branch is
// committed, so the caller can read its own writes; or when [Wait] expires, and then [OnLag]
// reports the resources that lag. With txn.AckDecided it returns as soon as the decision is
// durable.
func Ack(level txn.AckLevel) Option { return func(s *settings) { s.ack = level } }

// Plan set to txn.PlanClassic rules out any delegate, and the parallel plan that txn.AckDecided
// otherwise uses. The coordinator then writes nothing to its log while branches are being prepared,
// so after a crash of the coordinator the transaction never waits for a database that is down.
func Plan(p txn.Plan) Option { return func(s *settings) { s.plan = p } }

// Delegate leaves the decision to this resource. Its branch is not prepared: it commits after all
// other branches are prepared, together with a row that records the decision, its marker.
//
// This saves one PREPARE and one COMMIT PREPARED, and the coordinator's log is written off the
// caller's path. The price: if this database is down after a crash of the application or the
// coordinator, all other branches stay prepared until it is back. So choose the database with the
// best availability, and the same one for all transactions if possible. It should fail over to a
// synchronous standby: if a failover loses the delegate's commit, gavel can only raise an alarm.
//
// Statements queued at the delegate with an expected row count run while the other branches are
// prepared. So transactions that queue updates of the same rows at several databases may deadlock,
// as without this option.
//
// The database of `gavel init --delegate` decides without this option, and without the limits
// below. So does a MySQL or MariaDB database with markers; see sqltx.NewMySQL.
//
// Set up the database with `gavel init markers`. The branch must be able to commit with a marker,
// which pgxtx.DB supports. The option has no effect if the resource is not among the first two of
// the transaction, with an [IdempotencyKey], after an [IDFrom] or a call to another process, with
// [ReadOnly], or if the coordinator does not agree, for example because the marker table is
// missing. Once the coordinator has agreed, other processes cannot join the transaction, and
// neither can resources that the coordinator prepares directly, such as a kvtx.DB: such calls fail.
// Defaults to none; at most txn.MaxResourceNameLen bytes.
func Delegate(resource string) Option { return func(s *settings) { s.delegate = resource } }

// Wait limits how long, after the decision, a commit with txn.AckApplied waits for its branches.
// InTx then returns nil, because the decision stands, although some changes are not visible yet:
// [OnLag] and the result of [Report] name the resources. Defaults to txn.DefaultWait.
func Wait(d time.Duration) Option { return func(s *settings) { s.wait = d } }

// AskFor limits how long InTx polls for the outcome after a lost response, before it returns
// [ErrInDoubt]. Polling also stops when the context ends. Defaults to 30 s.
func AskFor(d time.Duration) Option { return func(s *settings) { s.askFor = d } }

// Retry reruns the function up to n times, with exponential backoff, while it fails with an
// AbortedError that is Retryable. Effects of the function outside of the transaction are not
// undone, so it must be safe to repeat. Defaults to 0, at most [MaxRetries].
func Retry(n int) Option { return func(s *settings) { s.retries = n } }

// RetryPause sets the backoff of [Retry]. The pause starts at first, and doubles with each retry up
// to longest. Jitter shortens each pause by up to half. Defaults to 20 ms and 1 s, which two zeros
// also select.
func RetryPause(first, longest time.Duration) Option {
	return func(s *settings) { s.backoff = backoff{first, longest} }
}

// Isolation sets the isolation level of every branch. Defaults to the session's level.
func Isolation(level Level) Option { return func(s *settings) { s.level = level } }

// ReadOnly makes the databases refuse writes.
func ReadOnly() Option { return func(s *settings) { s.readOnly = true } }

// Report writes the result to r before InTx returns, as far as it is known: for example the
// branches that are still pending, or the earlier transaction of an idempotency key.
func Report(r *txn.Result) Option { return func(s *settings) { s.report = r } }

// with returns a copy of s with opts applied.
func (s settings) with(opts []Option) settings {
	for _, o := range opts {
		o(&s)
	}
	return s
}

// validate rejects invalid options early. The coordinator would do so only after work was done.
func (s settings) validate() error {
	switch {
	case len(s.label) > txn.MaxLabelLen:
		return tooLongError("Name", s.label, txn.MaxLabelLen)
	case len(s.key) > txn.MaxKeyLen:
		return tooLongError("IdempotencyKey", s.key, txn.MaxKeyLen)
	case len(s.delegate) > txn.MaxResourceNameLen:
		return tooLongError("Delegate", s.delegate, txn.MaxResourceNameLen)
	case s.key == "" && len(s.body) > 0:
		return fmt.Errorf("%w: IdempotencyKey has a body and no key", ErrOption)
	case s.timeout < 0 || s.wait < 0 || s.askFor < 0:
		return fmt.Errorf("%w: Timeout, Wait and AskFor must be at least 0 (got %v, %v and %v)",
			ErrOption, s.timeout, s.wait, s.askFor)
	case s.retries < 0 || s.retries > MaxRetries:
		return fmt.Errorf("%w: Retry must be between 0 and %d (got %d)", ErrOption, MaxRetries,
			s.retries)
	case s.backoff != backoff{} && (s.backoff.first <= 0 || s.backoff.longest < s.backoff.first):
		return fmt.Errorf("%w: the first pause of RetryPause must be above 0 and at most the "+
			"longest (got %v and %v)", ErrOption, s.backoff.first, s.backoff.longest)
	}
	if s.plan != txn.PlanUnset && s.plan != txn.PlanClassic {
		return fmt.Errorf("%w: Plan must be txn.PlanClassic or unset (got %s)", ErrOption, s.plan)
	}
	switch s.level {
	case "", ReadCommitted, RepeatableRead, Serializable:
		return s.validateGlobalIsolation()
	}
	return fmt.Errorf("%w: Isolation must be one of %q, %q and %q (got %q)", ErrOption,
		ReadCommitted, RepeatableRead, Serializable, s.level)
}

func tooLongError(option, value string, limit int) error {
	return fmt.Errorf("%w: %s must be at most %d bytes (got %d)", ErrOption, option, limit,
		len(value))
}

// effectiveDelegate returns the delegate to request, or "". A read-only transaction cannot write a
// marker.
func (s settings) effectiveDelegate() string {
	if s.readOnly || s.plan == txn.PlanClassic {
		return ""
	}
	return s.delegate
}

// listNamedResources returns the resources of [GlobalIsolation] if it has any, or else of [Uses].
func (s settings) listNamedResources() []string {
	if !s.global.hasSnapshots() {
		return s.uses
	}
	sources, _ := s.global.sources() // validate has returned the error.
	return listResources(sources)
}

// effectiveTimeout returns how long the transaction may stay undecided.
func (s settings) effectiveTimeout() time.Duration {
	return cmp.Or(s.timeout, txn.DefaultTimeout)
}

func (s settings) outcomeTimeout() time.Duration {
	return cmp.Or(s.askFor, defaultAskFor)
}
