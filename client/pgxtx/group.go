package pgxtx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// GroupConfig configures a [Group]. The zero value has the defaults.
type GroupConfig struct {
	// Name is the label of the shared transactions. Groups with the same name take turns at each
	// database, even across processes, so they have one serial order. A turn is an advisory lock.
	// Give different names to groups that share no rows. Defaults to "group".
	Name string
	// MaxMembers bounds the members of one transaction. Defaults to 256, at most 4,096.
	MaxMembers int
	// MaxWaiting bounds the members that wait for a transaction, and separately the members that
	// wait for a lock. Beyond it the error of Do wraps [ErrGroupFull]. Defaults to 4,096.
	MaxWaiting int
	// Patience is how long a shared transaction waits for a lock. It then continues without the
	// blocked member, which is retried later. Defaults to 50 ms.
	Patience time.Duration
	// Timeout bounds how long a member waits, to within 1 %, and is the client.Timeout of each
	// transaction. If this process dies, rows stay locked for as long. A statement may take a tenth
	// of Timeout, unless the session has a statement_timeout. Defaults to 10 s.
	Timeout time.Duration
	// Setup maps resource names to SQL that runs at the start of each transaction, such as a SET
	// LOCAL that selects a tenant. Defaults to none.
	Setup map[string]string
}

const (
	maxGroupMembers = 4096
	// A statement, or a wait for the turn lock, may take Timeout/statementShare.
	statementShare = 10
)

func (c GroupConfig) statementLimit() time.Duration { return c.Timeout / statementShare }

func (c GroupConfig) withDefaults() GroupConfig {
	c.Name = cmp.Or(c.Name, "group")
	c.MaxMembers = cmp.Or(c.MaxMembers, 256)
	c.MaxWaiting = cmp.Or(c.MaxWaiting, 4096)
	c.Patience = cmp.Or(c.Patience, 50*time.Millisecond)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	return c
}

// Validate reports all faults at once. They wrap client.ErrOption.
func (c GroupConfig) Validate() error {
	c = c.withDefaults()
	var errs []error
	check := func(isGood bool, rule string, got any) {
		if !isGood {
			errs = append(errs, fmt.Errorf("%w: %s (got %v)", client.ErrOption, rule, got))
		}
	}
	check(len(c.Name) <= txn.MaxLabelLen,
		fmt.Sprintf("Name must be at most %d bytes", txn.MaxLabelLen), len(c.Name))
	check(c.MaxMembers > 0 && c.MaxMembers <= maxGroupMembers,
		fmt.Sprintf("MaxMembers must be between 1 and %d", maxGroupMembers), c.MaxMembers)
	check(c.MaxWaiting > 0, "MaxWaiting must be positive", c.MaxWaiting)
	check(c.Patience >= time.Millisecond, "Patience must be at least 1ms", c.Patience)
	check(c.statementLimit() > c.Patience,
		fmt.Sprintf("Timeout must be more than %d times Patience", statementShare), c.Timeout)
	return errors.Join(errs...)
}

// ErrGroupFull is wrapped by the error of a member that is rejected because MaxWaiting is reached.
var ErrGroupFull = errors.New("pgxtx: too many members wait for the group")

