//go:build integration || soak

package isolation_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// globalLevels are the levels of client.GlobalIsolation below Serializable, the weakest first.
var globalLevels = []client.Level{"", client.ReadCommitted, client.RepeatableRead, client.Strict}

func levelName(l client.Level) string { return cmp.Or(string(l), "default") }

// planOptions has a transaction with two writers decided by a plan.
func planOptions(plan txn.Plan, delegate string) []client.Option {
	switch plan {
	case txn.PlanParallel:
		return []client.Option{client.Ack(txn.AckDecided)}
	case txn.PlanDelegate:
		return []client.Option{client.Delegate(delegate)}
	}
	return nil
}

var allPlans = []txn.Plan{txn.PlanClassic, txn.PlanParallel, txn.PlanDelegate}

// scenario is an order of statements and commits that provokes an anomaly.
type scenario struct {
	name    string
	anomaly cycles.Class
	// ruledOutFrom is the weakest level without the anomaly. Empty means that all levels have it.
	ruledOutFrom client.Level
	run          func(*play)
}

func scenarios() []scenario {
	all := []scenario{
		{"unguarded update", cycles.LostUpdate, client.RepeatableRead, stageUnguardedUpdate},
		{"repeated read", cycles.Changed, client.RepeatableRead, stageRepeatedRead},
		{"commit between reads", cycles.Fractured, client.RepeatableRead, stageCommitBetweenReads},
		{"two commits between reads", cycles.GSingle, client.RepeatableRead, stageTwoCommits},
		{"effect without its cause", cycles.GSingle, client.Strict, stageEffectWithoutCause},
		{"acknowledged commit", cycles.Stale, client.Strict, stageAcknowledgedCommit},
		{"write skew", cycles.G2, "", func(p *play) { stageWriteSkew(p, "a.x", "b.x") }},
	}
	for _, plan := range allPlans {
		all = append(all,
			scenario{fmt.Sprint("half applied, ", plan), cycles.Vanished, client.ReadCommitted,
				func(p *play) { stageHalfApplied(p, plan) }},
			scenario{fmt.Sprint("guarded update, ", plan), cycles.LostUpdate, client.ReadCommitted,
				func(p *play) { stageGuardedUpdate(p, plan) }})
	}
	return all
}

// commitHeld starts a transaction, and returns when it is decided and not applied at b.
func (p *play) commitHeld(plan txn.Plan, actions ...action) *commitHold {
	ctx, hold := p.t.Context(), p.holdCommits("b")
	if p.expectedPlan(plan) == txn.PlanParallel {
		ctx = context.WithValue(ctx, intentFirst{}, newCommitHold())
	}
	options := planOptions(plan, "a")
	if p.isChosen && plan == txn.PlanDelegate {
		options = nil
	}
	p.background.Go(func() { p.commitWith(ctx, options, actions...) })
	testmain.Await(p.t, "the commit is held", hold.isHolding)
	return hold
}

// expectedPlan returns the plan that the options of a plan lead to at the level of the play.
func (p *play) expectedPlan(plan txn.Plan) txn.Plan {
	if p.level == client.Serializable {
		return txn.PlanClassic
	}
	if p.isChosen {
		return txn.PlanDelegate
	}
	if plan == txn.PlanParallel && p.level == client.ReadCommitted {
		// A transaction that has passed a barrier gets no intent (rule B6). AckDecided still holds.
		return txn.PlanClassic
	}
	return plan
}

// wantPlan makes sure that the coordinator has agreed to the plan of a scenario.
func (p *play) wantPlan(plan txn.Plan) {
	p.t.Helper()
	plan = p.expectedPlan(plan)
	if p.join(); p.plans[plan] == 0 {
		p.t.Errorf("transactions by plan: %v, want one of %s", p.plans, plan)
	}
}

// stageHalfApplied reads a and then b, while a commit is applied only at a.
func stageHalfApplied(p *play, plan txn.Plan) {
	p.commitHeld(plan, p.add("a.x"), p.add("b.x"))
	testmain.Await(p.t, "the commit is applied at a", func() bool {
		return p.isTrue("a", `SELECT vals <> '{}' FROM list WHERE name = 'x'`)
	})
	p.commit(p.read("a.x"), p.read("b.x"), p.add("b.y"))
	p.wantPlan(plan)
}

// stageGuardedUpdate gets a lock at a while its previous holder is not applied at b.
func stageGuardedUpdate(p *play, plan txn.Plan) {
	hold := p.commitHeld(plan, p.lock("a.x"), p.read("b.x"), p.add("b.x"))
	p.commit(p.lock("a.x"), p.read("b.x"), meanwhile(hold.release), p.add("b.x"))
	p.wantPlan(plan)
}

func stageUnguardedUpdate(p *play) {
	p.commit(p.read("b.x"), meanwhile(func() {
		p.commit(p.read("b.x"), p.add("a.x"), p.add("b.x"))
	}), p.add("a.y"), p.add("b.x"))
}

