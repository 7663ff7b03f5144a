//go:build integration || soak

package system

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/witness"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// paused makes a coordinator do nothing between requests, like a process that is stopped.
func paused(cfg *coordinator.Config) { cfg.SweepEvery = time.Hour }

// unconfirmed hides Confirm, as a wrapper of an adapter may.
func unconfirmed(cfg *coordinator.Config) {
	type resource interface {
		participant.Resource
		participant.Describer
		participant.Delegate
		participant.Greeter
	}
	for i, r := range cfg.Resources {
		cfg.Resources[i].Manager = struct{ resource }{r.Manager.(resource)}
	}
}

// TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted sends a transfer to a coordinator that
// has not noticed its successor.
func TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]client.Option{
		"applied":  nil,
		"parallel": {client.Ack(txn.AckDecided)},
		"classic":  {client.Ack(txn.AckDecided), client.Plan(txn.PlanClassic)},
		"delegate": {client.Ack(txn.AckDecided), client.Delegate("a")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, a, b := newBanksOnOneServer(t)
			v := newVolume(t, r)
			original := startNode(t, r, v.mount, paused)
			must(t, original.transfer(t.Context()))
			copied := startNode(t, r, v.snapshot().mount)

			// The original never answers.
			err := original.transfer(t.Context(), append(opts, client.AskFor(time.Second))...)
			if err == nil {
				t.Error("the original has acknowledged a transfer")
			}
			if !errors.Is(original.Err(), participant.ErrFenced) {
				t.Errorf("the original goes on, with %v", original.Err())
			}
			must(t, r.AwaitNothingPrepared(t.Context()))
			must(t, copied.transfer(t.Context()))
			if x, y := countTransfers(t, a), countTransfers(t, b); x != 2 || y != 2 {
				t.Errorf("the ledgers have %d and %d rows after two transfers", x, y)
			}
		})
	}
}

// TestSidecarRefusesTheOriginal, also one of a version that lacks ConfirmEpoch.
func TestSidecarRefusesTheOriginal(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]grpc.ServerOption{
		"current": nil,
		"older":   {lacking(gavelv1.ParticipantService_ConfirmEpoch_FullMethodName)},
	} {
		t.Run(name, func(t *testing.T) {
			r, a, b := newBanksOnOneServer(t)
			v, atA, atB := newVolume(t, r), serveSidecar(t, a, opts...), serveSidecar(t, b, opts...)
			original := startNode(t, r, v.mount, paused, atA, atB)
			must(t, original.transfer(t.Context()))
			startNode(t, r, v.snapshot().mount, atA, atB)
			if original.transfer(t.Context(), client.Delegate("a"),
				client.Ack(txn.AckDecided)) == nil {
				t.Error("the original has acknowledged a transfer")
			}
			if !errors.Is(original.Err(), participant.ErrFenced) {
				t.Errorf("the original goes on, with %v", original.Err())
			}
		})
	}
}

// lacking makes a server answer as if it did not know a method.
func lacking(method string) grpc.ServerOption {
	return grpc.UnaryInterceptor(func(ctx context.Context, request any,
		info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if info.FullMethod == method {
			return nil, status.Error(codes.Unimplemented, "unknown method")
		}
		return handle(ctx, request)
	})
}

// cutOff is a database that the application reaches, and the coordinator no longer does.
type cutOff struct{ *postgres.Resource }

var errCutOff = errors.New("no route to host")

func (cutOff) Confirm(context.Context, txn.Fence) error { return errCutOff }

func (cutOff) Commit(
	context.Context, txn.Fence, []participant.Branch,
) ([]participant.Finding, error) {
	return nil, errCutOff
}

func cutOffAll(cfg *coordinator.Config) {
	for i, r := range cfg.Resources {
		cfg.Resources[i].Manager = cutOff{r.Manager.(*postgres.Resource)}
	}
}

// TestOriginalWithoutDatabasesAcknowledgesNothing: it cannot know that its copy runs.
func TestOriginalWithoutDatabasesAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount, paused, cutOffAll)
	startNode(t, r, v.snapshot().mount, paused)
	err := original.transfer(t.Context(), client.Ack(txn.AckDecided),
		client.AskFor(time.Second))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Fatalf("the original has acknowledged a transfer, or refused it: %v", err)
	}
	d, err := original.Details(t.Context(), client.IDOf(err))
	if err != nil || d.State != txn.StateCommitting {
		t.Errorf("an operator sees %s, %v", d.State, err)
	}
}