// Group lets concurrent transactions share one global transaction, with one PREPARE and one COMMIT
// PREPARED at each database. While one transaction runs, members queue for the next. Only a
// busy group waits for more members, for at most 5 ms.
//
//	var m pgxtx.Member
//	m.QueueExactly(bankA, 1, debit, amount, from)
//	m.QueueExactly(bankB, 1, credit, amount, to)
//	err := group.Do(ctx, &m)
//
// Each member commits at all of its databases or at none, whatever crashes. The results and
// failures of a Group's members match one serial order, the same at every database. A member that
// fails changes nothing, and does not fail other members. Relative to all other transactions the
// level is READ COMMITTED: at each database, or across them if the client has that
// client.GlobalIsolation.
//
// SQL can notice the difference: statements may run several times, and members share now() and the
// XID. Values of the context reach neither the pool nor a tracer. docs/guides/groups.md has all
// differences.
//
// A Group is safe for concurrent use, and needs no Close: it has a goroutine only while members
// wait. It needs all its databases for every member. It takes one connection of each pool, and a
// second one while statements are slow or wait for locks.
type Group struct {
	client *client.Client
	// dbs is sorted by resource name.
	dbs []*DB
	cfg GroupConfig
	// err is set if the arguments of NewGroup are invalid.
	err   error
	queue groupQueue
	// commits counts the group's committed transactions.
	commits atomic.Uint64

	// The remaining fields belong to the goroutine that runs transactions. noTurnsUntil suspends
	// turns after a stalled holder. shortWaitsUntil shortens lock waits after one has timed out.
	noTurnsUntil, shortWaitsUntil time.Time
	// noQueueUntil disables the single-caller fast path after it was blocked. noLongWaitUntil
	// disables long lock waits after a starving member's long wait has failed.
	noQueueUntil, noLongWaitUntil time.Time
	catalogs                      map[*DB]*catalog
	unpreparable                  unpreparableTexts
	lastTurnHolder                string
	lastPosition                  uint64
	// sizeLimit is MaxMembers, or less after slow transactions.
	sizeLimit int
	// failedBegins counts the transactions in a row that could not begin.
	failedBegins int
}

// NewGroup returns a Group for members at some or all of dbs. Its transactions have the defaults of
// c, but always wait for their branches. If the arguments are invalid, Do returns the error.
func NewGroup(c *client.Client, dbs []*DB, cfg GroupConfig) *Group {
	g := &Group{client: c, dbs: slices.Clone(dbs), cfg: cfg.withDefaults(), err: cfg.Validate()}
	g.queue.wake, g.queue.limit = make(chan struct{}, 1), g.cfg.MaxWaiting
	g.queue.sweepInterval = g.cfg.Timeout / sweepsPerTimeout
	g.sizeLimit = g.cfg.MaxMembers
	if len(dbs) == 0 || slices.Contains(dbs, nil) {
		g.err = fmt.Errorf("%w: a group must have databases, and none may be nil", client.ErrOption)
		return g
	}
	slices.SortFunc(g.dbs, func(a, b *DB) int { return strings.Compare(a.resource, b.resource) })
	for i, db := range g.dbs[1:] {
		if db.resource == g.dbs[i].resource {
			g.err = fmt.Errorf("%w: the group has %s twice", client.ErrOption, db.resource)
		}
	}
	g.catalogs = map[*DB]*catalog{}
	for _, db := range dbs {
		g.catalogs[db] = newCatalog()
	}
	g.unpreparable = unpreparableTexts{maphash.MakeSeed(), map[uint64]*soloRuns{}}
	g.cfg.Setup = maps.Clone(cfg.Setup)
	for name := range cfg.Setup {
		if !slices.ContainsFunc(dbs, func(db *DB) bool { return db.resource == name }) {
			g.err = fmt.Errorf("%w: Setup names %.80q, which is no database of the group",
				client.ErrOption, name)
		}
	}
	return g
}

