//go:build integration || soak

package isolation_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// spanHook is a client.Tracer that runs code at the start and at the end of spans.
type spanHook func(s client.Span, isEnd bool)

// Start implements client.Tracer.
func (h spanHook) Start(
	ctx context.Context, s client.Span,
) (context.Context, func(client.SpanEnd)) {
	h(s, false)
	return ctx, func(client.SpanEnd) { h(s, true) }
}

func isVote(s client.Span) bool {
	return s.Kind == client.SpanPrepare || s.Kind == client.SpanCommit
}

// beforeVotes runs f when all branches have their watchers, and none is prepared or committed.
func beforeVotes(f func()) client.Option {
	once := sync.OnceFunc(f)
	return client.Trace(spanHook(func(s client.Span, _ bool) {
		if isVote(s) {
			once()
		}
	}))
}

// betweenVotes runs f after the vote of a, and before the vote of b.
func betweenVotes(f func()) client.Option { return aroundSecondVote(false, f) }

// afterVotes runs f before the watchers are confirmed.
func afterVotes(f func()) client.Option { return aroundSecondVote(true, f) }

func aroundSecondVote(atEnd bool, f func()) client.Option {
	hasVoted := make(chan struct{})
	return client.Trace(spanHook(func(s client.Span, isEnd bool) {
		switch {
		case s.Resource == "a" && isEnd:
			close(hasVoted)
		case s.Resource == "b" && isEnd == atEnd:
			<-hasVoted
			f()
		}
	}))
}

// beforeDecision runs f after the watchers are confirmed.
func beforeDecision(f func()) client.Option {
	return client.Trace(spanHook(func(s client.Span, isEnd bool) {
		if s.Kind == client.SpanDecide && !isEnd {
			f()
		}
	}))
}

// commitSteps are the moments at which a schedule interrupts a commit.
var commitSteps = map[string]func(func()) client.Option{
	"before the votes": beforeVotes, "between the votes": betweenVotes,
	"after the votes": afterVotes, "before the decision": beforeDecision,
}

func (s *stage) newPlayWithWatchers(t *testing.T) *play {
	t.Helper()
	s.client = client.New(withoutIsolator(s.decider))
	return s.newPlay(t, client.Serializable)
}

// forEachMethod runs a schedule with marks and with watchers.
func forEachMethod(t *testing.T, run func(*testing.T, *play)) {
	t.Helper()
	t.Run("marks", func(t *testing.T) { run(t, openStage(t).newPlay(t, client.Serializable)) })
	t.Run("watchers", func(t *testing.T) { run(t, openStage(t).newPlayWithWatchers(t)) })
}

const watcherSessions = ` FROM pg_stat_activity WHERE application_name = 'gavel-watcher'
	AND datname = current_database()`

func (p *play) killWatchers(databases ...string) {
	for _, name := range databases {
		testmain.Await(p.t, "the watchers have ended", func() bool {
			return p.isTrue(name, `SELECT count(pg_terminate_backend(pid)) = 0`+watcherSessions)
		})
	}
}

// try makes one attempt.
func (p *play) try(actions ...action) error { return p.attempt(p.t.Context(), nil, actions...) }

// runToEnd calls run, and waits until its prepared branch at b is finished. A branch that
// is still being rolled back could fail the other transaction too.
func (p *play) runToEnd(run func()) {
	const prepared = ` FROM pg_prepared_xacts WHERE database = current_database()`
	hadOne := p.isTrue("b", `SELECT count(*) = 1`+prepared)
	run()
	testmain.Await(p.t, "the branch at b is finished", func() bool {
		return p.isTrue("b", `SELECT count(*) <= $1::bool::int`+prepared, hadOne)
	})
}

// runWriteSkew interrupts the commit of a transaction with a fault and with a second transaction.
// If both commit, the history has a cycle.
func (p *play) runWriteSkew(
	step func(func()) client.Option, fault func(), options ...client.Option,
) (first, second error) {
	options = append(options, step(func() {
		fault()
		p.runToEnd(func() { second = p.try(p.read("b.x"), p.add("a.x")) })
	}))
	first = p.attempt(p.t.Context(), options, p.read("a.x"), p.add("b.x"))
	return first, second
}

