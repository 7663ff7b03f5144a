package parity_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// A running transaction waits for a row that a new transaction has locked during the drain.
func TestDrainAdmitsTheHolderOfARow(t *testing.T) {
	a, b := banktest.A.DSN("postgres"), banktest.B.DSN("postgres")
	testdb.Exec(t, banktest.A, "postgres", "TRUNCATE acct; INSERT INTO acct VALUES ('alice', 100)")
	testdb.Exec(t, banktest.B, "postgres", "TRUNCATE acct; INSERT INTO acct VALUES ('bob', 0)")
	t.Run("binary", func(t *testing.T) {
		s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--drain=1m",
			"--resource=a="+a, "--resource=b="+b)
		conn, err := remote.Dial(s.GRPC)
		must(t, err)
		defer conn.Close()
		transferDuringStop(t, conn, func() { s.Stop(t).Want(t, exit.OK) })
	})
	t.Run("replica", func(t *testing.T) {
		t.Setenv("LOG", banktest.B.DSN(testdb.NewDatabase(t, banktest.B)))
		clitest.Run(t, "log", "init", "env:LOG").Want(t, exit.OK)
		r := openReplica(t, replica.Config{Log: pglog.Config{DSN: "env:LOG"}, NoWitness: true,
			Drain: testmain.Timeout}, map[string]string{"a": a, "b": b})
		transferDuringStop(t, r, func() { _ = r.Close() }) // The cleanup checks its error.
	})
}

func TestDrainRefusesJSONAndKeepsWatches(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--drain=10m",
		"--resource=a="+banktest.A.DSN("postgres"))
	conn, err := remote.Dial(s.GRPC)
	must(t, err)
	defer conn.Close()
	open, err := conn.Begin(t.Context(), txn.BeginRequest{Timeout: testmain.Timeout})
	must(t, err)
	watched, err := conn.Begin(t.Context(), txn.BeginRequest{Timeout: testmain.Timeout})
	must(t, err)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() { s.Stop(t).Want(t, exit.OK) })
	awaitDrain(t, conn)
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.Post("http://"+s.HTTP+"/gavel.v1.TransactionService/BeginTransaction",
		"application/json", strings.NewReader("{}"))
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a Begin by JSON ends with %s", resp.Status)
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
	checkAdmitsJSONWithWork(t, s.HTTP)
	_, err = conn.Rollback(t.Context(), open.ID, "")
	must(t, err)
}

func checkAdmitsJSONWithWork(t *testing.T, addr string) {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+addr+"/gavel.v1.TransactionService/BeginTransaction",
		strings.NewReader(`{"timeout": "0.001s"}`))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Gavel-Has-Work", "1")
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("a client that holds rows was refused: %s", resp.Status)
	}
}

type decider interface {
	client.Decider
	client.Rollbacker
}

func transferDuringStop(t *testing.T, conn decider, stop func()) {
	a := pgxtx.New("a", banktest.Pool(t, banktest.A))
	b := pgxtx.New("b", banktest.Pool(t, banktest.B))
	transfer := func(ctx context.Context) error {
		_, err := a.Exec(ctx, banktest.Debit, 1)
		if err == nil {
			_, err = b.Exec(ctx, banktest.Credit, 1)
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

func awaitDrain(t *testing.T, conn decider) {
	testmain.Await(t, "the drain begins", func() bool {
		probe, cancel := context.WithTimeout(t.Context(), time.Second/5)
		defer cancel()
		begun, err := conn.Begin(probe, txn.BeginRequest{Ahead: true, Timeout: time.Second})
		if err == nil {
			_, err = conn.Rollback(t.Context(), begun.ID, "only a probe")
		}
		return txn.ReasonOf(err) == txn.ReasonShutdown
	})
}