// Do runs a member, and returns when it has committed or failed. On nil its changes are durable and
// visible, as after InTx. Do returns the same errors as InTx, and also:
//
//	*MemberError     within a client.AbortedError: the member's own statement has failed
//	ErrDuplicate     its key has committed before
//	ErrMember        it is not valid
//	ErrGroupFull     too many members wait
//
// If the outcome is unknown, all members that would have committed get the same id for Await.
//
// If ctx ends while the member is queued, Do returns a rollback immediately. Once the member is
// running, Do waits for the outcome. Within InTx, the member joins that transaction and its error
// rolls the transaction back; a group with Setup rejects such a call. If ctx has a lock or a
// session, the member runs in its own InTx, outside of the serial order.
func (g *Group) Do(ctx context.Context, m *Member) error {
	m.result, m.position = txn.Result{}, 0
	err := cmp.Or(g.err, m.err, g.checkDatabases(m))
	isNested := client.HasTransaction(ctx)
	if err == nil && isNested && len(g.cfg.Setup) > 0 {
		err = fmt.Errorf("%w: a group with Setup cannot join it", client.ErrNested)
	}
	switch {
	case err != nil:
		client.Fail(ctx, err)
		return err
	case isNested, len(client.LockTokens(ctx)) > 0, client.SessionFrom(ctx) != nil:
		return g.doAlone(ctx, m)
	case ctx.Err() != nil:
		return cancelledError(ctx, "")
	}
	err = g.submit(ctx, m)
	if p, ok := errors.AsType[*panicError](err); ok {
		panic(p.Error())
	}
	return err
}

// submit queues a member, and waits for its result.
func (g *Group) submit(ctx context.Context, m *Member) error {
	now := time.Now()
	r := &request{ctx: ctx, member: m, calledAt: now, deadline: now.Add(g.cfg.Timeout),
		maxGroupSize: g.cfg.MaxMembers, done: make(chan error, 1)}
	commits := g.commits.Load()
	isFirst, err := g.queue.add(r)
	if err != nil {
		return err
	}
	if isFirst {
		go g.serve()
	}
	err = g.awaitResult(r)
	g.reportTimeout(r, commits, err)
	return err
}

func (g *Group) awaitResult(r *request) error {
	select {
	case err := <-r.done:
		return err
	case <-r.ctx.Done():
	}
	// If a transaction has taken the request, that transaction or putBack delivers the result.
	if g.queue.remove(r) {
		return r.expiryError()
	}
	return <-r.done
}

func (g *Group) checkDatabases(m *Member) error {
	statements := m.allStatements()
	if len(statements) == 0 {
		return fmt.Errorf("%w: a member must have a statement", ErrMember)
	}
	for _, s := range statements {
		if !slices.Contains(g.dbs, s.db) {
			return fmt.Errorf("%w: %w", ErrMember,
				&MemberError{s.number, errors.New("the DB was not given to NewGroup")})
		}
	}
	return nil
}

// doAlone runs a member in the transaction of ctx, or in a separate one.
func (g *Group) doAlone(ctx context.Context, m *Member) error {
	err := g.client.InTx(ctx, func(ctx context.Context) error {
		for _, db := range g.dbs {
			if sql := g.cfg.Setup[db.resource]; sql != "" {
				if _, err := db.Exec(ctx, sql); err != nil {
					return err
				}
			}
		}
		return m.runIn(ctx)
	}, client.Name(g.cfg.Name), client.Timeout(g.cfg.Timeout), client.Ack(txn.AckApplied),
		client.Report(&m.result))
	if m.result.Outcome == txn.OutcomeRolledBack {
		m.result = txn.Result{}
	}
	return err
}

// serve runs one transaction after the other, until no member is left.
func (g *Group) serve() {
	for {
		isQuiet, ok := g.queue.await()
		if !ok {
			return
		}
		r := &groupRun{Group: g, isQuiet: isQuiet, began: time.Now()}
		r.entries = r.newEntries(g.queue.takeSolo(g.needsSolo))
		r.isSolo = len(r.entries) > 0
		var result txn.Result
		err := g.client.InTx(context.Background(), r.execute, client.Name(g.cfg.Name),
			client.Timeout(g.cfg.Timeout), client.Ack(txn.AckApplied), client.Retry(0),
			client.Report(&result))
		if err == nil {
			g.commits.Add(1)
		}
		g.adaptSize(len(r.entries), time.Since(r.began))
		// The fast path cannot identify the failed statement, so retry on the regular path.
		g.queue.recordContention(len(r.entries) > 1 || r.isQueued && err != nil)
		callers := min(len(r.order)+g.queue.countWaiting(), g.sizeLimit)
		g.deliverResults(r, result, err)
		if err == nil && len(r.order) >= minGatherMembers {
			g.queue.gather(callers, min(time.Since(r.began)/2, maxGatherTime))
		}
	}
}

