//go:build integration || soak

package edges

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
			a, b, both := twoBanks(t)
			v := newVolume(t)
			original := start(t, v, both, paused)
			must(t, original.transfer(t.Context(), a, b))
			copied := start(t, v.snapshot(), both)

			// The original never answers.
			err := original.transfer(t.Context(), a, b, append(opts, client.AskFor(time.Second))...)
			if err == nil {
				t.Error("the original has acknowledged a transfer")
			}
			if !errors.Is(original.Err(), participant.ErrFenced) {
				t.Errorf("the original goes on, with %v", original.Err())
			}
			testmain.Await(t, "nothing is prepared", func() bool {
				return a.prepared(t)+b.prepared(t) == 0
			})
			must(t, copied.transfer(t.Context(), a, b))
			if x, y := a.balance(t), b.balance(t); x != 998 || y != 1002 {
				t.Errorf("the balances are %d and %d after two transfers", x, y)
			}
		})
	}
}

// TestSidecarRefusesTheOriginal, also one of a version that lacks ConfirmEpoch.
func TestSidecarRefusesTheOriginal(t *testing.T) {
	for name, opts := range map[string][]grpc.ServerOption{
		"current": nil,
		"older":   {lacking(gavelv1.ParticipantService_ConfirmEpoch_FullMethodName)},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, both := twoBanks(t)
			v, atA, atB := newVolume(t), sidecar(t, a, opts...), sidecar(t, b, opts...)
			original := start(t, v, both, paused, atA, atB)
			must(t, original.transfer(t.Context(), a, b))
			start(t, v.snapshot(), both, atA, atB)
			if original.transfer(t.Context(), a, b, client.Delegate("a"),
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
	a, b, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both, paused, cutOffAll)
	start(t, v.snapshot(), both, paused)
	err := original.transfer(t.Context(), a, b, client.Ack(txn.AckDecided),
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
	a, b, both := twoBanks(t)
	file := witness.In(t.TempDir())
	w := &countedWitness{File: file}
	n := start(t, newVolume(t), both, cutOffAll, func(cfg *coordinator.Config) { cfg.Witness = w })
	calls := w.calls.Load()
	testmain.Await(t, "the witness has a later position than that of the start", func() bool {
		return w.calls.Load() > calls+1
	})
	n.app = client.New(n.Coordinator)
	must(t, n.transfer(t.Context(), a, b, client.Ack(txn.AckDecided)))
}

func TestWitnessConfirmsForDatabasesThatArePaused(t *testing.T) {
	a, b, both := twoBanks(t)
	n := start(t, newVolume(t), both,
		func(cfg *coordinator.Config) { cfg.Witness = witness.In(t.TempDir()) })
	n.app = client.New(beforeCommit{n.Coordinator, func() {
		for _, at := range both {
			must(t, n.SetResourceMode(t.Context(), at.name, txn.ResourcePaused))
		}
	}})
	must(t, n.transfer(t.Context(), a, b, client.Ack(txn.AckDecided), client.Plan(txn.PlanClassic)))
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
	a, b, both := twoBanks(t)
	w := &stalledWitness{resumed: make(chan struct{})}
	defer close(w.resumed)
	n := start(t, newVolume(t), both, func(cfg *coordinator.Config) {
		cfg.Witness, cfg.CallTimeout = w, 10*time.Second
	})
	w.isStalled.Store(true)
	n.app = client.New(n.Coordinator)
	must(t, n.transfer(t.Context(), a, b, client.Ack(txn.AckDecided)))
}

// TestRestartedOriginalAcknowledgesNothing: it was killed with a decision that its copy lacks, and
// comes back with the copy's epoch.
func TestRestartedOriginalAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	a, b, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both, paused, cutOffAll)
	original.app = client.New(beforeCommit{original.Coordinator, sync.OnceFunc(func() {
		start(t, v.snapshot(), both)
		testmain.Await(t, "the copy has rolled back", func() bool {
			return a.prepared(t)+b.prepared(t) == 0
		})
	})}, client.Timeout(time.Minute), client.AskFor(time.Second))
	err := original.transfer(t.Context(), a, b, client.Ack(txn.AckDecided),
		client.Plan(txn.PlanClassic))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Fatalf("the original has acknowledged a transfer, or refused it: %v", err)
	}
	original.kill()
	r, err := open(t, v, both).Outcome(t.Context(), client.IDOf(err))
	if !errors.Is(err, txn.ErrUnknown) {
		t.Errorf("the original has acknowledged %s after its restart: %v", r.Outcome, err)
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
	a, b, both := twoBanks(t)
	v, file := newVolume(t), witness.In(t.TempDir())
	original := start(t, v, both, paused, func(cfg *coordinator.Config) {
		cfg.Witness = &pausedWitness{File: file}
	})
	start(t, v.snapshot(), both, func(cfg *coordinator.Config) { cfg.Witness = file }).kill()
	a.awaitGone(t, v.log)
	b.awaitGone(t, v.log)
	if original.transfer(t.Context(), a, b, client.Delegate("a")) == nil {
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
	_, _, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both)
	start(t, v.snapshot(), both)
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
	a, b, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both, paused, unconfirmed)
	must(t, original.transfer(t.Context(), a, b))
	snapshot := v.snapshot()
	// This one lists only when it starts.
	successor := start(t, snapshot, both, paused)
	// The original may learn that it is deposed before it answers.
	_ = original.transfer(t.Context(), a, b, client.Delegate("a"), client.Ack(txn.AckDecided))
	testmain.Await(t, "the original has stopped", func() bool { return original.Err() != nil })
	original.kill()
	if x, prepared := a.balance(t), b.prepared(t); x != 998 || prepared != 1 {
		t.Fatalf("a has %d and b %d prepared branches, want a committed delegate", x, prepared)
	}
	successor.kill()
	wantLeftByRecover(t, snapshot, both)

	copied := start(t, snapshot, both)
	testmain.Await(t, "the branch is judged", func() bool {
		return b.prepared(t) == 0 || strings.Contains(copied.lines.String(), "log never issued")
	})
	if b.prepared(t) == 0 {
		t.Fatalf("the transfer is split: %d and %d", a.balance(t), b.balance(t))
	}
	var gid string
	must(t, b.pool.QueryRow(t.Context(), `SELECT gid FROM pg_prepared_xacts
		WHERE database = $1 AND gid LIKE 'gavel1.%'`, b.database).Scan(&gid))
	name, err := txn.ParseName(gid)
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
	testmain.Await(t, "the transfer is whole", func() bool { return b.balance(t) == 1002 })
}

// wantLeftByRecover checks that the plan of gavel recover leaves the one prepared branch alone.
func wantLeftByRecover(t *testing.T, v volume, banks []*bank) {
	t.Helper()
	state, info, err := coordinator.ReadState(v.Mem, logDir)
	must(t, err)
	request := coordinator.PlanRequest{State: state,
		Fence: txn.Fence{Log: info.ID, Epoch: info.Epoch, LSN: info.Tail}}
	// The branch is listed before the marker.
	for _, b := range slices.Backward(banks) {
		r, err := postgres.New(postgres.Config{Name: b.name, DSN: b.dsn})
		must(t, err)
		defer r.Close()
		request.Resources = append(request.Resources,
			coordinator.Resource{Name: b.name, Manager: r})
	}
	rows, err := coordinator.Plan(t.Context(), request)
	must(t, err)
	if len(rows) != 1 || rows[0].Verdict != protocol.VerdictLeave {
		t.Fatalf("recover would split the transfer: %+v", rows)
	}
}
