//go:build integration || soak

package faults_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// scenario is one test on a rig. Its methods end the test after an error.
type scenario struct {
	*rig.Rig
	t      *testing.T
	ctx    context.Context
	random *rand.Rand

	// hosts is set by startCluster.
	hosts clusterHosts

	// These fields are set by startLayout.
	layout layout
	steps  *stepServer
	client *clientProcess
	ring   *ringResources
	relays []*proxy.Relay

	// The audit accepts this known damage. reminders has each heuristic transaction, with the
	// number of alarms that restarts of the coordinator still owe.
	decoys     []string
	reminders  map[txn.ID]int
	wantChange int64
}

// fault is in effect when inject returns.
type fault struct {
	name   string
	inject func(*scenario) (heal func())
}

func newScenario(t *testing.T, config rig.Config) *scenario {
	t.Logf("GAVEL_SEED=%d", testmain.Seed())
	return &scenario{Rig: rig.New(t, config), t: t, ctx: t.Context(), random: newRandom(t),
		reminders: map[txn.ID]int{}}
}

func (s *scenario) must(err error) {
	s.t.Helper()
	rig.Must(s.t, err)
}

// await also ends the test if a process crashes.
func (s *scenario) await(what string, isDone func() bool) {
	s.t.Helper()
	testmain.Await(s.t, what, func() bool {
		for _, p := range s.Processes() {
			if p.HasCrashed() {
				s.t.Fatalf("%s has crashed: %v", p.Name, p.Current().Err())
			}
		}
		return isDone()
	})
}

// retry is for calls of a server that may still be recovering.
func (s *scenario) retry(call func() error) {
	s.t.Helper()
	var err error
	testmain.Poll(testmain.Timeout, func() bool { err = call(); return err == nil })
	s.must(err)
}

func (s *scenario) awaitCommits(more int) {
	s.t.Helper()
	want := s.Ledger.Commits() + more
	s.await("commits", func() bool { return s.Ledger.Commits() >= want })
}

func (s *scenario) listPrepared() []string {
	names, err := s.ListPrepared(s.ctx)
	s.must(err)
	return slices.DeleteFunc(names, s.isDecoy)
}

func (s *scenario) runGavel(args ...string) (code int, output string) {
	ctx, cancel := context.WithTimeout(s.ctx, testmain.Timeout)
	defer cancel()
	return testproc.Run(s.t, s.Command(ctx, args...))
}

func joinHeals(heals ...func()) func() {
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}