func TestWitnessConfirmsForDatabasesThatAreDown(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	file := witness.In(t.TempDir())
	w := &countedWitness{File: file}
	n := startNode(t, r, cutOffAll, func(cfg *coordinator.Config) { cfg.Witness = w })
	calls := w.calls.Load()
	testmain.Await(t, "the witness has a later position than that of the start", func() bool {
		return w.calls.Load() > calls+1
	})
	n.app = client.New(n.Coordinator)
	must(t, n.transfer(t.Context(), client.Ack(txn.AckDecided)))
}

func TestWitnessConfirmsForDatabasesThatArePaused(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	n := startNode(t, r,
		func(cfg *coordinator.Config) { cfg.Witness = witness.In(t.TempDir()) })
	n.app = client.New(beforeCommit{n.Coordinator, func() {
		for _, at := range r.Databases {
			must(t, n.SetResourceMode(t.Context(), at.Name, txn.ResourcePaused))
		}
	}})
	must(t, n.transfer(t.Context(), client.Ack(txn.AckDecided), client.Plan(txn.PlanClassic)))
}

// beforeCommit calls a function when the branches are prepared. The votes arrive however long that
// takes.
type beforeCommit struct {
	client.Decider
	hook func()
}

func (d beforeCommit) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	d.hook()
	return d.Decider.Commit(context.WithoutCancel(ctx), r)
}

// stalledWitness is on a disk that stops answering.
type stalledWitness struct {
	isStalled atomic.Bool
	resumed   chan struct{}
}

func (w *stalledWitness) Hello(context.Context, txn.Fence) error {
	if w.isStalled.Load() {
		<-w.resumed
	}
	return nil
}

func TestStalledWitnessDoesNotStopCommits(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	w := &stalledWitness{resumed: make(chan struct{})}
	defer close(w.resumed)
	n := startNode(t, r, func(cfg *coordinator.Config) {
		cfg.Witness, cfg.CallTimeout = w, 10*time.Second
	})
	w.isStalled.Store(true)
	n.app = client.New(n.Coordinator)
	must(t, n.transfer(t.Context(), client.Ack(txn.AckDecided)))
}

// TestRestartedOriginalAcknowledgesNothing: it was killed with a decision that its copy lacks, and
// comes back with the copy's epoch.
func TestRestartedOriginalAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount, paused, cutOffAll)
	original.app = client.New(beforeCommit{original.Coordinator, sync.OnceFunc(func() {
		startNode(t, r, v.snapshot().mount)
		must(t, r.AwaitNothingPrepared(t.Context()))
	})}, client.Timeout(time.Minute), client.AskFor(time.Second))
	err := original.transfer(t.Context(), client.Ack(txn.AckDecided),
		client.Plan(txn.PlanClassic))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Fatalf("the original has acknowledged a transfer, or refused it: %v", err)
	}
	original.kill()
	got, err := openNode(t, r, v.mount).Outcome(t.Context(), client.IDOf(err))
	if !errors.Is(err, txn.ErrUnknown) {
		t.Errorf("the original has acknowledged %s after its restart: %v", got.Outcome, err)
	}
}

type countedWitness struct {
	*witness.File
	calls atomic.Int64
}

func (w *countedWitness) Hello(ctx context.Context, f txn.Fence) error {
	defer w.calls.Add(1)
	return w.File.Hello(ctx, f)
}

// TestWitnessRemembersASuccessorThatHasEnded: the databases do not.
func TestWitnessRemembersASuccessorThatHasEnded(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	v, file := newVolume(t, r), witness.In(t.TempDir())
	original := startNode(t, r, v.mount, paused, func(cfg *coordinator.Config) {
		cfg.Witness = &pausedWitness{File: file}
	})
	startNode(t, r, v.snapshot().mount, func(cfg *coordinator.Config) { cfg.Witness = file }).kill()
	awaitSessionsEnded(t, v.log, a, b)
	if original.transfer(t.Context(), client.Delegate("a")) == nil {
		t.Error("the original has acknowledged a transfer")
	}
	if !errors.Is(original.Err(), participant.ErrFenced) {
		t.Errorf("the original goes on, with %v", original.Err())
	}
}