// The callers of a busy group often return at once with their next members. If the next transaction
// began without them, the callers would split into two halves that wait for each other. So after a
// transaction with minGatherMembers, the group waits for its callers for up to maxGatherTime.
const minGatherMembers, maxGatherTime = 4, 5 * time.Millisecond

// adaptSize shrinks the transactions of slow members to fit well within the timeout. Otherwise,
// under a backlog, every transaction would be full and would time out.
func (g *Group) adaptSize(members int, took time.Duration) {
	switch {
	case took > g.cfg.Timeout/4 && members > 1:
		g.sizeLimit = members / 2
	case took < g.cfg.Timeout/16:
		g.sizeLimit = min(2*g.sizeLimit, g.cfg.MaxMembers)
	}
}

const (
	// turnPause is how long transactions skip the turn lock after its holder has stalled, and may
	// be dead. Under client.GlobalIsolation they keep waiting.
	turnPause = 5 * time.Second
	// maxFailedBegins is how often a transaction may fail to begin before its members fail. One
	// dead connection must not fail all of them.
	maxFailedBegins = 3
)

// deliverResults completes or requeues the members of a finished transaction.
func (g *Group) deliverResults(r *groupRun, result txn.Result, err error) {
	aborted, isAborted := errors.AsType[*client.AbortedError](err)
	switch {
	case errors.Is(err, errNoTurn):
		g.queue.putBack(r.entries)
		return
	case !r.hasBegun:
		g.queue.putBack(r.entries)
		if g.failedBegins++; g.failedBegins >= maxFailedBegins {
			g.failedBegins = 0
			for _, q := range g.queue.takeAll() {
				q.done <- err
			}
		}
		return
	case err == nil, errors.Is(err, errNoneAccepted):
		// A member's failure is final only after the preceding members have committed.
		for _, e := range r.order {
			g.lastPosition++
			e.member.position = g.lastPosition
			if e.state == accepted {
				e.member.result = result
			}
			if e.state == accepted && !r.isSolo {
				g.unpreparable.recordShared(e.member)
			}
			e.finish(e.err)
		}
	case isAborted && r.isQueued &&
		(aborted.SQLState == codeTurnTaken || aborted.SQLState == codeCancelled):
		g.noQueueUntil = time.Now().Add(turnPause)
	case errors.Is(err, errWatchLost):
		for _, e := range r.entries {
			e.lastErr = errors.New(err.Error())
		}
	case isAborted && (aborted.SQLState == codeCancelled || isLockWait(aborted)):
		// A timeout has ended one of gavel's own statements. The members run again.
	case isAborted && (!r.hasWorked || isMemberFault(aborted, r.isQueued)):
		r.isolateCulprit(aborted)
	default:
		for _, e := range r.order {
			if e.state == accepted {
				if !isAborted {
					e.member.result = result
				}
				e.finish(err)
			}
		}
	}
	g.failedBegins = 0
	g.queue.putBack(r.entries)
}

// isMemberFault reports whether a commit may have failed because of what a member has done. The
// other classes of SQLSTATE are about connections, sessions, resources, set-up and the system.
func isMemberFault(a *client.AbortedError, wasQueued bool) bool {
	switch {
	case a.SQLState == "":
		return errors.Is(a, ErrRows)
	case errors.Is(a, pgbranch.ErrOwner):
		return false
	}
	return wasQueued ||
		!slices.Contains([]string{"08", "25", "28", "53", "55", "57", "58", "XX"}, a.SQLState[:2])
}

func cancelledError(ctx context.Context, blockedAt string) error {
	return &client.AbortedError{Cause: txn.CauseClient, Resource: blockedAt,
		Err: fmt.Errorf("pgxtx: the context ended while the member waited: %w", context.Cause(ctx))}
}
