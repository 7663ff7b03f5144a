package postgres_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// setUpWitness returns a session of the administrator.
func setUpWitness(t *testing.T, s *pghost.Server) *session {
	t.Helper()
	admin := connect(t, s, "postgres")
	admin.run(strings.Join(pgbranch.WitnessSchema("gavel"), ";"))
	t.Cleanup(func() { admin.run("DROP TABLE gavel.witness") })
	return admin
}

const witnessBackends = " FROM pg_stat_activity WHERE application_name = 'gavel witness'"

func TestWitnessOnlyRises(t *testing.T) {
	admin, r := setUpWitness(t, srv), openResource(t, config(srv))
	if seen, err := r.ReadWitness(t.Context(), 1); err != nil || seen.HasLogs ||
		seen.Fence != (txn.Fence{}) || seen.Identity.System != srv.SystemID() {
		t.Fatalf("a new witness: %+v, %v", seen, err)
	}
	at := func(log txn.LogID, epoch txn.Epoch, lsn uint64) txn.Fence {
		return txn.Fence{Log: log, Epoch: epoch, LSN: lsn}
	}
	for _, step := range [][2]txn.Fence{
		{at(1, 1, 100), at(1, 1, 100)},
		{at(1, 1, 900), at(1, 1, 900)},
		{at(2, 1, 10), at(2, 1, 10)},
		{at(1, 2, 500), at(1, 1, 900)},
		{at(1, 2, 900), at(1, 2, 900)},
		{at(1, 1, 1000), at(1, 2, 900)},
	} {
		if seen, err := r.RaiseWitness(t.Context(), step[0]); err != nil || seen.Fence != step[1] {
			t.Fatalf("after %+v the witness has %+v, %v", step[0], seen.Fence, err)
		}
	}
	// Strict reads know gavel's own commits by an advisory lock with their number.
	if admin.run(`SELECT EXISTS (SELECT FROM pg_locks l, gavel.witness w WHERE w.epoch = 2
		AND l.locktype = 'advisory' AND l.objid::text = w.xmin::text)`) != "t" {
		t.Error("strict reads count the write of the witness")
	}
	admin.run(`SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
		WHERE usename = 'gavel'`)
	if seen, err := r.ReadWitness(t.Context(), 1); err != nil || seen.Fence != at(1, 2, 900) {
		t.Errorf("after the end of its session: %+v, %v", seen, err)
	}
	if seen, err := r.ReadWitness(t.Context(), 3); err != nil || !seen.HasLogs {
		t.Errorf("for another log: %+v, %v", seen, err)
	}
}

func TestOnlyAMissingTableIsNoWitness(t *testing.T) {
	r := openResource(t, config(srv))
	if _, err := r.ReadWitness(t.Context(), 1); !errors.Is(err, errors.ErrUnsupported) {
		t.Fatalf("without the table: %v", err)
	}
	admin := setUpWitness(t, srv)
	mustFail := func(what string) {
		t.Helper()
		if _, err := r.ReadWitness(t.Context(), 1); err == nil ||
			errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: the answer is taken: %v", what, err)
		}
	}
	for _, change := range [][2]string{
		{"REVOKE UPDATE ON gavel.witness FROM gavel", "GRANT UPDATE ON gavel.witness TO gavel"},
		{"ALTER TABLE gavel.witness SET UNLOGGED", "ALTER TABLE gavel.witness SET LOGGED"},
		{"ALTER TABLE gavel.witness ENABLE ROW LEVEL SECURITY",
			"ALTER TABLE gavel.witness DISABLE ROW LEVEL SECURITY"},
	} {
		admin.run(change[0])
		mustFail(change[0])
		admin.run(change[1])
		if _, err := r.ReadWitness(t.Context(), 1); err != nil {
			t.Errorf("after %s: %v", change[1], err)
		}
	}
	identity, position := r.Seen()
	position.Timeline++
	r.Expect(identity, position)
	mustFail("a replaced primary")
	identity.Database++
	r.Expect(identity, txn.Position{})
	mustFail("another database")
}

func TestApplicationsCannotWriteTheWitness(t *testing.T) {
	owner := connect(t, srv, "postgres")
	owner.run("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app, PUBLIC")
	defer owner.run("ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM app, PUBLIC")
	admin, r := setUpWitness(t, srv), openResource(t, config(srv))
	hasCheck := func(level participant.Level, text string) bool {
		d, err := r.Describe(t.Context())
		return err == nil && slices.ContainsFunc(d.Checks, func(c participant.Check) bool {
			return c.Level == level && strings.Contains(c.What, text)
		})
	}
	err := connect(t, srv, "app").try("INSERT INTO gavel.witness VALUES ('', 1, 1)")
	if pgbranch.SQLState(err) != "42501" {
		t.Errorf("the application writes the witness: %v", err)
	}
	if !hasCheck(participant.LevelOK, "can be a witness") {
		t.Error("the witness is not reported")
	}
	admin.run("GRANT UPDATE ON gavel.witness TO app")
	if !hasCheck(participant.LevelWarn, "stop the coordinator: app") {
		t.Error("the right of the application is not reported")
	}
}

// TestWitnessWaitsForTheStandby: the server's default is not to wait, and it has no standby.
func TestWitnessWaitsForTheStandby(t *testing.T) {
	s := lonely(t)
	admin := setUpWitness(t, s)
	r, err := postgres.New(config(s))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	const waiting = witnessBackends + " AND wait_event = 'SyncRep'"
	defer admin.run("SELECT pg_terminate_backend(pid, 60000)" + waiting)
	startRaise := func(ctx context.Context, lsn uint64) <-chan error {
		result := make(chan error, 1)
		go func() {
			_, err := r.RaiseWitness(ctx, txn.Fence{Log: 1, Epoch: 1, LSN: lsn})
			result <- err
		}()
		await(t, "the commit to wait", func() bool {
			return len(result) > 0 || admin.run("SELECT count(*)"+waiting) == "1"
		})
		return result
	}
	result := startRaise(t.Context(), 1)
	admin.run("SELECT pg_cancel_backend(pid)" + waiting)
	if err := <-result; !errors.Is(err, pgbranch.ErrNotReplicated) {
		t.Fatalf("a write that the standby lacks is acknowledged: %v", err)
	}
	// The backend of a caller that has left keeps the row. The next one must not wait with it.
	ctx, leave := context.WithCancel(t.Context())
	result = startRaise(ctx, 2)
	leave()
	<-result
	_, err = r.RaiseWitness(t.Context(), txn.Fence{Log: 1, Epoch: 1, LSN: 3})
	if pgbranch.SQLState(err) != "55P03" {
		t.Errorf("the next write: %v", err)
	}
}
