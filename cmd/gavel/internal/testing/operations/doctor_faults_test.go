//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// finding is the contract of -o json.
type finding struct{ Subject, Level, What, Fix string }

// diagnose runs doctor, and returns what is not ok.
func diagnose(t *testing.T, args ...string) (found []finding) {
	t.Helper()
	r := clitest.Run(t, append([]string{"doctor", "-o", "json", "--older-than", "1ms"}, args...)...)
	var all []finding
	if err := json.Unmarshal([]byte(r.Out), &all); err != nil {
		t.Fatalf("%v: %s%s", err, r.Out, r.Err)
	}
	failed := false
	for _, f := range all {
		if f.Level != "ok" && f.Subject != "coordinator" {
			found = append(found, f)
			failed = failed || f.Level == "FAIL"
		}
	}
	if failed != (r.Code != exit.OK) {
		t.Errorf("exit code %d for %+v", r.Code, found)
	}
	return found
}

// execEach runs statements as a superuser, one after the other: some refuse to share a message.
func execEach(t *testing.T, srv *pghost.Server, text string) {
	t.Helper()
	for statement := range strings.SplitSeq(text, ";") {
		if statement, _, _ = strings.Cut(statement, "--"); strings.TrimSpace(statement) == "" {
			continue
		}
		if err := srv.Exec(t.Context(), "postgres", statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// choices are statements of which an operator has to choose one.
var choices = regexp.MustCompile(`^-- ask .* run one of: .*?; `)

// fault is made at the server of the tests.
type fault struct {
	seed, says string
	cure       string // for a fix in words
	restart    bool
	isFailure  bool
}

// faults are those that a set-up of PostgreSQL can have.
func faults() map[string]fault {
	return map[string]fault{
		"power failures lose data": {seed: "ALTER SYSTEM SET fsync = off; SELECT pg_reload_conf()",
			says: "fsync is off"},
		"torn pages": {seed: "ALTER SYSTEM SET full_page_writes = off; SELECT pg_reload_conf()",
			says: "full_page_writes is off"},
		"nothing can be prepared": {seed: "ALTER SYSTEM SET max_prepared_transactions = 0",
			says: "max_prepared_transactions is 0", restart: true},
		"too few slots": {seed: "ALTER SYSTEM SET max_prepared_transactions = 10",
			says: "is lower than max_connections", restart: true},
		"the coordinator lacks the owner role": {seed: "REVOKE gavel_owner FROM gavel",
			says: "may not take the owner role"},
		"the application lacks the owner role": {seed: "REVOKE gavel_owner FROM app",
			says: "only role gavel may take"},
		"an old transaction": {seed: "BEGIN\x00UPDATE acct SET id = 2\x00PREPARE TRANSACTION 'x'",
			says: "'x' of role postgres"},
		"a job ends transactions": {
			seed: "INSERT INTO cron.job VALUES (3, 'ROLLBACK PREPARED ''y''', true)",
			says: "job 3 of pg_cron"},
		"a trigger notifies": {seed: "CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS " +
			"'BEGIN PERFORM pg_notify(''n'', ''''); RETURN NEW\x00 END'\x00CREATE TRIGGER loud " +
			"AFTER INSERT ON acct FOR EACH ROW EXECUTE FUNCTION tell()",
			says: "trigger loud", cure: "DROP FUNCTION tell() CASCADE"},
		"the application is a superuser": {seed: "ALTER ROLE app SUPERUSER",
			says: "a superuser", cure: "ALTER ROLE app NOSUPERUSER"},
		"the login is refused": {seed: "ALTER ROLE gavel NOLOGIN", says: "28000"},
		"the application cannot log in": {seed: "ALTER ROLE app NOLOGIN",
			says: "the application cannot log in", isFailure: true},
		"the application may not connect": {seed: "GRANT CONNECT ON DATABASE postgres TO gavel; " +
			"REVOKE CONNECT ON DATABASE postgres FROM PUBLIC",
			says: "the application cannot log in", isFailure: true},
		"the application cannot prepare": {seed: "REVOKE gavel_owner FROM app",
			says: "role app may not take", isFailure: true},
		"gavel.watched is not vacuumed": {seed: "CREATE SCHEMA gavel; " +
			"CREATE UNLOGGED TABLE gavel.watched " +
			"WITH (fillfactor = 10, autovacuum_enabled = off) " +
			"AS SELECT repeat('x', 800) FROM generate_series(0, 8192); DELETE FROM gavel.watched",
			says: "gavel.watched has 64 MB"},
	}
}

// TestFaultsAtADatabase: each fault is found, with a fix that removes it when it is pasted. Where
// the fix is not SQL, the test does what it says.
func TestFaultsAtADatabase(t *testing.T) {
	srv := startSoundServer(t)
	t.Setenv("BANK", srv.DSN("postgres")+"&user=gavel&gavel_owner_role=gavel_owner")
	t.Setenv("APP", srv.DSN("postgres")+"&user=app")
	args := []string{"--resource", "bank=env:BANK", "--application", "bank=env:APP"}
	if found := diagnose(t, args...); len(found) > 0 {
		t.Fatalf("a good set-up: %+v", found)
	}
	for name, c := range faults() {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(c.seed, "\x00") { // one message
				seed := strings.ReplaceAll(c.seed, "\x00", ";")
				testdb.Exec(t, srv, "postgres", seed)
			} else {
				execEach(t, srv, c.seed)
			}
			restart := func() {
				if !c.restart {
					return
				}
				if err := srv.Restart(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			restart()
			fix := c.cure
			found := diagnose(t, args...)
			for _, f := range found {
				if strings.Contains(f.What, c.says) && f.Fix != "" && fix == "" {
					fix = choices.ReplaceAllString(f.Fix, "")
					if c.isFailure && f.Level != "FAIL" {
						t.Errorf("the level is %s, want FAIL", f.Level)
					}
				}
			}
			if fix == "" || !strings.Contains(joinFindings(found), c.says) {
				t.Errorf("not found, or without a fix: %+v", found)
			}
			execEach(t, srv, strings.Replace(fix, "APP;", "app;", 1))
			restart()
			clitest.Eventually(t, "the fix has taken effect", func() bool {
				found = diagnose(t, args...)
				return len(found) == 0
			})
		})
	}
}

// TestExecuteURLOfSettingsFileGetsItsFix: only the resource's own checks report this fault.
func TestExecuteURLOfSettingsFileGetsItsFix(t *testing.T) {
	srv := startSoundServer(t)
	t.Setenv("BANK", srv.DSN("postgres")+"&user=gavel&gavel_owner_role=gavel_owner")
	t.Setenv("APP", srv.DSN("postgres")+"&user=app")
	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	text := "resource: {bank: 'env:BANK'}\nexecute: {bank: 'env:APP'}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	execEach(t, srv, "ALTER ROLE app NOLOGIN")
	defer execEach(t, srv, "ALTER ROLE app LOGIN")
	clitest.Run(t, "coordinator", "--check", "--data", clitest.Log(t), "--config", file).
		Want(t, exit.OK, "cannot be run as role app", `ALTER ROLE "app" LOGIN`)
}

func joinFindings(found []finding) string {
	var all strings.Builder
	for _, f := range found {
		all.WriteString(f.What + "\n")
	}
	return all.String()
}

// TestDoctorFindsFaultsOfTheLog, and its fix is a command that works.
func TestDoctorFindsFaultsOfTheLog(t *testing.T) {
	t.Parallel()
	command := regexp.MustCompile("`gavel ([^`]*)`")
	cure := func(dir, says string) {
		t.Helper()
		found := diagnose(t, "--data", dir)
		if len(found) != 1 || found[0].Level != "FAIL" || !strings.Contains(found[0].What, says) {
			t.Fatalf("%+v, want %q", found, says)
		}
		clitest.Run(t, strings.Fields(command.FindStringSubmatch(found[0].Fix)[1])...).
			Want(t, exit.OK)
		if found := diagnose(t, "--data", dir); len(found) > 0 {
			t.Errorf("after %q: %+v", found[0].Fix, found)
		}
	}
	cure(filepath.Join(t.TempDir(), "log"), "log")
	good := clitest.MakeCrash(t).Log
	cure(clitest.Copy(t, good), "is a copy of a log")

	segments, err := filepath.Glob(filepath.Join(good, "*.seg"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	f, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("damage"), 20); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if found := diagnose(t, "--data", good); len(found) != 1 || found[0].Fix == "" ||
		!strings.Contains(found[0].What, "damaged") {
		t.Errorf("a damaged log: %+v", found)
	}
}

// TestFaultsAtAStandby: one in place of its primary, and one that stopped to follow it because the
// primary may prepare more.
func TestFaultsAtAStandby(t *testing.T) {
	srv := startSoundServer(t)
	// The standby inherits only the settings of ALTER SYSTEM.
	execEach(t, srv, "ALTER SYSTEM SET max_prepared_transactions = 20")
	standby := testdb.StartPostgres(t, pghost.Config{Name: "reports", StandbyOf: srv})
	t.Setenv("BANK", standby.DSN("postgres")+"&user=gavel&gavel_owner_role=gavel_owner")
	t.Setenv("REPORTS", standby.DSN("postgres")+"&user=gavel&gavel_read_only=true")
	found := diagnose(t, "--resource", "bank=env:BANK")
	if !strings.Contains(joinFindings(found), "the server is a standby") {
		t.Errorf("in place of the primary: %+v", found)
	}
	reports := []string{"--resource", "reports=env:REPORTS"}
	if found := diagnose(t, reports...); len(found) > 0 {
		t.Errorf("a good standby: %+v", found)
	}
	execEach(t, srv, "ALTER SYSTEM SET max_prepared_transactions = 30")
	if err := srv.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "the pause is found", func() bool {
		return strings.Contains(joinFindings(diagnose(t, reports...)),
			"no longer follows its primary")
	})
	if err := standby.Exec(t.Context(), "postgres",
		"ALTER SYSTEM SET max_prepared_transactions = 30"); err != nil {
		t.Fatal(err)
	}
	if err := standby.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if found := diagnose(t, reports...); len(found) > 0 {
		t.Errorf("after the fix: %+v", found)
	}
}

// TestFixInServerLogChecksThisCoordinator: the coordinator has no settings file.
func TestFixInServerLogChecksThisCoordinator(t *testing.T) {
	srv := startSoundServer(t)
	t.Setenv("BANK", srv.DSN("postgres")+"&user=gavel&gavel_owner_role=gavel_owner")
	t.Setenv("APP", srv.DSN("postgres")+"&user=app")
	execEach(t, srv, "ALTER ROLE app NOLOGIN")
	defer execEach(t, srv, "ALTER ROLE app LOGIN")
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource", "bank=env:BANK",
		"--execute", "bank=env:APP")
	clitest.Eventually(t, "the fix is logged", func() bool {
		return strings.Contains(s.Log(), "gavel doctor")
	})
	clitest.Paste(t, strings.ReplaceAll(s.Log(), " doctor", " doctor --all"), "gavel doctor").
		Want(t, exit.Failure, s.GRPC+" answers", `ALTER ROLE "app" LOGIN`)
}

func TestDoctorDoesNotSendBackToStatus(t *testing.T) {
	t.Parallel()
	down := "bank=postgres://u@" + testmain.RefusingAddr(t) + "/bank"
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource", down)
	doctor := []string{"doctor", "--coordinator", s.GRPC}
	clitest.Eventually(t, "the resource is reported", func() bool {
		return strings.Contains(clitest.Run(t, doctor...).Out, "bank is not available")
	})
	clitest.Run(t, doctor...).Want(t, exit.Failure, "its --resource bank=URL")
	clitest.Run(t, append(doctor, "--resource", down)...).
		Want(t, exit.Failure, "the findings about bank", "pg_isready")
}

func TestPathInMissingLogErrorIsQuoted(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "my log")
	said := clitest.Run(t, "log", "stat", dir).Want(t, exit.Refused).Err
	if strings.Contains(said, "init "+dir) || !strings.Contains(said, "init '"+dir+"'") {
		t.Error(said)
	}
}

// doctorSchema has a fake of pg_cron, which the test servers lack.
const doctorSchema = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN;
	CREATE ROLE gavel LOGIN;
	GRANT gavel_owner TO app, gavel; CREATE TABLE acct (id int); INSERT INTO acct VALUES (1);
	CREATE SCHEMA cron; CREATE TABLE cron.job (jobid bigint, command text, active bool);
	CREATE FUNCTION cron.unschedule(bigint) RETURNS void LANGUAGE sql AS
		'DELETE FROM cron.job WHERE jobid = $1';
	GRANT USAGE ON SCHEMA cron TO gavel; GRANT SELECT ON cron.job TO gavel`

// startSoundServer starts a server whose manual set-up has no fault.
func startSoundServer(t *testing.T) *pghost.Server {
	t.Helper()
	return testdb.StartPostgres(t, pghost.Config{Settings: map[string]string{
		"max_connections": "20", "max_prepared_transactions": "20"}}, doctorSchema)
}
