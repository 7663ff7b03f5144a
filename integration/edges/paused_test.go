//go:build integration || soak

package edges

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// copyBlocks copies a log as a snapshot of its volume does: the file that tells a copy from its
// original keeps its inode.
func copyBlocks(t *testing.T, dir string) string {
	copied := filepath.Join(t.TempDir(), "log")
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	must(t, os.Remove(filepath.Join(copied, "meta")))
	must(t, os.Link(filepath.Join(dir, "meta"), filepath.Join(copied, "meta")))
	return copied
}

// ledger makes transfers that each leave their number at two banks, and keeps their answers.
type ledger struct {
	a, b         *bank
	app          *client.Client
	last         atomic.Int64
	acknowledged atomic.Int64
	answers      sync.Map
}

func (l *ledger) transfer(ctx context.Context, opts []client.Option) {
	n := l.last.Add(1)
	err := l.app.InTx(ctx, func(ctx context.Context) error {
		_, err := l.a.Exec(ctx, "INSERT INTO moves VALUES ($1)", n)
		if err == nil {
			_, err = l.b.Exec(ctx, "INSERT INTO moves VALUES ($1)", n)
		}
		return err
	}, opts...)
	if l.answers.Store(n, err); err == nil {
		l.acknowledged.Add(1)
	}
}

func (b *bank) moves(t *testing.T) []int64 {
	rows, _ := b.pool.Query(t.Context(), "SELECT n FROM moves ORDER BY n")
	moves, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	must(t, err)
	return moves
}

// check compares the banks with each other, and with the answers.
func (l *ledger) check(t *testing.T) {
	atA, atB := l.a.moves(t), l.b.moves(t)
	if !slices.Equal(atA, atB) {
		t.Errorf("a transfer is split:\n%v\n%v", atA, atB)
	}
	for n, answer := range l.answers.Range {
		err, _ := answer.(error)
		switch isThere := slices.Contains(atA, n.(int64)); {
		case err == nil && !isThere:
			t.Errorf("transfer %d was acknowledged, and is missing", n)
		case err != nil && isThere && !errors.Is(err, client.ErrInDoubt):
			t.Errorf("transfer %d is committed, and was answered with %v", n, err)
		}
	}
}

// TestPausedProcessAndItsSnapshot stops a coordinator, starts a copy of its volume, and lets the
// original go on with twelve more clients. An idle original has no call that shows it the copy.
func TestPausedProcessAndItsSnapshot(t *testing.T) {
	decided := client.Ack(txn.AckDecided)
	parallel, classic := []client.Option{decided}, []client.Option{decided,
		client.Plan(txn.PlanClassic)}
	delegate := []client.Option{decided, client.Delegate("a")}
	for name, c := range map[string]struct {
		plans  [][]client.Option
		isIdle bool
	}{
		"parallel":        {[][]client.Option{parallel}, true},
		"classic":         {[][]client.Option{classic}, true},
		"delegate":        {[][]client.Option{delegate}, true},
		"among transfers": {[][]client.Option{parallel, classic, delegate, nil}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pauseAndCopy(t, c.plans, c.isIdle)
		})
	}
}

func pauseAndCopy(t *testing.T, plans [][]client.Option, isIdle bool) {
	a, b, both := twoBanks(t)
	for _, at := range both {
		must(t, server.Exec(t.Context(), at.database, "CREATE TABLE moves (n bigint)"))
	}
	dir := testdb.Log(t)
	original := startProcess(t, dir, both, "--sweep", "1h")
	conn, err := remote.Dial(original.GRPC)
	must(t, err)
	defer conn.Close()
	l := &ledger{a: a, b: b, app: client.New(conn, client.AskFor(2*time.Second))}

	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	send := func(clients int) {
		for i := range clients {
			load.Go(func() {
				for ctx.Err() == nil {
					l.transfer(ctx, plans[i%len(plans)])
				}
			})
		}
	}
	if isIdle {
		l.transfer(ctx, nil)
	} else {
		send(len(plans))
		testmain.Await(t, "transfers commit", func() bool { return l.acknowledged.Load() > 20 })
	}
	original.pause(t)
	startProcess(t, copyBlocks(t, dir), both, "--sweep", "50ms", "--grace", "50ms")
	send(12)
	must(t, syscall.Kill(original.PID(), syscall.SIGCONT))
	testmain.Await(t, "the original has ended", original.Ended)
	stop()
	load.Wait()
	testmain.Await(t, "no transfer runs", func() bool { return a.running(t)+b.running(t) == 0 })
	testmain.Await(t, "nothing is prepared", func() bool {
		return a.prepared(t)+b.prepared(t) == 0
	})
	l.check(t)
}

// running counts the application's sessions that may still prepare or commit a transfer.
func (b *bank) running(t *testing.T) int {
	return b.number(t, `SELECT count(*) FROM pg_locks
		WHERE relation = 'moves'::regclass AND pid IS NOT NULL
		AND database = (SELECT oid FROM pg_database WHERE datname = $1)`, b.database)
}
