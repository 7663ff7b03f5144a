//go:build integration || soak

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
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

const (
	tableSQL = `CREATE TABLE person (id bigserial PRIMARY KEY, email text NOT NULL,
		invited_by bigint, visits int NOT NULL DEFAULT 0,
		seen_at timestamptz NOT NULL DEFAULT '2026-01-02 03:04:05.678901+00')`
	// fillSQL gives the ids 1 to 1000. Rows refer to later rows, so they cannot be copied in order
	// into a table with the foreign key.
	fillSQL = `INSERT INTO person (email, invited_by)
		SELECT n, CASE WHEN n BETWEEN 6 AND 999 THEN 1000 END FROM generate_series(1, 1000) n`
	constrainSQL = `ALTER TABLE person ADD UNIQUE (email),
		ADD FOREIGN KEY (invited_by) REFERENCES person`
)

// migration is an installation with 1,000 rows in the old table, and none in the new table.
type migration struct {
	*rig.Rig
	t            *testing.T
	oldDB, newDB *rig.Database
	table        mirroredTable
}

func newMigration(t *testing.T) migration { return newMigrationOn(t, rig.Config{Template: true}) }

func newMigrationOn(t *testing.T, config rig.Config) migration {
	config.Coordinators, config.Schema = 1, []string{tableSQL}
	r := rig.New(t, config)
	a, b := r.Databases[0], r.Databases[1]
	rig.Must(t, a.Exec(t.Context(), fillSQL+";"+constrainSQL))
	return migration{r, t, a, b, mirroredTable{client: client.New(r.Conn), leader: a.Tx,
		mirror: b.Tx}}
}

// runGuideSQL runs the statements of the guide's SQL block that contains a text.
func (m migration) runGuideSQL(d *rig.Database, text string) {
	m.t.Helper()
	guide, err := os.ReadFile("../../docs/guides/move-a-table.md")
	rig.Must(m.t, err)
	block := regexp.MustCompile("```sql\n([^`]*" + text + "[^`]*);\n```").FindSubmatch(guide)
	if block == nil {
		m.t.Fatalf("the guide has no SQL with %q", text)
	}
	for statement := range strings.SplitSeq(string(block[1]), ";") {
		rig.Must(m.t, d.Exec(m.t.Context(), statement))
	}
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
		count := func() int { return strings.Count(p.Output(), "request served") }
		want := count() + 10
		rig.Must(m.t, p.Await("more writes", func() bool { return count() >= want }))
	}
}

// stop ends an instance, which must not have failed a request.
func (m migration) stop(p *testproc.Process) {
	m.t.Helper()
	p.Terminate(m.t, syscall.SIGTERM)
	if _, failure, hasFailed := strings.Cut(p.Output(), "request failed"); hasFailed {
		m.t.Errorf("a request failed%.500s", failure)
	}
}

