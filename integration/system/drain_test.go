//go:build integration || soak

package system

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// A running transaction waits for a row that a new transaction has locked during the drain.
func TestDrainAdmitsTheHolderOfARow(t *testing.T) {
	t.Parallel()
	t.Run("binary", func(t *testing.T) {
		r, _, _ := newBanks(t)
		p := startCoordinator(t, r, "--drain=1m")
		transferDuringStop(t, r, dialCoordinator(t, p), func() { stopGracefully(t, p) })
	})
	t.Run("replica", func(t *testing.T) {
		r := rig.New(t, rig.Config{Log: rig.LogInPostgres})
		owner := openReplica(t, replica.Config{Log: pglog.Config{DSN: r.Log},
			Drain: testmain.Timeout}, map[string]string{rig.BankA: r.Databases[0].ResourceURL(),
			rig.BankB: r.Databases[1].ResourceURL()})
		// The cleanup checks the error of Close.
		transferDuringStop(t, r, owner, func() { _ = owner.Close() })
	})
}

func TestDrainRefusesJSONAndKeepsWatches(t *testing.T) {
	t.Parallel()
	r, _ := newBank(t)
	s := startCoordinator(t, r, "--drain=10m")
	conn := dialCoordinator(t, s)
	open, err := conn.Begin(t.Context(), txn.BeginRequest{Timeout: testmain.Timeout})
	must(t, err)
	watched, err := conn.Begin(t.Context(), txn.BeginRequest{Timeout: testmain.Timeout})
	must(t, err)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() { stopGracefully(t, s) })
	defer http.DefaultClient.CloseIdleConnections()
	testmain.Await(t, "a Begin by JSON ends with 503", func() bool {
		return beginByJSON(t, s.HTTP, false) == http.StatusServiceUnavailable
	})
	// This call waits for the end of a round, so the drain has also ended the sessions.
	if status := beginByJSON(t, s.HTTP, true); status != http.StatusOK {
		t.Errorf("a client that holds rows was refused: %d", status)
	}
	// Watches and waits for deadlocks end by the same signal. The SDK would resume an ended watch.
	plain, err := grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer plain.Close()
	watch, err := gavelv1.NewTransactionServiceClient(plain).
		WatchTransactions(t.Context(), &gavelv1.WatchTransactionsRequest{})
	must(t, err)
	_, errBefore := watch.Recv()
	_, err = conn.Rollback(t.Context(), watched.ID, "")
	must(t, err)
	if _, errAfter := watch.Recv(); errBefore != nil || errAfter != nil {
		t.Errorf("the drain ends a watch: %v, %v", errBefore, errAfter)
	}
	_, err = conn.Rollback(t.Context(), open.ID, "")
	must(t, err)
}

// beginByJSON begins a transaction that expires at once, and returns the HTTP status.
func beginByJSON(t *testing.T, addr string, hasWork bool) int {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+addr+"/gavel.v1.TransactionService/BeginTransaction",
		strings.NewReader(`{"timeout": "0.001s"}`))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	if hasWork {
		r.Header.Set("Gavel-Has-Work", "1")
	}
	status, _ := fetch(t, http.DefaultClient, r)
	return status
}

type decider interface {
	client.Decider
	client.Rollbacker
}

func transferDuringStop(t *testing.T, r *rig.Rig, conn decider, stop func()) {
	a, b := r.Databases[0].Tx, r.Databases[1].Tx
	transfer := func(ctx context.Context) error {
		_, err := a.Exec(ctx, debitOneSQL)
		if err == nil {
			_, err = b.Exec(ctx, creditOneSQL)
		}
		return err
	}
	c := client.New(conn)
	must(t, c.InTx(t.Context(), transfer))
	var running sync.WaitGroup
	defer running.Wait()
	run := func(fn func(context.Context) error) {
		if err := c.InTx(t.Context(), fn); err != nil {
			t.Errorf("the drain has failed a transaction: %v", err)
		}
	}
	run(func(ctx context.Context) error {
		_, err := client.IDFrom(ctx)
		must(t, err)
		running.Go(stop)
		awaitDrain(t, conn)
		hasRows := make(chan struct{})
		running.Go(func() {
			run(func(ctx context.Context) error {
				defer close(hasRows)
				return transfer(ctx)
			})
		})
		<-hasRows
		return transfer(ctx)
	})
}

// awaitDrain returns once the coordinator delays or refuses a Begin.
func awaitDrain(t *testing.T, conn decider) {
	testmain.Await(t, "the drain begins", func() bool {
		probe, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		begun, err := conn.Begin(probe, txn.BeginRequest{Timeout: time.Second})
		if err == nil {
			_, err = conn.Rollback(t.Context(), begun.ID, "only a probe")
		}
		return errors.Is(err, context.DeadlineExceeded) || txn.ReasonOf(err) == txn.ReasonShutdown
	})
}

// stopGracefully may be called from any goroutine.
func stopGracefully(t *testing.T, p *rig.Process) {
	if err := p.Stop(t.Context()); err != nil {
		t.Error(err)
	}
}
