//go:build soak

package faults_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// healTimeout is far above what a healthy run needs. The times themselves are only reported.
	healTimeout  = time.Minute
	pollInterval = 20 * time.Millisecond
	// maxReported bounds the broken promises that are printed.
	maxReported = 30
)

// TestStormKeepsEveryPromise with a synchronous standby, whose promotions are declared lossless.
func TestStormKeepsEveryPromise(t *testing.T) {
	r, n := startReplicas(t, rig.SyncStandby, "--lossless"), countFaults(t, 60)
	l := r.startLoad()
	l.awaitCommits()
	var longestDoubt, longestStall time.Duration
	for i, f := range drawEvenly(r.random, r.listFaults(), n) {
		began := time.Now()
		t.Logf("%s fault %d: %s", began.Format("15:04:05.000"), i+1, f.name)
		doubt, stall := l.runFault(f)
		t.Logf("    healed after %.2f s; then in doubt for %.2f s, all commit after %.2f s",
			(time.Since(began) - max(doubt, stall)).Seconds(), doubt.Seconds(), stall.Seconds())
		longestDoubt, longestStall = max(longestDoubt, doubt), max(longestStall, stall)
	}
	l.stop()
	r.must(r.AwaitNothingPrepared(r.ctx))
	r.await("the outbox is empty", func() bool {
		return rig.Value[int](t, r.Databases[0], `SELECT count(*) FROM gavel.outbox`) == 0
	})
	broken := append(r.history.check(r.readEndState()), r.readAlarms()...)
	for _, text := range broken[:min(len(broken), maxReported)] {
		t.Error(text)
	}
	counts := r.history.count()
	for kind, count := range counts {
		if count == 0 {
			t.Errorf("the load had no success with: %s", kind)
		}
	}
	// A short run may have none.
	counts["tables of keys"] = rig.Value[int](t, r.LogDatabase,
		`SELECT count(*) FROM gavel.log_keys`)
	t.Logf("GAVEL_SEED=%d: %d faults, %d broken promises; after healing, in doubt for at most "+
		"%.2f s, and all commit after at most %.2f s; %v", testmain.Seed(), n, len(broken),
		longestDoubt.Seconds(), longestStall.Seconds(), counts)
}

// TestLogStopsAfterUndeclaredPromotion of an asynchronous standby: each replica ends and says why,
// and a new one does not start.
func TestLogStopsAfterUndeclaredPromotion(t *testing.T) {
	const why = "has stopped: the server has timeline 2 instead of 1, as after a failover"
	r := startReplicas(t, rig.AsyncStandby)
	position := rig.Value[string](t, r.LogDatabase, `SELECT pg_current_wal_flush_lsn()::text`)
	r.await("the standby has the log", func() bool {
		return rig.Value[bool](t, r.LogDatabase,
			`SELECT count(*) = 1 FROM pg_stat_replication WHERE replay_lsn >= $1`, position)
	})
	l := r.startLoad()
	l.awaitCommits()
	r.LogDatabase.Server().Kill()
	r.promoteStandby()
	for i, p := range r.processes() {
		select {
		case <-p.Done():
		case <-time.After(healTimeout):
			t.Fatalf("replica %d goes on:\n%s", i, p.Tail())
		}
		_, end, _ := strings.Cut(p.Tail(), "the application ends:")
		if !strings.Contains(end, why) {
			t.Errorf("replica %d does not say why it has ended:\n%s", i, p.Tail())
		}
	}
	l.stop()
	p, err := apphost.Start(t.Context(), r.config, r.logFile(replicas))
	if err == nil {
		p.Kill()
	}
	if err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("a new replica: got %v, want %q", err, why)
	}
}

// await ends the test if a replica ends, or if isDone stays false.
func (r *replicaSet) await(what string, isDone func() bool) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), healTimeout)
	defer cancel()
	err := pause.Until(ctx, pollInterval, func() (bool, error) {
		for i, p := range r.processes() {
			if p.Ended() {
				return false, fmt.Errorf("replica %d has ended: %s", i, p.State())
			}
		}
		return isDone(), nil
	})
	if err != nil {
		for i, p := range r.processes() {
			r.t.Logf("replica %d:\n%s", i, p.Tail())
		}
		r.t.Fatalf("waiting until %s: %v; prepared: %q", what, err, r.listPrepared())
	}
}

// haveAllCommitted reports whether each replica has committed a transfer that began after number n.
func (l *replicaLoad) haveAllCommitted(n int64) bool {
	for i := range l.newest {
		if l.newest[i].Load() <= n {
			return false
		}
	}
	return true
}

func (l *replicaLoad) awaitCommits() {
	n := l.lastN.Load()
	l.set.await("each replica commits", func() bool { return l.haveAllCommitted(n) })
}

// runFault injects and heals a fault, and returns the times of awaitRecovery.
func (l *replicaLoad) runFault(f fault) (doubt, stall time.Duration) {
	defer l.set.reportStall()()
	f.inject(l.set.scenario)()
	return l.awaitRecovery()
}

// awaitRecovery returns how long the branches that are prepared now stay so, and how long it takes
// until each replica has committed again.
func (l *replicaLoad) awaitRecovery() (doubt, stall time.Duration) {
	r, began, n := l.set, time.Now(), l.lastN.Load()
	old, isStalled := r.listPrepared(), true
	r.await("the fault has left nothing in doubt, and each replica commits", func() bool {
		if len(old) > 0 {
			now := r.listPrepared()
			old = slices.DeleteFunc(old, func(name string) bool {
				return !slices.Contains(now, name)
			})
			doubt = time.Since(began)
		}
		if isStalled {
			isStalled, stall = !l.haveAllCommitted(n), time.Since(began)
		}
		return len(old) == 0 && !isStalled
	})
	return doubt, stall
}

// readEndState is called after the load has stopped.
func (r *replicaSet) readEndState() endState {
	s := endState{debits: map[int64][]int64{}, credits: map[int64][]int64{},
		outcomes: map[string]txn.Outcome{}}
	state, err := r.ReadState(r.ctx, nil)
	r.must(err)
	s.resources = state.Resources
	// A one-phase transfer has both rows in one database.
	for _, row := range slices.Concat(s.resources[0].Rows, s.resources[1].Rows) {
		side := s.credits
		if row.Amount < 0 {
			side = s.debits
		}
		side[row.N] = append(side[row.N], row.Amount)
	}
	var ids []string
	for _, a := range r.history.attempts {
		if a.ID != "" {
			ids = append(ids, a.ID)
		}
	}
	owner := r.replicas[r.findOwner()].Load()
	for part := range slices.Chunk(ids, 200) {
		outcomes, err := apphost.Call[[]txn.Outcome](r.t.Context(), owner, "outcomes", part)
		r.must(err)
		for i, id := range part {
			s.outcomes[id] = outcomes[i]
		}
	}
	return s
}

// readAlarms returns the errors in the server logs of the replicas.
func (r *replicaSet) readAlarms() (alarms []string) {
	for i := range replicas {
		text, err := os.ReadFile(r.logFile(i))
		r.must(err)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "level=ERROR") || strings.HasPrefix(line, "panic:") {
				alarms = append(alarms, fmt.Sprintf("replica %d: %s", i, strings.TrimSpace(line)))
			}
		}
	}
	return alarms
}