func (p *play) wantSerialOrder() {
	p.t.Helper()
	p.wantReport(p.check(true), "no anomaly")
}

func wantConflict(t *testing.T, err error, want bool) {
	t.Helper()
	if isConflict(err) != want || err != nil && !want {
		t.Errorf("error %v, want a conflict: %t", err, want)
	}
}

func TestSerializableRefusesWriteSkewAtEachStep(t *testing.T) {
	s := openStage(t)
	for name, step := range commitSteps {
		t.Run(name, func(t *testing.T) {
			p := s.newPlayWithWatchers(t)
			first, second := p.runWriteSkew(step, func() {})
			p.wantSerialOrder()
			wantConflict(t, first, name == "before the votes")
			wantConflict(t, second, name != "before the votes")
		})
	}
}

func TestSerializableSurvivesLostWatcherAtEachStep(t *testing.T) {
	s := openStage(t)
	for name, step := range commitSteps {
		for _, databases := range []string{"a", "b", "a b"} {
			t.Run(name+" at "+databases, func(t *testing.T) {
				p := s.newPlayWithWatchers(t)
				first, _ := p.runWriteSkew(step,
					func() { p.killWatchers(strings.Fields(databases)...) })
				p.wantSerialOrder()
				wantConflict(t, first, name != "before the decision")
			})
		}
	}
	for name, option := range map[string]client.Option{"delegate": client.Delegate("b"),
		"decided": client.Ack(txn.AckDecided), "key": client.IdempotencyKey(rand.Text(), nil)} {
		t.Run(name, func(t *testing.T) {
			p := s.newPlayWithWatchers(t)
			first, _ := p.runWriteSkew(betweenVotes, func() { p.killWatchers("a") }, option)
			p.wantSerialOrder()
			wantConflict(t, first, true)
			p.commitWith(t.Context(), []client.Option{option}, p.read("a.x"), p.add("b.x"))
			if p.wantSerialOrder(); len(p.plans) != 1 {
				t.Errorf("plans %v, want only the classic plan", p.plans)
			}
		})
	}
	t.Run("within the function", func(t *testing.T) {
		p := s.newPlayWithWatchers(t)
		wantConflict(t, p.try(p.read("a.x"), p.add("b.x"), meanwhile(func() {
			p.commit(p.read("b.x"), p.add("a.x"))
			p.killWatchers("a", "b")
		})), true)
		p.wantSerialOrder()
	})
}

// Without its watcher, a transaction at one database can commit after a writer of its data has
// prepared. PostgreSQL itself must then refuse the third transaction of the cycle.
func TestSerializableSurvivesLostWatcherAtOneDatabase(t *testing.T) {
	forEachMethod(t, testSurvivesLostWatcherAtOneDatabase)
}

func testSurvivesLostWatcherAtOneDatabase(t *testing.T, p *play) {
	wantConflict(t, p.attempt(t.Context(), []client.Option{beforeVotes(func() {
		p.killWatchers("a")
		p.commit(p.add("a.x"), p.add("b.x"))
		p.commit(p.read("b.x"), p.read("a.y"))
	})}, p.read("a.x"), p.add("a.y")), true)
	p.wantSerialOrder()
}

// The database b applies an effect before its cause. Its own conflict detection sees no cycle.
func TestSerializableOrdersReaderAtOneDatabase(t *testing.T) {
	forEachMethod(t, testOrdersReaderAtOneDatabase)
}

