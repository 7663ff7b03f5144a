//go:build integration || soak

package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// runMain is the variable that makes the test binary run the example, which saves a build.
const runMain = "GAVEL_TEST_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	testmain.Run(m, rig.Share())
}

// migration is an installation with 1,000 rows in the old table, and none in the new table.
type migration struct {
	*rig.Rig
	t            *testing.T
	oldDB, newDB *rig.Database
	table        mirroredTable
}

func newMigration(t *testing.T) migration {
	r := rig.New(t, rig.Config{Coordinators: 1, Template: true,
		Schema: []string{`CREATE TABLE stock (id bigint PRIMARY KEY, quantity bigint NOT NULL)`}})
	a, b := r.Databases[0], r.Databases[1]
	rig.Must(t, a.Exec(t.Context(), `INSERT INTO stock SELECT generate_series(0, 999), 10`))
	return migration{r, t, a, b, mirroredTable{client.New(r.Conn), a.Tx, b.Tx}}
}

func (m migration) env() []string {
	return []string{runMain + "=1", "GAVEL_ADDR=" + m.GRPC(), "BANK_A=" + m.oldDB.AppURL(),
		"BANK_B=" + m.newDB.AppURL()}
}

func (m migration) startStep(step string) *testproc.Process {
	return testproc.Start(m.t, testproc.Command(m.env(), os.Args[0], step))
}

func (m migration) runStep(step string) {
	m.t.Helper()
	testproc.MustRun(m.t, testproc.Command(m.env(), os.Args[0], step))
}

// awaitWrites waits until each instance has completed further writes.
func (m migration) awaitWrites(instances ...*testproc.Process) {
	m.t.Helper()
	for _, p := range instances {
		count := func() int { return strings.Count(p.Output(), "wrote item") }
		want := count() + 10
		rig.Must(m.t, p.Await("more writes", func() bool { return count() >= want }))
	}
}

// deploy kills and replaces one instance at a time, so two versions run together.
func (m migration) deploy(instances []*testproc.Process, step string) {
	m.t.Helper()
	for i, p := range instances {
		p.Kill()
		instances[i] = m.startStep(step)
		m.awaitWrites(instances[i])
	}
}

// countWaiters returns the number of sessions that wait for a row, in both databases.
func (m migration) countWaiters() int {
	const query = `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND wait_event = 'transactionid'`
	return rig.Value[int](m.t, m.oldDB, query) + rig.Value[int](m.t, m.newDB, query)
}

// startBlocked runs f until it waits for a row or returns. The channel receives its result.
func (m migration) startBlocked(f func(context.Context) error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f(m.t.Context()) }()
	testmain.Await(m.t, "a lock wait", func() bool { return len(result)+m.countWaiters() > 0 })
	return result
}

// wantEqualTables compares the rows without the example's checksum.
func (m migration) wantEqualTables() {
	m.t.Helper()
	rig.Must(m.t, m.AwaitNothingPrepared(m.t.Context()))
	const query = `SELECT array_agg(stock::text) FROM stock`
	a, b := rig.Value[[]string](m.t, m.oldDB, query), rig.Value[[]string](m.t, m.newDB, query)
	for name, pair := range map[string][2][]string{"old": {a, b}, "new": {b, a}} {
		for _, row := range pair[0] {
			if !slices.Contains(pair[1], row) {
				m.t.Errorf("only the %s table has %s", name, row)
			}
		}
	}
}

