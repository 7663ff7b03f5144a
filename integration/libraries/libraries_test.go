//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func TestMain(m *testing.M) {
	testmain.Run(m, append(slices.Concat(banktest.Servers(), brokerNeeds), banktest.MariaServer(),
		// gorm's cache of prepared statements has no end.
		testmain.IgnoreLeak("gorm.io/gorm/internal/lru.NewLRU[...].func1"))...)
}

var rewrite = flag.Bool("rewrite", false, "write the table in docs/reference/libraries.md")

// rows are all rows, in the order of the table. Each file of this package has those of its kind.
func rows() []libraries.Row {
	var all []libraries.Row
	for _, kind := range [][]libraries.Row{ormLibraries(), dataLibraries(), driverLibraries(),
		tracers(), queues(), services()} {
		all = append(all, kind...)
	}
	return all
}

// TestLibraries makes a transfer that commits and one that rolls back with each library, and
// compares the table in the documentation with the rows that ran.
func TestLibraries(t *testing.T) {
	var ran []libraries.Row
	for _, r := range rows() {
		if t.Run(r.Name+" on "+r.On, func(t *testing.T) { transfer(t, r) }) {
			ran = append(ran, r)
		}
	}
	if t.Failed() || len(ran) < len(rows()) {
		return // with -run, the table would lack the others
	}
	table, err := libraries.Table(ran, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	comparePage(t, table)
}

func transfer(t *testing.T, r libraries.Row) {
	w := (*banktest.World)(nil)
	if r.Maria {
		w = banktest.NewWithMaria(t)
	} else {
		w = banktest.New(t)
	}
	move := r.Open(t, w)
	if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		return move(ctx, 30)
	}); err != nil {
		t.Fatal(err)
	}
	w.Want(70, 130)
	refused := errors.New("the shop is closed")
	if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := move(ctx, 30); err != nil {
			t.Errorf("the second transfer: %v", err)
		}
		return refused
	}); !errors.Is(err, refused) {
		t.Errorf("error %v, want that of the function", err)
	}
	w.Want(70, 130)
	recoverFromLostConnections(t, w, move)
}

// recoverFromLostConnections ends the sessions of a transaction. The next transaction must commit.
func recoverFromLostConnections(t *testing.T, w *banktest.World, move libraries.Move) {
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := move(ctx, 1); err != nil {
			t.Errorf("the transfer before the loss: %v", err)
		}
		for _, server := range []*pghost.Server{banktest.A, banktest.B} {
			banktest.Exec(t, server, `SELECT pg_terminate_backend(pid, 60000) FROM pg_locks
				WHERE relation = 'acct'::regclass AND mode = 'RowExclusiveLock'`)
		}
		return move(ctx, 1)
	})
	_ = banktest.WantAborted(t, err)
	err = w.Client.InTx(t.Context(), func(ctx context.Context) error { return move(ctx, 30) })
	if err != nil {
		t.Errorf("the transfer after the loss: %v", err)
	}
	w.Want(40, 160)
}

const (
	page  = "../../docs/reference/libraries.md"
	start = "<!-- the table is written by go test in integration/libraries -->\n\n"
	end   = "\n<!-- end of the table -->\n"
)

// comparePage wants the table in the documentation, or writes it there.
func comparePage(t *testing.T, table string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), start)
	_, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no place for the table", page)
	}
	want := before + start + table + end + after
	switch {
	case *rewrite:
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	case want != string(text):
		t.Errorf("%s does not have the rows that ran; write it with -rewrite", page)
	}
}
