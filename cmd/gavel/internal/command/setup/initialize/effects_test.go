//go:build integration || soak

package initialize_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// findLine returns the first printed line that starts with a text, as a user would copy it.
func (s *site) findLine(r clitest.Result, start string) string {
	s.Helper()
	for line := range strings.Lines(r.Out + r.Err) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, start) {
			return line
		}
	}
	s.Fatalf("no line starts with %q", start)
	return ""
}

// elsewhere returns the site with an empty directory.
func (s *site) elsewhere() *site {
	other := &site{T: s.T, srv: s.srv, dir: filepath.Join(s.TempDir(), "other")}
	other.config = filepath.Join(other.dir, "coordinator.yaml")
	return other
}

func TestLogicalReplicationKeepsWorking(t *testing.T) {
	t.Parallel()
	s := newSiteOn(t, testdb.StartPostgres(t, pghost.Config{Settings: map[string]string{
		"wal_level": "logical", "wal_retrieve_retry_interval": "50ms"}}))
	const table = "CREATE TABLE acct (id int PRIMARY KEY)"
	s.exec("orders", table, `CREATE PUBLICATION "My pub" FOR ALL TABLES WITH (publish = 'insert')`,
		"SELECT pg_create_logical_replication_slot('copy', 'pgoutput')")
	s.exec("billing", table, "CREATE SUBSCRIPTION copy CONNECTION '"+s.srv.DSN("orders")+
		`' PUBLICATION "My pub" WITH (create_slot = false, copy_data = false)`)
	args := []string{s.resource("orders"), "--application=app", "--apply"}
	r := s.init(args...)
	s.wantUntouched()
	r.Want(t, exit.Refused, "publication My pub is FOR ALL TABLES")
	s.init(args[0], args[1], "--sql").Want(t, exit.OK, "-- WARNING: orders: publication My pub")
	s.init(s.resource("billing"), args[1], "--data="+s.srv.DSN("orders")).
		Want(t, exit.Refused, "log: publication My pub")

	s.exec("orders", "INSERT INTO acct VALUES (1)", s.findLine(r, "BEGIN;"))
	s.init(args...).Want(t, exit.OK, trialPassed)
	s.exec("orders", "DELETE FROM acct", "INSERT INTO acct VALUES (2)")
	testmain.Await(t, "both inserts and no delete", func() bool {
		return s.query("billing", "SELECT count(*) FROM acct") == "2"
	})

	s.exec("orders", "CREATE PUBLICATION later FOR ALL TABLES")
	s.init("--apply").Want(t, exit.OK, "warn  publication later includes gavel's tables")
}