// pausedWitness drops the calls of the ticker, which have a later position than the first call.
type pausedWitness struct {
	*witness.File
	first atomic.Uint64
}

func (w *pausedWitness) Hello(ctx context.Context, f txn.Fence) error {
	if w.first.CompareAndSwap(0, f.LSN); f.LSN > w.first.Load() {
		return nil
	}
	return w.File.Hello(ctx, f)
}

// TestDeposedOriginalDoesNotStartAgain: two starts would give it a higher epoch than its copy's.
func TestDeposedOriginalDoesNotStartAgain(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount)
	startNode(t, r, v.snapshot().mount)
	testmain.Await(t, "the original has stopped", func() bool {
		return errors.Is(original.Err(), participant.ErrFenced)
	})
	original.kill()
	again, err := coordinator.Open(t.Context(), coordinator.Config{Dir: logDir, FS: v.Mem})
	if _, isCopy := errors.AsType[*txlog.CopyError](err); !isCopy {
		t.Errorf("the original starts again, or fails for another reason: %v", err)
	}
	if err == nil {
		must(t, again.Close())
	}
}

// TestMarkerStopsARollback: the original commits at its delegate, and the copy has no record.
func TestMarkerStopsARollback(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount, paused, unconfirmed)
	must(t, original.transfer(t.Context()))
	snapshot := v.snapshot()
	// This one lists only when it starts.
	successor := startNode(t, r, snapshot.mount, paused)
	// The snapshot may lack the end of the first transfer, which the plan would then list too.
	must(t, successor.Settle(t.Context()))
	// The original may learn that it is deposed before it answers.
	_ = original.transfer(t.Context(), client.Delegate("a"), client.Ack(txn.AckDecided))
	testmain.Await(t, "the original has stopped", func() bool { return original.Err() != nil })
	original.kill()
	if x, prepared := countTransfers(t, a), countPrepared(t, b); x != 2 || prepared != 1 {
		t.Fatalf("a has %d rows and b %d branches, want a committed delegate", x, prepared)
	}
	successor.kill()
	wantLeftByRecover(t, snapshot, r.Databases)

	copied := startNode(t, r, snapshot.mount)
	testmain.Await(t, "the branch is judged", func() bool {
		return countPrepared(t, b) == 0 ||
			strings.Contains(copied.Output.String(), "log never issued")
	})
	if countPrepared(t, b) == 0 {
		t.Fatalf("the transfer is split: %d and %d", countTransfers(t, a), countTransfers(t, b))
	}
	names, err := b.ListPrepared(t.Context())
	must(t, err)
	name, err := txn.ParseName(names[0])
	must(t, err)
	if r, err := copied.Outcome(t.Context(), name.ID()); txn.ReasonOf(err) != txn.ReasonRegression {
		t.Errorf("the outcome is %v, %v", r.Outcome, err)
	}

	order := txn.ResolveRequest{ID: name.ID(), Commit: true, DryRun: true}
	plan, err := copied.Resolve(t.Context(), order)
	must(t, err)
	order.DryRun, order.ETag, order.Reason = false, plan.ETag, "its marker says so"
	_, err = copied.Resolve(t.Context(), order)
	must(t, err)
	testmain.Await(t, "the transfer is whole", func() bool { return countTransfers(t, b) == 2 })
}

// wantLeftByRecover checks that the plan of gavel recover leaves the one prepared branch alone.
func wantLeftByRecover(t *testing.T, v volume, banks []*rig.Database) {
	t.Helper()
	state, info, err := coordinator.ReadState(v.Mem, logDir)
	must(t, err)
	request := coordinator.PlanRequest{State: state,
		Fence: txn.Fence{Log: info.ID, Epoch: info.Epoch, LSN: info.Tail}}
	// The branch is listed before the marker.
	for _, b := range slices.Backward(banks) {
		request.Resources = append(request.Resources,
			coordinator.Resource{Name: b.Name, Manager: newAdapter(t, b.Name, b.ResourceURL())})
	}
	rows, err := coordinator.Plan(t.Context(), request)
	must(t, err)
	if len(rows) != 1 || rows[0].Verdict != protocol.VerdictLeave {
		t.Fatalf("recover would split the transfer: %+v", rows)
	}
}
