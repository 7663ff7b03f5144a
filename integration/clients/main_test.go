//go:build integration || soak

package clients

import (
	"flag"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const (
	// root is the root of the module, as seen from this package.
	root = "../.."
	// hang is how long anything is waited for before it counts as never.
	hang = time.Minute
)

var (
	server *pghost.Server
	// pooler is the address of pgbouncer, which has the banks in transaction mode.
	pooler string
)

const roles = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE stranger NOLOGIN;
	CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE ROLE gavel LOGIN;
	GRANT gavel_owner TO app, gavel`

// schema has deferred constraints. They refuse a balance above 100,000 and any row of the table
// conflict, but only at the commit.
const schema = testdb.Accounts + `
	CREATE TABLE ledger (transfer text PRIMARY KEY);
	GRANT ALL ON acct, ledger TO app, gavel_owner;
	CREATE FUNCTION refuse(code text) RETURNS int LANGUAGE plpgsql AS
		$$BEGIN RAISE 'refused by the test' USING ERRCODE = code; END$$;
	CREATE FUNCTION cap() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN RAISE 'over the limit'; END$$;
	CREATE CONSTRAINT TRIGGER cap AFTER UPDATE ON acct INITIALLY DEFERRED
		FOR EACH ROW WHEN (NEW.bal > 100000) EXECUTE FUNCTION cap();
	CREATE TABLE conflict ();
	CREATE TABLE seat (name text UNIQUE INITIALLY DEFERRED);
	GRANT ALL ON conflict, seat TO app;
	CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN RAISE serialization_failure; END$$;
	CREATE CONSTRAINT TRIGGER conflict AFTER INSERT ON conflict INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION conflict()`

func TestMain(m *testing.M) {
	if os.Getenv(goDriverVariable) != "" {
		log.Fatal(runGoDriver())
	}
	// This test reads only tables, so a change of the manual can be checked without a server.
	if flag.Parse(); flag.Lookup("test.run").Value.String() == "TestFeatureTable" {
		os.Exit(m.Run())
	}
	testmain.Run(m, languages.Bytecode(),
		testdb.Postgres(&server, pghost.Config{Name: "clients", Settings: map[string]string{
			"max_connections": "900", "max_prepared_transactions": "900"}}, roles),
		testdb.Databases(&server, databases, schema,
			strings.Join(pgbranch.FenceSchema("gavel", "app"), ";"),
			strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";")),
		testdb.Pgbouncer(&pooler, &server, map[string]string{
			bankA: "dbname=bank_a user=app pool_mode=transaction pool_size=50",
			bankB: "dbname=bank_b user=app pool_mode=transaction pool_size=50"}))
}