func stageRepeatedRead(p *play) {
	p.commit(p.read("a.x"), meanwhile(func() { p.commit(p.add("a.x"), p.add("b.x")) }),
		p.read("a.x"), p.add("b.y"))
}

func stageCommitBetweenReads(p *play) {
	p.commit(p.read("a.x"), meanwhile(func() { p.commit(p.add("a.x"), p.add("b.x")) }),
		p.read("b.x"), p.add("b.y"))
}

// stageTwoCommits sees the second of two transactions, which has read the first.
func stageTwoCommits(p *play) {
	p.commit(p.read("a.x"), meanwhile(func() {
		p.commit(p.add("a.x"), p.add("b.z"))
		p.commit(p.read("a.x"), p.add("a.z"), p.add("b.x"))
	}), p.read("b.x"), p.add("b.y"))
}

// stageEffectWithoutCause commits a cause at a, and then its effect at b.
func stageEffectWithoutCause(p *play) {
	ctx := p.betweenDatabases(p.hasSnapshots(), func() {
		p.commit(p.add("a.x"))
		p.commit(p.read("a.x"), p.add("b.x"))
	})
	p.commitWith(ctx, nil, p.read("a.x"), p.read("b.x"), p.add("b.y"))
}

// betweenDatabases returns a context in which f runs once: after a transaction has begun at a, and
// before it begins at b.
func (p *play) betweenDatabases(hasSnapshots bool, f func()) context.Context {
	if p.level == client.Strict {
		// TestExportedSnapshotsKeepTheirLevel has the schedule for the coordinator's snapshots.
		p.client = client.New(withoutIsolator(p.decider))
	}
	var session atomic.Uint32
	once := sync.OnceFunc(func() {
		if hasSnapshots {
			p.awaitSnapshot("a", &session)
		}
		f()
	})
	ctx := context.WithValue(p.t.Context(), beforeConnection("a"), func(conn *pgx.Conn) {
		session.CompareAndSwap(0, conn.PgConn().PID())
	})
	return context.WithValue(ctx, beforeConnection("b"), func(*pgx.Conn) { once() })
}

// awaitSnapshot waits until a session has one. It may run on any goroutine, because snapshots are
// opened in parallel.
func (p *play) awaitSnapshot(database string, session *atomic.Uint32) {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	if err := pause.Until(ctx, time.Millisecond, func() (bool, error) {
		return p.isTrue(database, `SELECT count(*) > 0 FROM pg_stat_activity WHERE pid = $1
			AND state = 'idle in transaction' AND backend_xmin IS NOT NULL`, session.Load()), nil
	}); err != nil {
		p.t.Errorf("wait for the snapshot of %s: %v", database, err)
	}
}

// stageAcknowledgedCommit begins after a commit that is acknowledged and applied nowhere.
func stageAcknowledgedCommit(p *play) {
	hold := p.holdCommits("a", "b")
	p.commitWith(p.t.Context(), planOptions(txn.PlanParallel, ""), p.add("a.x"), p.add("b.x"))
	testmain.Await(p.t, "the commit is held", hold.isHolding)
	p.commit(p.read("a.x"), p.add("a.y"))
}

// stageWriteSkew has each of two transactions read the list to which the other one appends.
func stageWriteSkew(p *play, first, second string) {
	p.commit(p.read(first), meanwhile(func() { p.commit(p.read(second), p.add(first)) }),
		p.add(second))
}

func (p *play) wantReport(report *cycles.Report, want string) {
	p.t.Helper()
	if got := report.String(); got != want {
		p.t.Errorf("found %s, want %s, in\n%s", got, want, p.history)
	}
}

// TestEachLevelRulesOutItsAnomalies runs each scenario at each level. Below the level that rules
// the anomaly out, the history has exactly that one. From there on it has none.
func TestEachLevelRulesOutItsAnomalies(t *testing.T) {
	checkScenarios(t, openStage(t), scenarios())
}

func checkScenarios(t *testing.T, s *stage, all []scenario) {
	for _, sc := range all {
		from := slices.Index(globalLevels, sc.ruledOutFrom)
		for i, level := range globalLevels {
			t.Run(sc.name+"/"+levelName(level), func(t *testing.T) {
				want := fmt.Sprint(sc.anomaly, " 1")
				if sc.ruledOutFrom != "" && i >= from {
					want = "no anomaly"
				}
				p := s.newPlay(t, level)
				sc.run(p)
				p.wantReport(p.check(sc.anomaly == cycles.Stale), want)
			})
		}
	}
}

// TestSerializableBranchesAllowWriteSkew: PostgreSQL refuses the cycle if it has both lists. With
// one list at each database, neither sees a cycle.
func TestSerializableBranchesAllowWriteSkew(t *testing.T) {
	s := openStage(t)
	for second, want := range map[string]string{"a.y": "no anomaly", "b.x": "G2 1"} {
		t.Run(second, func(t *testing.T) {
			p := s.newPlay(t, "")
			p.options = []client.Option{client.Isolation(client.Serializable)}
			stageWriteSkew(p, "a.x", second)
			p.wantReport(p.check(false), want)
		})
	}
}