func testOrdersReaderAtOneDatabase(t *testing.T, p *play) {
	p.commitHeld(txn.PlanClassic, p.add("a.x"), p.add("b.x"))
	testmain.Await(t, "the cause is applied at a", func() bool {
		return p.isTrue("a", `SELECT vals <> '{}' FROM list WHERE name = 'x'`)
	})
	p.commitWith(t.Context(), planOptions(txn.PlanParallel, ""), p.read("a.x"), p.add("b.y"))
	var commit string
	err := p.pools["b"].QueryRow(t.Context(), `SELECT format('COMMIT PREPARED %L', gid)
		FROM pg_prepared_xacts WHERE database = current_database()
		ORDER BY age(transaction) LIMIT 1`).Scan(&commit)
	if err != nil {
		t.Fatal(err)
	}
	p.exec("b", commit)
	for _, options := range [][]client.Option{nil, {client.ReadOnly()}} {
		wantConflict(t, p.attempt(t.Context(), options, p.read("b.y"), p.read("b.x")), true)
	}
	p.wantSerialOrder()
}

func TestSerializableRollsBackUnknownVote(t *testing.T) {
	r := rig.New(t, rig.Config{Schema: []string{listSchema},
		Databases: []rig.DatabaseConfig{{Name: "a"}, {Name: "b", Proxy: true}}})
	// The coordinator bypasses the proxy, so its own probes cannot trigger the fault.
	b := r.Database("b")
	p := openStageAt(t, r, withResourceAt(t, 1, child.URLsFor(b.AdminURL()).Resource)).
		newPlayWithWatchers(t)
	// The second transaction sends the first PREPARE.
	b.Proxy.Arm(proxy.Fault{Statement: proxy.Prepare, Act: proxy.LoseReply, Skip: 1})
	first, _ := p.runWriteSkew(betweenVotes, func() { p.killWatchers("a") })
	p.wantSerialOrder()
	if a, ok := errors.AsType[*client.AbortedError](first); !ok || a.Cause != txn.CauseVoteUnknown {
		t.Errorf("error %v, want a rollback for an unknown vote", first)
	}
}

// A recovered branch keeps its predicate locks, but not the conflict with its watcher.
func TestSerializableSurvivesRestartAtEachStep(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{Private: true}, "b")
	s := openStageAt(t, r)
	for name, step := range commitSteps {
		t.Run(name, func(t *testing.T) {
			p := s.newPlayWithWatchers(t)
			first, _ := p.runWriteSkew(step, func() {
				if err := r.Database("a").Server().Restart(t.Context()); err != nil {
					t.Error(err)
				}
				p.pools["a"].Reset()
			})
			p.wantSerialOrder()
			if first == nil && name != "before the decision" {
				t.Error("the transaction has committed without its watcher")
			}
		})
	}
}

// T's watcher still answers at the old primary, while U overwrites T's read at the new primary.
// V closes the cycle T → U → V → T. T's votes arrive before the coordinator knows of the failover.
func TestSerializableSurvivesLiveOldPrimary(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{Standby: rig.SyncStandby}, "b", "c")
	p, a := openStageAt(t, r).newPlayWithWatchers(t), r.Database("a")
	// The new primary gets no standby.
	err := a.Standby.Configure(t.Context(), map[string]string{"synchronous_standby_names": ""})
	rig.Must(t, err)
	votesOfU := newCommitHold()
	defer votesOfU.release()
	var errU error
	failOver := func() {
		if err := a.Standby.Promote(t.Context()); err != nil {
			t.Error(err)
		}
		p.connectTo(t, "a", formatAppURL(a.Standby, a.Database))
		p.admins["a"] = newStagePool(t, "a", a.Standby.DSN(a.Database))
		p.background.Go(func() {
			wait := beforeDecision(func() { _ = votesOfU.wait(t.Context()) })
			errU = p.attempt(t.Context(), []client.Option{wait}, p.add("a.x"), p.read("c.x"))
		})
		testmain.Await(t, "U is prepared", votesOfU.isHolding)
		p.killWatchers("c")
		p.commit(p.add("c.x"), p.read("b.x"))
	}
	p.holdCommits("a")
	wantConflict(t, p.attempt(t.Context(), []client.Option{betweenVotes(failOver),
		client.Ack(txn.AckDecided)}, p.read("a.x"), p.add("b.x")), false)
	a.Server().Kill()
	a.Proxy.SetTarget(fmt.Sprint("127.0.0.1:", a.Standby.Port()))
	votesOfU.release()
	p.awaitApplied()
	testmain.Await(t, "the coordinator knows the new primary", func() bool {
		return p.try(p.read("a.x"), p.read("c.x")) == nil
	})
	p.wantSerialOrder()
	wantConflict(t, errU, true)
}

