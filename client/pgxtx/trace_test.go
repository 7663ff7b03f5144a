package pgxtx_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// follower is a tracer of queries and of Prepare, as those of OpenTelemetry are.
type follower struct {
	sync.Mutex
	queries, prepares []string
	failed            []error
}

func (f *follower) TraceQueryStart(
	ctx context.Context, _ *pgx.Conn, d pgx.TraceQueryStartData,
) context.Context {
	f.Lock()
	defer f.Unlock()
	f.queries = append(f.queries, d.SQL)
	return ctx
}

func (f *follower) TraceQueryEnd(_ context.Context, _ *pgx.Conn, d pgx.TraceQueryEndData) {
	f.Lock()
	defer f.Unlock()
	f.failed = append(f.failed, d.Err)
}

func (f *follower) TracePrepareStart(
	ctx context.Context, _ *pgx.Conn, d pgx.TracePrepareStartData,
) context.Context {
	f.Lock()
	defer f.Unlock()
	f.prepares = append(f.prepares, d.Name)
	return ctx
}

func (f *follower) TracePrepareEnd(context.Context, *pgx.Conn, pgx.TracePrepareEndData) {}

// take returns what was traced since the last call.
func (f *follower) take() (queries, prepares []string, failed []error) {
	f.Lock()
	defer f.Unlock()
	queries, prepares, failed = f.queries, f.prepares, f.failed
	f.queries, f.prepares, f.failed = nil, nil, nil
	return queries, prepares, failed
}

func oneConnection(f *follower) func(*pgxpool.Config) {
	return func(c *pgxpool.Config) { c.ConnConfig.Tracer, c.MaxConns = f, 1 }
}

// TestTracerSeesEachPrepareTransactionOnce: the tracer of a pool is shown the end of the branch,
// and a connection's prepared statements when they are made, not in each transaction.
func TestTracerSeesEachPrepareTransactionOnce(t *testing.T) {
	f := &follower{}
	bk := newBank(t, oneConnection(f))
	for i := range 3 {
		if err := bk.Client.InTx(t.Context(), bk.Transfer); err != nil {
			t.Fatal(err)
		}
		queries, prepares, failed := f.take()
		ended := slices.DeleteFunc(slices.Clone(queries), func(sql string) bool {
			return !strings.HasPrefix(sql, "PREPARE TRANSACTION")
		})
		if len(ended) != 2 || ended[0] != "PREPARE TRANSACTION $1" || ended[1] != ended[0] ||
			len(failed) != len(queries) {
			t.Errorf("transfer %d: %d answers to %q", i, len(failed), queries)
		}
		if i > 0 && len(prepares) > 0 {
			t.Errorf("transfer %d prepared again: %q", i, prepares)
		}
	}
	bk.WantNow(10, 190)
}

// TestTracerSeesDelegateCommitOnce: the branch that decides ends by a COMMIT.
func TestTracerSeesDelegateCommitOnce(t *testing.T) {
	f := &follower{}
	bk, _ := delegatingBank(t)
	replacePoolA(bk, oneConnection(f))
	if err := bk.Client.InTx(t.Context(), bk.Transfer); err != nil {
		t.Fatal(err)
	}
	queries, _, _ := f.take()
	slices.Sort(queries)
	if i := slices.Index(queries, "COMMIT"); i < 0 || slices.Contains(queries[i+1:], "COMMIT") {
		t.Errorf("traced %q", queries)
	}
	bk.WantNow(70, 130)
}

// TestTracedConnectionRecoversLostStatements: an application that removes all prepared statements
// from each connection loses one transaction, and then none.
func TestTracedConnectionRecoversLostStatements(t *testing.T) {
	bk := newBank(t, func(c *pgxpool.Config) {
		oneConnection(&follower{})(c)
		c.AfterRelease = func(conn *pgx.Conn) bool {
			return conn.DeallocateAll(context.Background()) == nil
		}
	})
	err := bk.Client.InTx(t.Context(), bk.Transfer)
	for range 2 {
		if err != nil {
			wantAborted(t, err)
		}
		err = bk.Client.InTx(t.Context(), bk.Transfer)
	}
	for range 2 {
		if err != nil {
			t.Error(err)
		}
		err = bk.Client.InTx(t.Context(), bk.Transfer)
	}
}
