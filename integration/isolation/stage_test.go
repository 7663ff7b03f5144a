//go:build integration || soak

package isolation_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// stageLists are the lists of a stage, in the order in which transactions lock them.
var stageLists = []string{"a.x", "a.y", "a.z", "b.x", "b.y", "b.z"}

// stage adds hooks to an installation's embedded coordinator and pools, so a schedule can hold
// commits.
type stage struct {
	*rig.Rig
	client  *client.Client
	decider client.Decider
	// pools have the application's connections, and admins the superuser's.
	pools, admins map[string]*pgxpool.Pool
	dbs           map[string]*pgxtx.DB
	hold          atomic.Pointer[commitHold]
	// afterValidation runs once, when the database a has validated some marks.
	afterValidation atomic.Pointer[func()]
	// betweenExports runs once, after an export at a and before the export at b.
	betweenExports atomic.Pointer[func()]
	// beforeLogSync runs once, before the log makes records durable.
	beforeLogSync atomic.Pointer[func()]
	// isLagging makes the database b commit prepared branches later than a.
	isLagging atomic.Bool
	// isChosen is true if the operator has chosen the database a as the delegate.
	isChosen bool
}

func openStage(t *testing.T) *stage {
	t.Helper()
	return openStageAt(t, borrowRig(t))
}

func openStageAt(t *testing.T, r *rig.Rig, edits ...func(*coordinator.Config)) *stage {
	t.Helper()
	s := &stage{Rig: r, pools: map[string]*pgxpool.Pool{}, admins: map[string]*pgxpool.Pool{},
		dbs: map[string]*pgxtx.DB{}}
	for _, d := range r.Databases {
		s.connectTo(t, d.Name, d.AppURL())
		s.admins[d.Name] = d.Admin
	}
	c, err := r.OpenEmbedded(t.Context(), append(edits, s.addHooks)...)
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, c.Close()) })
	rig.Must(t, rig.AwaitResources(t.Context(), c, r.Names()...))
	s.decider = heldCoordinator{c.Coordinator, s}
	s.client = client.New(s.decider)
	return s
}

func (s *stage) addHooks(config *coordinator.Config) {
	config.FS = vfs.Hooked(vfs.OS(), func(c vfs.Call) error {
		if c.Op == vfs.OpDatasync {
			runOnce(&s.beforeLogSync)
		}
		return nil
	})
	for i, r := range config.Resources {
		config.Resources[i].Manager = heldResource{r.Manager.(*postgres.Resource), s, r.Name}
	}
}

// connectTo sets the URL at which transactions reach a database.
func (s *stage) connectTo(t *testing.T, name, url string) {
	t.Helper()
	s.pools[name] = newStagePool(t, name, url)
	s.dbs[name] = pgxtx.New(name, s.pools[name])
}

// withResourceAt makes the coordinator reach a database at another URL.
func withResourceAt(t *testing.T, index int, url string) func(*coordinator.Config) {
	return func(config *coordinator.Config) {
		manager, err := postgres.New(postgres.Config{Name: config.Resources[index].Name, DSN: url})
		rig.Must(t, err)
		t.Cleanup(func() { rig.Must(t, manager.Close()) })
		config.Resources[index].Manager = manager
	}
}

// beforeConnection is a key of a context. Its value is a func(*pgx.Conn) that runs before the
// transaction gets a connection to the named database.
type beforeConnection string