// deploy replaces one instance at a time, so two versions run together.
func (m migration) deploy(instances []*testproc.Process, step string) {
	m.t.Helper()
	for i, p := range instances {
		m.stop(p)
		instances[i] = m.startStep(step)
		m.awaitWrites(instances...)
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
	const query = `SELECT array_agg(person::text) FROM person`
	a, b := rig.Value[[]string](m.t, m.oldDB, query), rig.Value[[]string](m.t, m.newDB, query)
	for name, pair := range map[string][2][]string{"old": {a, b}, "new": {b, a}} {
		for _, row := range pair[0] {
			if !slices.Contains(pair[1], row) {
				m.t.Errorf("only the %s table has %s", name, row)
			}
		}
	}
}

// killCopy kills a copy whose last batch waits for an uncommitted row.
func (m migration) killCopy() {
	t, ctx := m.t, m.t.Context()
	obstacle, err := m.newDB.Admin.Begin(ctx)
	rig.Must(t, err)
	defer func() { _ = obstacle.Rollback(ctx) }()
	_, err = obstacle.Exec(ctx, `INSERT INTO person (id, email) VALUES (999, '')`)
	rig.Must(t, err)
	copier := m.startStep("copy")
	defer copier.Kill()
	rig.Must(t, copier.Await("most batches", func() bool {
		return rig.Value[bool](t, m.newDB, `SELECT EXISTS (SELECT FROM pg_stat_activity
			WHERE $1 = ANY (pg_blocking_pids(pid)))`, obstacle.Conn().PgConn().PID())
	}))
}

// TestTableMovesWithoutAFailedRequest follows docs/guides/move-a-table.md. The old server cannot
// prepare transactions.
func TestTableMovesWithoutAFailedRequest(t *testing.T) {
	t.Parallel()
	oldServer := testdb.StartPostgres(t, testdb.WithoutSlots(pghost.Config{}))
	m, ctx := newMigrationOn(t, rig.Config{InitFlags: []string{"--delegate", rig.BankA},
		Databases: []rig.DatabaseConfig{{Server: oldServer}, {}}}), t.Context()
	instances := []*testproc.Process{m.startStep("old-only"), m.startStep("old-only"),
		m.startStep("old-only")}
	m.awaitWrites(instances...)
	m.deploy(instances, "old-first")
	rig.Must(t, m.newDB.Exec(ctx, `TRUNCATE person`))
	m.awaitWrites(instances...)

	m.killCopy()
	m.runStep("copy")
	m.runStep("compare")
	m.runGuideSQL(m.newDB, "VALIDATE")

	m.deploy(instances, "new-first")
	m.runStep("compare")
	m.deploy(instances, "old-first")
	m.deploy(instances, "new-first")
	m.runStep("compare")

	m.runGuideSQL(m.oldDB, "DROP CONSTRAINT")
	m.deploy(instances, "new-only")
	rig.Must(t, m.AwaitNothingPrepared(ctx))
	testmain.Await(t, "the removal of the markers", func() bool {
		return rig.Value[int](t, m.oldDB, `SELECT count(decision) FROM gavel.marker`) == 0
	})
	rig.Must(t, m.Coordinators[0].Stop(ctx))
	testproc.MustRun(t, m.Command(ctx, "init", "--remove", "--apply", "--config", m.SettingsFile,
		"--resource", "bank_a="+m.oldDB.AdminURL(), "--resource", "bank_b="+m.newDB.AdminURL()))
	rig.Must(t, m.oldDB.Exec(ctx, `DROP TABLE person`))
	m.awaitWrites(instances...)
	for _, p := range instances {
		m.stop(p)
	}
	if got := rig.Value[string](t, m.oldDB, `SHOW max_prepared_transactions`); got != "0" {
		t.Errorf("the old server has %s prepared slots, want 0", got)
	}
}

func TestTablesStayEqualUnderKills(t *testing.T) {
	t.Parallel()
	m, ctx := newMigration(t), t.Context()
	instances := []*testproc.Process{m.startStep("old-first"), m.startStep("old-first"),
		m.startStep("old-first")}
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
}

func TestCopyKeepsConcurrentWrites(t *testing.T) {
	t.Parallel()
	for name, statement := range map[string]string{"update": visitSQL, "delete": deleteSQL} {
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
	rig.Must(t, m.newDB.Exec(t.Context(), `UPDATE person
		SET seen_at = date_trunc('milliseconds', seen_at) WHERE id = 3`))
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
	_, err = batch.Exec(ctx, fillSQL)
	rig.Must(t, err)
	deleted := m.startBlocked(func(ctx context.Context) error {
		return m.table.write(ctx, deleteSQL, 2)
	})
	rig.Must(t, batch.Commit(ctx))
	rig.Must(t, <-deleted)
	m.wantEqualTables()
}

// During the switch, two versions write the same row.
func TestBothLeadersLockTheOldRowFirst(t *testing.T) {
	t.Parallel()
	m := newMigration(t)
	rig.Must(t, m.table.copyRows(t.Context()))
	var other <-chan error
	err := m.table.client.InTx(t.Context(), func(ctx context.Context) error {
		const lock = `SELECT FROM person WHERE id = 1 FOR UPDATE NOWAIT`
		_, err := m.table.leader.Exec(ctx, lock)
		rig.Must(t, err)
		other = m.startBlocked(func(ctx context.Context) error {
			return m.table.switched().write(ctx, visitSQL, 1)
		})
		if _, err := m.table.mirror.Exec(ctx, lock); err != nil {
			return fmt.Errorf("the waiting version has locked the new row: %w", err)
		}
		return m.table.write(ctx, visitSQL, 1)
	})
	rig.Must(t, errors.Join(err, <-other))
	m.wantEqualTables()
	if got := rig.Value[int](t, m.newDB, `SELECT visits FROM person WHERE id = 1`); got != 2 {
		t.Errorf("the row has %d visits, want 2", got)
	}
}