// Debezium creates this publication by default, and reads it through such a slot.
func TestAcceptedPublicationStays(t *testing.T) {
	t.Parallel()
	s := newSiteOn(t, testdb.StartPostgres(t, pghost.Config{
		Settings: map[string]string{"wal_level": "logical"}}))
	s.exec("orders", "CREATE PUBLICATION dbz_publication FOR ALL TABLES",
		"COMMENT ON PUBLICATION dbz_publication IS 'The shop''s events.'",
		"SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
	args := []string{"--apply", "--grpc", testmain.ReservedAddr(t),
		"--http", testmain.ReservedAddr(t)}
	r := s.initBoth(args...).Want(t, exit.Refused, "schema.exclude.list", "'The shop''s events. ")
	s.exec("orders", s.findLine(r, "COMMENT ON"))
	s.initBoth(args...).Want(t, exit.OK, "the log's id at orders", trialPassed)

	// PostgreSQL refuses UPDATE and DELETE on a published table without a replica identity.
	s.exec("orders", s.query("orders", `SELECT string_agg(format(
			'UPDATE gavel.%1$I SET %2$I = DEFAULT WHERE false; DELETE FROM gavel.%1$I WHERE false',
			tablename, attname), ';')
		FROM pg_publication_tables JOIN pg_attribute
			ON attrelid = (schemaname || '.' || tablename)::regclass AND attnum = 1`),
		"SELECT gavel.raise_fence('a', 1), gavel.raise_fence('a', 2), gavel.prune_fence('1 day')",
		"SELECT gavel.pg_notify('topic', '')")
	startCoordinator(t, s.config)
	testmain.Await(t, "an empty outbox and a healthy status", func() bool {
		return s.query("orders", "SELECT count(*) FROM gavel.outbox") == "0" &&
			clitest.Run(t, "status", "--config", s.config).Code == exit.OK
	})
	s.exec("orders", `SELECT pg_logical_slot_get_binary_changes('debezium', NULL, NULL,
		'proto_version', '1', 'publication_names', 'dbz_publication')`)

	s.exec("orders", "CREATE PUBLICATION later FOR ALL TABLES")
	r = clitest.Run(t, "doctor", "--config", s.config).Want(t, exit.OK, "publication later incl")
	s.exec("orders", s.findLine(r, "COMMENT ON"))
	r = clitest.Run(t, "doctor", "--config", s.config).Want(t, exit.OK)
	if strings.Contains(r.Out, "includes gavel's tables") {
		t.Errorf("doctor warns of an accepted publication:\n%s", r.Out)
	}
}

func TestPlanNamesEffectsOfNewTables(t *testing.T) {
	s := newSite(t, "10")
	s.exec("orders", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app",
		"CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'",
		"CREATE EVENT TRIGGER audit_ddl ON ddl_command_end EXECUTE FUNCTION audit()")
	r := s.initBoth("--apply").Want(t, exit.OK, "gavel's tables: audit_ddl",
		"including messages, to app", "--exclude-schema=gavel")
	s.exec("orders", s.findLine(r, "REVOKE"))
	if s.query("orders", "has_table_privilege('app', 'gavel.marker', 'DELETE')") != "false" {
		t.Error("the application can delete decisions")
	}
	s.initBoth().Want(t, exit.OK, "There is nothing to change")
}

func TestOtherDirectoryGetsNoSecondLog(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
	other := s.elsewhere()
	r := other.initBoth("--apply")
	if _, err := os.Stat(other.dir); err == nil {
		t.Fatal("a second log was made")
	}
	r.Want(t, exit.Refused, "directory of the first gavel init")

	clitest.Run(t, strings.Fields(s.findLine(r, "gavel log init"))[1:]...).Want(t, exit.OK)
	other.initBoth("--role=second", "--apply").Want(t, exit.OK, trialPassed)
}

func TestReadOnlyConfigurationBecomesATask(t *testing.T) {
	s := newSite(t, "0")
	if err := os.Chmod(filepath.Join(s.srv.DataDir(), "postgresql.auto.conf"), 0o400); err != nil {
		t.Fatal(err)
	}
	s.initBoth("--apply").Want(t, exit.Failure, "The plan is carried out", "postgresql.auto.conf",
		"\n     max_prepared_transactions = 100\n", "Restart the server")
	s.exec("postgres", "ALTER ROLE postgres SET cnpg.config_sha256 = '0'")
	s.initBoth().Want(t, exit.OK, "to 100 under spec.postgresql.parameters")
}

func TestTLSSettingsOfTheEnvironmentAreStored(t *testing.T) {
	s := newSiteOn(t, testdb.StartPostgres(t, pghost.Config{}))
	t.Chdir(t.TempDir())
	clitest.Run(t, "init", "certs", "certs").Want(t, exit.OK)
	root, err := filepath.Abs("certs/ca/cert.pem")
	if err != nil {
		t.Fatal(err)
	}
	// The driver uses no TLS on a Unix socket, so the server needs no certificate.
	t.Setenv("PGSSLMODE", "verify-full")
	t.Setenv("PGSSLROOTCERT", "certs/ca/cert.pem")
	s.init("--resource=orders="+s.srv.DSN("orders"), "--data="+s.srv.DSN("gavel"),
		"--application=app", "--apply").Want(t, exit.OK, trialPassed)
	params, text := "&sslmode=verify-full&sslrootcert="+root, s.files()[s.config]
	if strings.Count(text, params) != 2 {
		t.Fatalf("the coordinator verifies no certificate:\n%s", text)
	}
	s.write(s.config, strings.ReplaceAll(text, params, ""))
	s.init().Want(t, exit.OK, "lacks the TLS settings", "&sslmode=verify-full&sslrootcert=")
}

func TestDocumentedLoginCanVerifyASwitchover(t *testing.T) {
	s := newSite(t, "10")
	s.init(s.resource("orders"), "--application=app", "--apply").Want(t, exit.OK)
	page, err := os.ReadFile("../../../../../../docs/reference/credentials.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := clitest.Result{Out: string(page)}
	s.exec("postgres", s.findLine(recipe, "CREATE ROLE v_"), s.findLine(recipe, "ALTER ROLE v_"))
	for _, role := range []string{"gavel", "v_123"} {
		conn, err := pgconn.Connect(t.Context(),
			s.srv.DSN("orders")+"&replication=database&user="+role)
		if err == nil {
			err = errors.Join(conn.Exec(t.Context(), "IDENTIFY_SYSTEM").Close(),
				conn.Close(t.Context()))
		}
		if err != nil {
			t.Errorf("role %s: %v", role, err)
		}
	}
	s.removeGavel(s.resource("orders")).Want(t, exit.OK, "other roles are its members")
}

func TestSuggestedLogInitNoticesALostLog(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
	if err := os.RemoveAll(filepath.Join(s.dir, "log")); err != nil {
		t.Fatal(err)
	}
	said := clitest.Run(t, "recover", "--config", filepath.Join(s.dir, "coordinator.yaml")).Err
	_, fix, _ := strings.Cut(said, "create one with `")
	fix, _, _ = strings.Cut(fix, "`")
	clitest.Paste(t, fix, "gavel log init").Want(t, exit.Refused, "saw one")
	said = clitest.Run(t, "coordinator", "--check", "--config",
		filepath.Join(s.dir, "coordinator.yaml")).Out
	if n := strings.Count(said, "gavel log init"); n == 0 || n != strings.Count(said, fix) {
		t.Errorf("a command lacks the settings file: %s", said)
	}
}