func newStagePool(t *testing.T, name, dsn string) *pgxpool.Pool {
	t.Helper()
	conf, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	// The level Strict takes a second connection for a moment.
	conf.MaxConns = writers + 2*readers
	conf.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) {
		if f, ok := ctx.Value(beforeConnection(name)).(func(*pgx.Conn)); ok {
			f(conn)
		}
		return true, nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// commitHold keeps decided transactions from being applied at some databases. It also keeps the
// commit of a delegate from the coordinator.
type commitHold struct {
	databases         []string
	reached, released chan struct{}
	reach, release    func()
}

func newCommitHold(databases ...string) *commitHold {
	h := &commitHold{databases: databases, reached: make(chan struct{}),
		released: make(chan struct{})}
	h.reach = sync.OnceFunc(func() { close(h.reached) })
	h.release = sync.OnceFunc(func() { close(h.released) })
	return h
}

// wait returns when the hold is released.
func (h *commitHold) wait(ctx context.Context) error {
	h.reach()
	select {
	case <-h.released:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isHolding reports whether a commit waits. A nil hold has none.
func (h *commitHold) isHolding() bool {
	isClosed := func(c chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	return h != nil && isClosed(h.reached) && !isClosed(h.released)
}

// commitLag widens the time in which a commit is half applied.
const commitLag = 5 * time.Millisecond

// heldResource commits after the hold and the lag of its stage.
type heldResource struct {
	*postgres.Resource
	stage *stage
	name  string
}

// Commit implements participant.Resource.
func (r heldResource) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if h := r.stage.hold.Load(); h != nil && slices.Contains(h.databases, r.name) {
		if err := h.wait(ctx); err != nil {
			return nil, err
		}
	}
	if r.name == "b" && r.stage.isLagging.Load() && !pause.For(ctx, commitLag) {
		return nil, ctx.Err()
	}
	return r.Resource.Commit(ctx, f, b)
}

// ValidateMarks implements participant.Isolator.
func (r heldResource) ValidateMarks(ctx context.Context, marks []string) ([]bool, error) {
	valid, err := r.Resource.ValidateMarks(ctx, marks)
	if r.name == "a" && len(marks) > 0 {
		runOnce(&r.stage.afterValidation)
	}
	return valid, err
}

func runOnce(hook *atomic.Pointer[func()]) {
	if f := hook.Swap(nil); f != nil {
		(*f)()
	}
}

// probeTimeout is how long the coordinator may take to let a transaction go on during a hold. After
// that the hold is released, so a slow machine cannot fail a test.
const probeTimeout = 50 * time.Millisecond

// heldCoordinator releases a hold once the coordinator has made a transaction wait for it. If it
// lets the transaction go on, the hold stays, and the transaction shows the anomaly.
type heldCoordinator struct {
	*coordinator.Coordinator
	stage *stage
}

// intentFirst is a key of a context. Its value is a *commitHold that keeps the votes back until the
// coordinator has the intent. The SDK sends both in parallel, and votes that arrive first lead to
// the classic plan.
type intentFirst struct{}

// Commit implements client.Decider.
func (c heldCoordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if h, ok := ctx.Value(intentFirst{}).(*commitHold); ok {
		if r.Intent {
			defer h.release()
		} else if err := h.wait(ctx); err != nil {
			return txn.Result{}, err
		}
	}
	isDecided := slices.ContainsFunc(r.Votes, func(v txn.BranchVote) bool {
		return v.Vote == txn.VoteCommitted
	})
	if h := c.stage.hold.Load(); h != nil && isDecided {
		if err := h.wait(ctx); err != nil {
			return txn.Result{}, err
		}
	}
	return c.Coordinator.Commit(ctx, r)
}

// AwaitCommits implements client.CommitAwaiter.
func (c heldCoordinator) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	if h := c.stage.hold.Load(); h.isHolding() {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		if c.Coordinator.AwaitCommits(probe, b) == nil {
			return nil
		}
		h.release()
	}
	return c.Coordinator.AwaitCommits(ctx, b)
}

// CheckRead implements client.Snapshotter.
func (c heldCoordinator) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	if h := c.stage.hold.Load(); h.isHolding() {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		if behind, err := c.Coordinator.CheckRead(probe, r); err == nil && len(behind) == 0 {
			return nil, nil
		}
		h.release()
	}
	return c.Coordinator.CheckRead(ctx, r)
}

// OpenSnapshots implements client.Isolator.
func (c heldCoordinator) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (txn.SnapshotLease, error) {
	if h := c.stage.hold.Load(); h.isHolding() {
		// The first call must also connect, which takes longer than probeTimeout.
		defer time.AfterFunc(10*probeTimeout, h.release).Stop()
	}
	return c.Coordinator.OpenSnapshots(ctx, r)
}

// play is one history on a stage. It is safe for concurrent use.
type play struct {
	*stage
	client *client.Client
	t      *testing.T
	level  client.Level
	// options are those of every transaction.
	options []client.Option
	// now counts begins and ends, and value is the last one that was appended.
	now, value atomic.Int64
	background sync.WaitGroup

	mu      sync.Mutex
	history cycles.History
	// plans counts committed transactions.
	plans map[txn.Plan]int
}

// newPlay empties the lists. Its transactions have a level over databases, which may be empty.
func (s *stage) newPlay(t *testing.T, level client.Level) *play {
	t.Helper()
	p := &play{stage: s, client: s.client, t: t, level: level, plans: map[txn.Plan]int{}}
	if p.hasSnapshots() {
		p.options = append(p.options, client.GlobalIsolation(level, s.dbs["a"], s.dbs["b"]))
	} else if level != "" {
		p.options = append(p.options, client.GlobalIsolation(level))
	}
	for _, pool := range s.pools {
		if _, err := pool.Exec(t.Context(), `UPDATE list SET vals = '{}'`); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(p.join)
	return p
}

func (p *play) hasSnapshots() bool {
	return p.level == client.RepeatableRead || p.level == client.Strict
}

// holdCommits begins a hold at some databases. It ends with the play at the latest.
func (p *play) holdCommits(databases ...string) *commitHold {
	h := newCommitHold(databases...)
	p.hold.Store(h)
	return h
}

// join ends the hold, and waits for the transactions in the background.
func (p *play) join() {
	if h := p.hold.Swap(nil); h != nil {
		h.release()
	}
	p.background.Wait()
}

// action is a step of a transaction. It adds what it did and saw to the record.
type action func(ctx context.Context, record *cycles.Txn) error

func (p *play) locate(list string) (db *pgxtx.DB, name string) {
	database, name, _ := strings.Cut(list, ".")
	return p.dbs[database], name
}

func (p *play) read(list string) action { return p.query(readSQL, list) }

// lock also reads the list.
func (p *play) lock(list string) action { return p.query(lockSQL, list) }

func (p *play) query(sql, list string) action {
	return func(ctx context.Context, record *cycles.Txn) error {
		db, name := p.locate(list)
		op := cycles.Op{List: list, Read: true}
		if err := db.QueryRow(ctx, sql, name).Scan(&op.Seen); err != nil {
			return err
		}
		record.Ops = append(record.Ops, op)
		return nil
	}
}

// lockAdvisory takes an advisory lock that is named after the list. Its branch only reads.
func (p *play) lockAdvisory(list string) action {
	return func(ctx context.Context, _ *cycles.Txn) error {
		db, name := p.locate(list)
		_, err := db.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext($1))`, name)
		return err
	}
}

// add appends a new value without reading the list.
func (p *play) add(list string) action {
	return func(ctx context.Context, record *cycles.Txn) error {
		db, name := p.locate(list)
		value := int(p.value.Add(1))
		record.Ops = append(record.Ops, cycles.Op{List: list, Value: value})
		_, err := db.Exec(ctx, appendSQL, name, value)
		return err
	}
}

// meanwhile runs f between two statements, in the first attempt of the transaction only.
func meanwhile(f func()) action {
	once := sync.OnceFunc(f)
	return func(context.Context, *cycles.Txn) error { once(); return nil }
}

// attempt runs a transaction, and adds each call of its function to the history.
func (p *play) attempt(ctx context.Context, options []client.Option, actions ...action) error {
	var result txn.Result
	var calls cycles.History
	began := p.now.Add(1)
	err := p.client.InTx(ctx, func(ctx context.Context) error {
		calls = append(calls, cycles.Txn{Outcome: cycles.Aborted, Began: began})
		for _, do := range actions {
			if err := do(ctx, &calls[len(calls)-1]); err != nil {
				return err
			}
		}
		return nil
	}, slices.Concat(p.options, options, []client.Option{client.Report(&result)})...)
	ended := p.now.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		calls[len(calls)-1].Outcome = cycles.Committed
		p.plans[result.Plan]++
	}
	for _, call := range calls {
		call.Name, call.Ended = fmt.Sprint("T", len(p.history)+1), ended
		p.history = append(p.history, call)
	}
	return err
}

// addCommitted adds a transaction that has not run through attempt to the history.
func (p *play) addCommitted(record cycles.Txn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	record.Name = cmp.Or(record.Name, fmt.Sprint("T", len(p.history)+1))
	record.Outcome, record.Ended = cycles.Committed, p.now.Add(1)
	p.history = append(p.history, record)
}

// commit runs a transaction that must commit, if need be after conflicts.
func (p *play) commit(actions ...action) { p.commitWith(p.t.Context(), nil, actions...) }

func (p *play) commitWith(ctx context.Context, options []client.Option, actions ...action) {
	options = append(slices.Clone(options), client.Retry(10))
	if err := p.attempt(ctx, options, actions...); err != nil {
		p.t.Error(err)
	}
}

// awaitApplied waits until every transaction has ended at every database.
func (p *play) awaitApplied() {
	p.t.Helper()
	p.join()
	for name := range p.pools {
		testmain.Await(p.t, "nothing is prepared at "+name, func() bool {
			return p.isTrue(name, `SELECT count(*) = 0 FROM pg_prepared_xacts
				WHERE database = current_database()`)
		})
	}
}

// check reads all lists once every commit is applied, and returns what the history shows.
func (p *play) check(realTime bool) *cycles.Report {
	p.t.Helper()
	p.awaitApplied()
	var reads []action
	for _, list := range stageLists {
		reads = append(reads, p.read(list))
	}
	p.commit(reads...)
	report, err := cycles.Check(p.history, realTime)
	if err != nil {
		p.t.Fatal(err)
	}
	return report
}

// exec runs SQL as the superuser. It may be called on any goroutine.
func (p *play) exec(database, sql string) {
	if _, err := p.admins[database].Exec(p.t.Context(), sql); err != nil {
		p.t.Error(err)
	}
}

// isTrue asks a database outside of every transaction. An error fails the test and ends a wait.
func (p *play) isTrue(database, sql string, args ...any) (yes bool) {
	if err := p.admins[database].QueryRow(p.t.Context(), sql, args...).Scan(&yes); err != nil {
		p.t.Error(err)
		return true
	}
	return yes
}
