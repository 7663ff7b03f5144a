//go:build integration || soak

package pglog_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

func dial(t *testing.T, cfg pglog.Config) *pglog.Client {
	t.Helper()
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	c, err := pglog.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// openLog takes the log, and returns it with its records and a function that forces one more.
func openLog(t *testing.T, s etcdlog.Store) (*etcdlog.Log, []string, func(string) error) {
	t.Helper()
	var records []string
	done := make(chan error, 2)
	log, err := s.Open(t.Context(), txlog.Events{
		Replay: func(e txlog.Entry) error {
			records = append(records, string(e.Data))
			return nil
		},
		Persisted: func(txlog.Persisted) { done <- nil },
		Failed:    func(err error) { done <- err },
	})
	if errors.Is(err, txlog.ErrMoved) { // The owner has got a new lease meanwhile.
		return openLog(t, s)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	return log, records, func(data string) error {
		if _, err := log.Append([]txlog.Record{{Type: 1, Data: []byte(data)}}, true); err != nil {
			return err
		}
		return <-done
	}
}

// awaitIdle waits for the lease of a closed log to end. On a busy machine Close does not.
func awaitIdle(t *testing.T, site coordinator.Site) {
	t.Helper()
	testmain.Await(t, "the end of the lease", func() bool {
		tip, err := site.(interface {
			Tip(context.Context) (etcdlog.Tip, error)
		}).Tip(t.Context())
		noError(t, err)
		return !tip.Working
	})
}

func TestStandbyTakesOverWithAllRecords(t *testing.T) {
	cfg := pglog.Config{DSN: shared.DSN("postgres"), Name: "takeover"}
	first, second := dial(t, cfg), dial(t, cfg)
	if _, err := first.Store().Check(t.Context()); !errors.Is(err, txlog.ErrNotALog) {
		t.Fatalf("before Init: %v", err)
	}
	if _, err := first.Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Init(t.Context(), false); !errors.Is(err, txlog.ErrExists) {
		t.Fatalf("a second Init: %v", err)
	}
	_, _, force := openLog(t, first.Store())
	want := []string{"small", strings.Repeat("large", 10_000)}
	for _, data := range want {
		if err := force(data); err != nil {
			t.Fatal(err)
		}
	}
	hasEnded := func(context.Context, string) bool { return true }
	free, err := second.Store().Await(t.Context(), hasEnded)
	if err != nil {
		t.Fatal(err)
	}
	log, got, _ := openLog(t, free)
	if !slices.Equal(got, want) || log.Epoch() != 2 {
		t.Errorf("epoch %d has replayed %.20q", log.Epoch(), got)
	}
	if err := force("late"); !errors.Is(err, txlog.ErrDeposed) {
		t.Errorf("the old owner appends: %v", err)
	}
}

func TestCopiedTablesStopUntilAcceptedOrAdopted(t *testing.T) {
	c := dial(t, pglog.Config{DSN: shared.DSN("postgres"), Name: "copied"})
	if _, err := c.Init(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	for _, goOn := range []func() error{
		func() error {
			_, err := c.Accept(t.Context(), func(context.Context, txn.Fence) error { return nil })
			return err
		},
		func() error { _, err := coordinator.AdoptIn(t.Context(), c.Site()); return err },
	} {
		if err := shared.Exec(t.Context(), "postgres",
			`UPDATE gavel.log_head SET relation = 1 WHERE name = 'copied'`); err != nil {
			t.Fatal(err)
		}
		_, err := c.Store().Open(t.Context(), txlog.Events{})
		if _, ok := errors.AsType[*pglog.StoppedError](err); !ok {
			t.Fatalf("open a copy: %v", err)
		}
		if err := goOn(); err != nil {
			t.Fatal(err)
		}
		log, _, _ := openLog(t, c.Store())
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		awaitIdle(t, c.Site())
	}
}

func TestDialKeepsThePasswordOutOfItsError(t *testing.T) {
	_, err := pglog.Dial(pglog.Config{DSN: "host=db password = s3cret sslmode=unknown"})
	if err == nil || strings.Contains(err.Error(), "s3cret") ||
		!strings.Contains(err.Error(), "sslmode") {
		t.Error(err)
	}
}
