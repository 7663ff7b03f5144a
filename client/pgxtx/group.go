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
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// GroupConfig refines a [Group]. The zero value has the defaults.
type GroupConfig struct {
	// Name is the label of the shared transactions. Groups of one name take turns at each
	// database, also between processes, so they have one serial order. Give groups that share no
	// rows different names. Defaults to "group".
	Name string
	// MaxMembers bounds the members of one transaction. Defaults to 256, at most 4,096.
	MaxMembers int
	// MaxWaiting bounds the members that wait for a transaction, and separately those that wait for
	// a lock. Beyond it the error of Do wraps [ErrGroupFull]. Defaults to 4,096.
	MaxWaiting int
	// Patience is how long a transaction waits for a lock that another one holds. It then goes on
	// without the member that needs the lock, which is tried again later. Defaults to 50 ms.
	Patience time.Duration
	// Timeout bounds how long a member waits, to within 1 %, and is the client.Timeout of each
	// transaction. If this process dies, rows stay locked for as long. A statement may take a tenth
	// of it, unless the session has a statement_timeout. Defaults to 10 s.
	Timeout time.Duration
	// Setup has SQL that begins each transaction, by the names of resources, such as the SET LOCAL
	// that names a tenant. Defaults to none.
	Setup map[string]string
}

const (
	maxGroupMembers = 4096
	// statementShare is how many statements, or waits for a turn, fit into the timeout.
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

// ErrGroupFull is wrapped by the error of a member that was not taken, because too many wait.
var ErrGroupFull = errors.New("pgxtx: too many members wait for the group")

// Group lets concurrent transactions share one global transaction, with one PREPARE and one COMMIT
// PREPARED at each database. While one runs, the next gathers; no timer delays a member.
//
//	var m pgxtx.Member
//	m.QueueExactly(bankA, 1, debit, amount, from)
//	m.QueueExactly(bankB, 1, credit, amount, to)
//	err := group.Do(ctx, &m)
//
// Each member commits at all of its databases or at none, whatever crashes. The results and
// failures of a Group's members are those of one serial order, the same at every database. A member
// that fails changes nothing, and fails no other. Towards all other transactions the level is READ
// COMMITTED: at each database, or across them if the client has that client.GlobalIsolation.
//
// SQL can notice the difference: statements may run several times, and members share now() and the
// transaction's number. Values of the context reach neither the pool nor a tracer. docs/groups.md
// has all differences.
//
// A Group is safe for concurrent use, and needs no Close: it has a goroutine only while members
// wait. It needs all its databases for every member. It takes one connection of each pool, and a
// second one while statements are slow or wait for locks.
type Group struct {
	client *client.Client
	// dbs are in the order of their names.
	dbs []*DB
	cfg GroupConfig
	// err is the fault of the arguments of NewGroup.
	err   error
	queue groupQueue

	// These belong to the goroutine that runs transactions. noTurnsUntil follows a turn that was
	// not free in time, and impatientUntil a lock that was not.
	noTurnsUntil, impatientUntil time.Time
	// noQueueUntil follows a single caller that had to wait, and noLongWaitUntil a starving member
	// that has waited in vain.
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
// c, but always wait for their branches. Do returns the faults of the arguments.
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
// visible, as after InTx. The errors are those of InTx, and:
//
//	*MemberError     within a client.AbortedError: the member's own statement has failed
//	ErrDuplicate     its key has committed before
//	ErrMember        it is not valid
//	ErrGroupFull     too many members wait
//
// An unknown outcome is that of all members which were to commit, with one id for Await.
//
// If ctx ends while the member waits, it is rolled back at once. In a transaction that runs, Do
// waits for the outcome. Within InTx the member joins that transaction, and an error rolls that
// back; with Setup that is refused. With a lock or a session in ctx it runs alone, as by InTx,
// outside of the serial order.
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
		return cancelledError(ctx)
	}
	err = g.submit(ctx, m)
	if p, ok := errors.AsType[*panicError](err); ok {
		panic(p.Error())
	}
	return err
}

// submit queues a member, and waits for its answer.
func (g *Group) submit(ctx context.Context, m *Member) error {
	now := time.Now()
	r := &request{ctx: ctx, member: m, called: now, deadline: now.Add(g.cfg.Timeout),
		maxCompany: g.cfg.MaxMembers, done: make(chan error, 1)}
	isFirst, err := g.queue.add(r)
	if err != nil {
		return err
	}
	if isFirst {
		go g.serve()
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
	}
	// A transaction that has taken the request answers it, or ends it when it puts it back.
	if g.queue.remove(r) {
		return r.whyOver()
	}
	return <-r.done
}

func (g *Group) checkDatabases(m *Member) error {
	statements := m.all()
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
		g.adaptSize(len(r.entries), time.Since(r.began))
		// The queued path does not tell which statement has failed, so the member takes the other.
		g.queue.noteCompany(len(r.entries) > 1 || r.isQueued && err != nil)
		g.settle(r, result, err)
	}
}

// adaptSize keeps transactions of slow members well within the timeout. Under a backlog all would
// be full, and none would commit.
func (g *Group) adaptSize(members int, took time.Duration) {
	switch {
	case took > g.cfg.Timeout/4 && members > 1:
		g.sizeLimit = members / 2
	case took < g.cfg.Timeout/16:
		g.sizeLimit = min(2*g.sizeLimit, g.cfg.MaxMembers)
	}
}

const (
	// turnPause is for how long transactions take no turn after one was not free: its holder may
	// be dead. Under client.GlobalIsolation they keep waiting.
	turnPause = 5 * time.Second
	// maxFailedBegins is how often a transaction may fail to begin before its members fail. One
	// dead connection must not fail all of them.
	maxFailedBegins = 3
)

// settle answers the members of a transaction that has ended, or lets them wait again.
func (g *Group) settle(r *groupRun, result txn.Result, err error) {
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
		// Only now is it certain that the members before a failed one have happened.
		for _, e := range r.order {
			g.lastPosition++
			e.member.position = g.lastPosition
			if e.state == accepted {
				e.member.result = result
			}
			if e.state == accepted && !r.isSolo {
				g.unpreparable.noteShared(e.member)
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
		// A limit of time has ended one of gavel's own statements. The members run again.
	case isAborted && (!r.hasWorked || isMemberToBlame(aborted, r.isQueued)):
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

// isMemberToBlame reports whether a commit may have failed because of what a member has done. The
// other classes of SQLSTATE are about connections, sessions, resources, set-up and the system.
func isMemberToBlame(a *client.AbortedError, wasQueued bool) bool {
	switch {
	case a.SQLState == "":
		return errors.Is(a, ErrRows)
	case errors.Is(a, pgbranch.ErrOwner):
		return false
	}
	return wasQueued ||
		!slices.Contains([]string{"08", "25", "28", "53", "55", "57", "58", "XX"}, a.SQLState[:2])
}

func cancelledError(ctx context.Context) error {
	return &client.AbortedError{Cause: txn.CauseClient,
		Err: fmt.Errorf("pgxtx: the context ended while the member waited: %w", context.Cause(ctx))}
}