// TestTableMovesUnderLoadAndKills follows docs/guides/move-a-table.md.
func TestTableMovesUnderLoadAndKills(t *testing.T) {
	t.Parallel()
	m, ctx := newMigration(t), t.Context()
	instances := []*testproc.Process{m.startStep("old-only"), m.startStep("old-only"),
		m.startStep("old-only")}
	m.awaitWrites(instances...)
	m.deploy(instances, "old-first")
	rig.Must(t, m.newDB.Exec(ctx, `TRUNCATE stock`))

	// An uncommitted row, which the application never uses, stops the copy in its last batch.
	rig.Must(t, m.oldDB.Exec(ctx, `INSERT INTO stock VALUES (1000, 10)`))
	obstacle, err := m.newDB.Admin.Begin(ctx)
	rig.Must(t, err)
	defer func() { _ = obstacle.Rollback(ctx) }()
	_, err = obstacle.Exec(ctx, upsertSQL, 1000, 0)
	rig.Must(t, err)
	copier := m.startStep("copy")
	rig.Must(t, copier.Await("most batches", func() bool {
		return rig.Value[bool](t, m.newDB, `SELECT EXISTS (SELECT FROM pg_stat_activity
			WHERE $1 = ANY (pg_blocking_pids(pid)))`, obstacle.Conn().PgConn().PID())
	}))
	copier.Kill()
	rig.Must(t, obstacle.Rollback(ctx))

	coordinator := m.Coordinators[0]
	testmain.Await(t, "a crash that leaves prepared branches", func() bool {
		m.awaitWrites(instances...)
		coordinator.Kill()
		prepared, err := m.ListPrepared(ctx)
		rig.Must(t, err)
		instances[0].Kill()
		rig.Must(t, coordinator.Restart(ctx))
		instances[0] = m.startStep("old-first")
		return len(prepared) > 0
	})
	m.awaitWrites(instances...)
	m.runStep("copy")
	m.runStep("compare")

	m.deploy(instances, "new-first")
	m.runStep("compare")
	for _, p := range instances {
		p.Kill()
	}
	// A killed instance's last PREPARE may still be running.
	testmain.Await(t, "the end of the application's sessions", func() bool {
		const query = `SELECT count(*) FROM pg_stat_activity
			WHERE datname = current_database() AND usename = 'app'`
		return rig.Value[int](t, m.oldDB, query)+rig.Value[int](t, m.newDB, query) == 0
	})
	m.wantEqualTables()

	last := m.startStep("new-only")
	rig.Must(t, coordinator.Stop(ctx))
	testproc.MustRun(t, m.Command(ctx, "init", "--remove", "--apply", "--config", m.SettingsFile,
		"--resource", "bank_a="+m.oldDB.AdminURL(), "--resource", "bank_b="+m.newDB.AdminURL()))
	rig.Must(t, m.oldDB.Exec(ctx, `DROP TABLE stock`))
	m.awaitWrites(last)
}

func TestCopyKeepsConcurrentWrites(t *testing.T) {
	t.Parallel()
	for name, statement := range map[string]string{"update": addSQL, "delete": deleteSQL} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t)
			var copied <-chan error
			rig.Must(t, m.table.client.InTx(t.Context(), func(ctx context.Context) error {
				err := m.table.write(ctx, statement, 1)
				copied = m.startBlocked(m.table.copyRows)
				return err
			}))
			rig.Must(t, <-copied)
			m.wantEqualTables()
		})
	}
}

func TestCompareFindsOneWrongValue(t *testing.T) {
	t.Parallel()
	m := newMigration(t)
	rig.Must(t, m.table.copyRows(t.Context()))
	rig.Must(t, m.newDB.Exec(t.Context(), `UPDATE stock SET quantity = 0 WHERE id = 3`))
	if err := m.table.compare(t.Context()); !errors.Is(err, errDifferent) {
		t.Errorf("one value differs, but compare returned %v", err)
	}
}

// The open transaction stands for a batch that has committed in the old database, and is still
// prepared in the new database.
func TestDeleteWaitsForCopiedRow(t *testing.T) {
	t.Parallel()
	m, ctx := newMigration(t), t.Context()
	batch, err := m.newDB.Admin.Begin(ctx)
	rig.Must(t, err)
	defer func() { _ = batch.Rollback(ctx) }()
	_, err = batch.Exec(ctx, `INSERT INTO stock SELECT generate_series(0, 999), 10`)
	rig.Must(t, err)
	deleted := m.startBlocked(func(ctx context.Context) error {
		return m.table.write(ctx, deleteSQL, 2)
	})
	rig.Must(t, batch.Commit(ctx))
	rig.Must(t, <-deleted)
	m.wantEqualTables()
}

// During the switch, two instances lock the same row in opposite orders.
func TestOppositeLeadersLoseNoUpdate(t *testing.T) {
	t.Parallel()
	m := newMigration(t)
	rig.Must(t, m.table.copyRows(t.Context()))
	switched := mirroredTable{client.New(m.Conn), m.table.mirror, m.table.leader}
	var other <-chan error
	rig.Must(t, m.table.client.InTx(t.Context(), func(ctx context.Context) error {
		if other == nil {
			_, err := m.table.leader.Exec(ctx, readSQL+` FOR UPDATE`, 1)
			rig.Must(t, err)
			other = m.startBlocked(func(ctx context.Context) error {
				return switched.write(ctx, addSQL, 1)
			})
		}
		return m.table.write(ctx, addSQL, 1)
	}, client.Retry(5)))
	rig.Must(t, <-other)
	m.wantEqualTables()
	if got := rig.Value[int](t, m.newDB, readSQL, 1); got != 12 {
		t.Errorf("the quantity is %d, want 12", got)
	}
}
