//go:build integration || soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/procfs"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// outlastTimeouts exceeds shortCallTimeout, the timeout of a transfer, and a sweep with its grace.
const outlastTimeouts = 1200 * time.Millisecond

var shortCallTimeout = []string{"--call-timeout", "300ms"}

// TestRealFrozen pauses processes for longer than every timeout, as a busy host does.
func TestRealFrozen(t *testing.T) {
	pauses := []fault{
		{"coordinator", func(s *scenario) func() {
			// The coordinator looks dead, but it still owns its log.
			return joinHeals(func() { s.expectSecondRefused(s.Log) },
				s.pauseProcess(s.Coordinators[0].PID()))
		}},
		{"backend", (*scenario).pauseBackend},
		{"postmaster", func(s *scenario) func() {
			return s.pauseProcess(s.pickPostgres().Server().PID())
		}},
		{"sidecar", func(s *scenario) func() {
			return s.pauseProcess(s.pickPostgres().Sidecar.PID())
		}},
	}
	steps := []point.Step{point.AfterBegin, point.AfterVote, point.BeforeForce,
		point.AfterForceBeforeSend, point.BeforeSend, point.BeforeAckClient, point.BeforeEnd}
	runLayouts(t, bankLayouts, layout{isPrivate: true, flags: shortCallTimeout}, func(s *scenario) {
		chosen := pauses
		if s.layout.name == inProcess {
			chosen = drawSample(s.random, 2, pauses[:3]...)
		}
		for _, f := range chosen {
			for _, step := range drawSample(s.random, 1, steps...) {
				s.runRound(step, fault{f.name, func(s *scenario) func() {
					return joinHeals(func() { pause.For(s.ctx, outlastTimeouts) }, f.inject(s))
				}})
			}
		}
		s.commitAfterDeadline()
	})
}

func (s *scenario) pauseBackend() (resume func()) {
	d, number := s.pickPostgres(), s.random.Int32()
	var pid int
	s.retry(func() error {
		return d.Admin.AcquireFunc(s.ctx, func(conn *pgxpool.Conn) (err error) {
			if pid, err = s.pickBackend(conn.Conn(), number); err != nil {
				return err
			}
			// The backend may have exited meanwhile.
			return stopThreads(pid)
		})
	})
	return s.pauseProcess(pid)
}

// pauseProcess pauses a process, at most until the test ends.
func (s *scenario) pauseProcess(pid int) (resume func()) {
	resume = sync.OnceFunc(func() {
		if err := syscall.Kill(pid, syscall.SIGCONT); !errors.Is(err, syscall.ESRCH) {
			s.must(err)
		}
	})
	s.t.Cleanup(resume)
	s.must(stopThreads(pid))
	return resume
}

// stopThreads waits until each thread has stopped. On a busy machine that is long after the signal.
func stopThreads(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	var threads procfs.Procs
	var err error
	if !testmain.Poll(testmain.Timeout, func() bool {
		threads, err = procfs.AllThreads(pid)
		return !slices.ContainsFunc(threads, func(thread procfs.Proc) bool {
			stat, err := thread.Stat()
			return err != nil || stat.State != "T"
		})
	}) {
		return fmt.Errorf("process %d does not stop", pid)
	}
	return err
}

// commitAfterDeadline sends votes to a paused coordinator, which resumes after the transaction's
// deadline. It must roll back, whether it handles the votes or its timer first.
func (s *scenario) commitAfterDeadline() {
	ctx, cancel := context.WithTimeout(s.ctx, testmain.Timeout)
	defer cancel()
	var begun txn.Begun
	s.retry(func() (err error) {
		begun, err = s.Conn.Begin(ctx,
			txn.BeginRequest{Resources: s.Names(), Timeout: outlastTimeouts / 2})
		return err
	})
	request := txn.CommitRequest{ID: begun.ID}
	for i, b := range begun.Branches {
		conn, err := pgconn.Connect(ctx, s.Databases[i].AppURL())
		s.must(err)
		s.must(conn.Exec(ctx, "BEGIN; SELECT FROM account WHERE id = 0 FOR UPDATE").Close())
		v := pgbranch.Prepare(ctx, conn, b.Name, pgbranch.PrepareOptions{OwnerRole: rig.OwnerRole})
		s.must(errors.Join(v.Err, conn.Close(ctx)))
		request.Votes = append(request.Votes,
			txn.BranchVote{Branch: b.Branch, Vote: v.Vote, Evidence: v.Evidence})
	}
	resume := s.pauseProcess(s.Coordinators[0].PID())
	var caller sync.WaitGroup
	caller.Go(func() {
		if r, err := s.Conn.Commit(ctx, request); err != nil || r.Outcome != txn.OutcomeRolledBack {
			s.t.Errorf("a commit after the deadline: %+v, %v", r, err)
		}
	})
	pause.For(ctx, outlastTimeouts)
	resume()
	caller.Wait()
	s.must(s.AwaitNothingPrepared(s.ctx))
}
