//go:build soak

package pglog_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// prepareOldBranch returns the function that ends the branch.
func prepareOldBranch(n *node) (end func()) {
	n.exec(`BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION 'old'`)
	return func() { n.exec(`ROLLBACK PREPARED 'old'`) }
}

// cost is what the server has counted for the log's tables.
type cost struct{ pages, deadRows int }

// measure returns the cost of work, which no other client may overlap.
func measure(n *node, work func(etcdlog.KV)) cost {
	n.t.Helper()
	count := func() cost {
		// A backend reports its counts before it leaves pg_stat_activity.
		n.await(`NOT EXISTS (SELECT ` + sessionsSQL + `)`)
		return cost{
			evaluate[int](n, `sum(heap_blks_hit + heap_blks_read
				+ coalesce(idx_blks_hit + idx_blks_read, 0))::bigint FROM pg_statio_user_tables`),
			evaluate[int](n, `sum(n_tup_upd + n_tup_del)::bigint FROM pg_stat_user_tables`)}
	}
	before, c := count(), dial(n.t, pglog.Config{DSN: dsnOf(n)})
	work(c.Store().KV)
	noError(n.t, c.Close())
	after := count()
	return cost{after.pages - before.pages, after.deadRows - before.deadRows}
}

// stopAutovacuum keeps its pages out of the counts.
func stopAutovacuum(n *node) {
	for _, table := range []string{"entry", "floor", "head", "lease"} {
		n.exec(`ALTER TABLE gavel.log_` + table + ` SET (autovacuum_enabled = false)`)
	}
}

// appender sends the transactions of appends, but none of the reads that an owner makes by time.
type appender struct {
	t    *testing.T
	next int
}

func frameKey(n int) string { return fmt.Sprintf("x/%016x", n) }

func (a *appender) append(kv etcdlog.KV, count int) {
	for range count {
		last := frameKey(a.next - 1)
		if a.next == 0 {
			last = "default/id"
		}
		res, err := kv.Txn(a.t.Context(), etcdlog.Txn{
			If: []etcdlog.Cond{{Key: "default/owner", Exists: true}, {Key: frameKey(a.next)},
				{Key: last, Exists: true}},
			Then: []etcdlog.Op{{Key: frameKey(a.next), Value: make([]byte, 200)}}})
		if err != nil || !res.OK {
			a.t.Fatalf("%+v, %v", res, err)
		}
		a.next++
	}
}

// measuredAppends is so large that the pages of connecting and planning hardly count.
const measuredAppends = 200

func (a *appender) measure(n *node) cost {
	return measure(n, func(kv etcdlog.KV) { a.append(kv, measuredAppends) })
}

func TestAppendsBesideOldBranchStayCheap(t *testing.T) {
	n := newDatabase(t, "cheap")
	noError(t, initLog(t, pglog.Config{DSN: dsnOf(n)}, false).Close())
	stopAutovacuum(n)
	defer prepareOldBranch(n)()
	a := &appender{t: t}
	// Each append is followed by a removal, as in a snapshot.
	churn := func(kv etcdlog.KV) {
		for range 500 {
			a.append(kv, 1)
			_, err := kv.Txn(t.Context(), etcdlog.Txn{
				Then: []etcdlog.Op{{Key: frameKey(a.next - 2), End: frameKey(a.next - 1)}}})
			noError(t, err)
		}
	}
	// From here on, the indexes have two levels.
	measure(n, churn)
	early := a.measure(n)
	measure(n, churn)
	late := a.measure(n)
	t.Logf("%d appends: %+v, and later %+v", measuredAppends, early, late)
	if early.deadRows+late.deadRows > 0 {
		t.Errorf("appends leave dead rows: %+v, %+v", early, late)
	}
	// Where rows lie in their pages changes the count a little.
	if early.pages < measuredAppends || late.pages > early.pages+measuredAppends {
		t.Errorf("appends read more pages: %d, and later %d", early.pages, late.pages)
	}
}

// TestLoadBesideOldBranchLeavesNoBloat appends and makes snapshots for the time in GAVEL_BLOAT,
// while another database has a prepared transaction. It logs what the tables hold meanwhile.
func TestLoadBesideOldBranchLeavesNoBloat(t *testing.T) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("GAVEL_BLOAT"), "10s"))
	noError(t, err)
	n := startPrimary(t, pghost.Config{})
	c := initLog(t, pglog.Config{DSN: dsnOf(n)}, false)
	noError(t, n.CreateDatabase(t.Context(), "bank"))
	endBranch := prepareOldBranch(newNode(t, n.Server, "bank"))
	o, frames := take(t, c.Store()), 0
	for range 10 {
		for end := time.Now().Add(duration / 10); time.Now().Before(end); {
			noError(t, o.force(strings.Repeat("x", 200)))
			if frames++; frames%1000 == 0 {
				state := txlog.Record{Type: 2, Data: make([]byte, 10_000)}
				noError(t, o.Snapshot(o.LSN(), slices.Values([]txlog.Record{state})))
			}
		}
		st, err := c.Status(t.Context())
		if err != nil || st.OldestPrepared == nil || st.OldestPrepared.Database != "bank" {
			t.Fatalf("the status does not name the branch: %+v, %v", st, err)
		}
		t.Logf("after %d frames: %+v", frames, st.Tables)
	}
	noError(t, o.Close())
	noError(t, c.Close())
	if rows := evaluate[int](n, `count(*) FROM gavel.log_entry`); rows > 1010 {
		t.Errorf("%d entries are left of %d frames", rows, frames)
	}

	stopAutovacuum(n)
	n.await(`NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'autovacuum worker')`)
	// An append makes about ten searches, in indexes of at most four levels.
	late := (&appender{t: t}).measure(n)
	t.Logf("an append reads %d pages", late.pages/measuredAppends)
	if late.pages > 50*measuredAppends {
		t.Errorf("%d appends read %d pages", measuredAppends, late.pages)
	}
	// With no snapshot open in the log's database, a branch in another one holds nothing back.
	n.exec(`VACUUM`)
	if dead := evaluate[int](n, `sum(n_dead_tup)::bigint FROM pg_stat_user_tables`); dead > 0 {
		t.Errorf("%d dead rows are left after VACUUM", dead)
	}
	endBranch()
}