// TestSerializableSurvivesExhaustedMemory fills PostgreSQL's tables for conflict detection.
func TestSerializableSurvivesExhaustedMemory(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{Settings: map[string]string{
		"max_connections": "30", "max_prepared_transactions": "30", "autovacuum": "off",
		"max_pred_locks_per_transaction": "10", "max_pred_locks_per_page": "1000",
		"max_pred_locks_per_relation": "1000000"}}, "b")
	s := openStageAt(t, r)
	s.newPlay(t, "").exec("a", `INSERT INTO cell SELECT generate_series(1, 100000)`)
	for name, isReadFirst := range map[string]bool{"after": true, "before": false} {
		t.Run("summary "+name+" the read", func(t *testing.T) {
			p := s.newPlayWithWatchers(t)
			actions := []action{p.read("a.y"), meanwhile(func() {
				p.commit(p.read("b.x"), p.add("a.x"))
				p.summarizeCommits()
			}), p.read("a.x"), p.add("b.x")}
			if isReadFirst {
				actions[0], actions[2] = actions[2], actions[0]
			}
			wantConflict(t, p.try(actions...), true)
			p.wantSerialOrder()
		})
	}
	for name, step := range commitSteps {
		t.Run("no memory "+name, func(t *testing.T) {
			p := s.newPlayWithWatchers(t)
			release := func() {}
			// Either transaction may fail, for lack of memory or by a conflict.
			_, _ = p.runWriteSkew(step, func() { release = p.exhaustPredicateLocks() })
			release()
			p.wantSerialOrder()
		})
	}
	t.Run("no memory for the watcher", func(t *testing.T) {
		p := s.newPlayWithWatchers(t)
		p.killWatchers("a")
		release := func() {}
		err := p.try(p.read("a.x"), p.add("b.x"),
			meanwhile(func() { release = p.exhaustPredicateLocks() }))
		if release(); pgbranch.SQLState(err) != "53200" {
			t.Errorf("error %v, want out of shared memory", err)
		}
		p.wantSerialOrder()
	})
}

// summarizeCommits makes the database a drop the details of its committed transactions. It has room
// for 10 transactions for each backend and prepared slot.
func (p *play) summarizeCommits() {
	const hasSummary = `SELECT EXISTS (SELECT FROM pg_locks WHERE mode = 'SIReadLock'
		AND relation = 'list_pkey'::regclass AND virtualtransaction = '-1/0')`
	p.exec("a", strings.Repeat("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT; COMMIT;", 2000))
	if !p.isTrue("a", hasSummary) {
		p.t.Error("no predicate lock was summarized")
	}
}

// exhaustPredicateLocks holds all predicate locks of the database a until release.
func (p *play) exhaustPredicateLocks() (release func()) {
	conn, err := p.pools["a"].Acquire(p.t.Context())
	if err != nil {
		p.t.Error(err)
		return func() {}
	}
	// With the savepoint, the locks outlast the error.
	_, err = conn.Exec(p.t.Context(), `BEGIN ISOLATION LEVEL SERIALIZABLE;
		SET LOCAL enable_seqscan = off; SAVEPOINT fill; SELECT sum(n) FROM cell WHERE id > 0`)
	if pgbranch.SQLState(err) != "53200" {
		p.t.Errorf("error %v, want out of shared memory", err)
	}
	return func() {
		defer conn.Release()
		if _, err := conn.Exec(p.t.Context(), "ROLLBACK"); err != nil {
			p.t.Error(err)
		}
	}
}
