//go:build integration || soak

package clients

import (
	"log"
	"os"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const (
	// root is the root of the module, as seen from this package.
	root = "../.."
	// hang is how long anything is waited for before it counts as never.
	hang = time.Minute
)

// schema has deferred constraints. They refuse a balance above 100,000 and any row of the table
// conflict, but only at the commit.
const schema = testdb.Accounts + `
	CREATE TABLE ledger (transfer text PRIMARY KEY);
	CREATE FUNCTION refuse(code text) RETURNS int LANGUAGE plpgsql AS
		$$BEGIN RAISE 'refused by the test' USING ERRCODE = code; END$$;
	CREATE FUNCTION cap() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN RAISE 'over the limit'; END$$;
	CREATE CONSTRAINT TRIGGER cap AFTER UPDATE ON acct INITIALLY DEFERRED
		FOR EACH ROW WHEN (NEW.bal > 100000) EXECUTE FUNCTION cap();
	CREATE TABLE conflict ();
	CREATE TABLE seat (name text UNIQUE INITIALLY DEFERRED);
	CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN RAISE serialization_failure; END$$;
	CREATE CONSTRAINT TRIGGER conflict AFTER INSERT ON conflict INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION conflict()`

func TestMain(m *testing.M) {
	if os.Getenv(goDriverVariable) != "" {
		log.Fatal(runGoDriver())
	}
	testmain.Run(m, rig.Share(), languages.Bytecode())
}
