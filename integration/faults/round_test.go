//go:build integration || soak

package faults_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// clientProcess runs workload.RunClient, and records its output in the ledger.
type clientProcess struct {
	*rig.Process
	t         *testing.T
	ledger    *rig.Ledger
	commands  io.Writer
	partial   []byte
	isStopped atomic.Bool
}

func (s *scenario) startClient() {
	c := &clientProcess{Process: s.newWorkloadProcess("client"), t: s.t, ledger: &s.Ledger}
	c.BeforeStart = func(cmd *exec.Cmd) (err error) {
		cmd.Stdout, c.partial = c, nil
		c.commands, err = cmd.StdinPipe()
		return err
	}
	s.client = c
	s.must(c.Launch())
}

func (c *clientProcess) Write(output []byte) (int, error) {
	lines := bytes.Split(append(c.partial, output...), []byte("\n"))
	for _, line := range lines[:len(lines)-1] {
		var event rig.Event
		if string(line) == workload.Stopped {
			c.isStopped.Store(true)
		} else if err := json.Unmarshal(line, &event); err != nil {
			c.t.Errorf("the client wrote %q: %v", line, err)
		} else {
			c.ledger.Record(event)
		}
	}
	c.partial = lines[len(lines)-1]
	return len(output), nil
}

func (s *scenario) sendCommand(words ...any) {
	_, err := fmt.Fprintln(s.client.commands, words...)
	s.must(err)
}

// advanceRound returns the first number of the new round.
func (s *scenario) advanceRound() int64 {
	s.Ledger.StartRound(s.Ledger.First() + workload.RoundSize)
	return s.Ledger.First()
}

// startRound returns when some transfers have committed.
func (s *scenario) startRound() {
	s.t.Helper()
	s.sendCommand("start", s.advanceRound())
	s.awaitCommits(1 + s.random.IntN(4))
}

// holdDecidedTransfer starts a round with one transfer. It holds the coordinator when the COMMIT is
// durable, and no database has been notified.
func (s *scenario) holdDecidedTransfer() (id txn.ID, release func()) {
	s.t.Helper()
	caught := s.steps.setBreakpoint(point.AfterForceBeforeSend, 0)
	s.sendCommand("single", s.advanceRound()+1)
	hit := s.awaitHit(caught)
	id, err := txn.ParseID(hit.id)
	s.must(err)
	return id, hit.release
}

// holdAt waits until a process is held at a step.
func (s *scenario) holdAt(step fmt.Stringer) (release func()) {
	s.t.Helper()
	// Hits of frequent steps are skipped, so the fault does not always meet the first transaction.
	skip := s.random.IntN(8)
	if step == point.DuringRecovery || step == point.DuringCheckpoint || step == point.DuringRoll {
		skip = 0
	}
	caught := s.steps.setBreakpoint(step, skip)
	if step == point.DuringRecovery {
		s.killCoordinator()()
	}
	return s.awaitHit(caught).release
}

func (s *scenario) awaitHit(caught <-chan stepHit) stepHit {
	s.t.Helper()
	select {
	case hit := <-caught:
		return hit
	case <-time.After(testmain.Timeout):
		s.t.Fatal("no process has reached the step")
		return stepHit{}
	}
}

// stopTransfers lets the running transfers finish.
func (s *scenario) stopTransfers() {
	s.t.Helper()
	s.client.isStopped.Store(false)
	s.sendCommand("stop")
	s.await("the end of the transfers", s.client.isStopped.Load)
}

// finishRound stops the transfers, and audits them.
func (s *scenario) finishRound() *rig.State {
	s.t.Helper()
	s.stopTransfers()
	state := s.awaitFinalState()
	s.must(state.Err())
	return state
}

func (s *scenario) runHealthyRound() *rig.State {
	s.t.Helper()
	s.startRound()
	return s.finishRound()
}

// runRound injects a fault while a process is held at a step, and heals it after the release.
func (s *scenario) runRound(step fmt.Stringer, f fault) *rig.State {
	s.t.Helper()
	s.t.Logf("%s/%s/%s", s.layout.name, step, f.name)
	s.startRound()
	release := s.holdAt(step)
	heal := f.inject(s)
	release()
	heal()
	return s.finishRound()
}
