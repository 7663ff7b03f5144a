package pgbranch_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// listRows returns the rows of a text, with spaces between the columns.
func (s *session) listRows(text string) (rows []string) {
	s.t.Helper()
	results, err := s.Exec(s.t.Context(), text).ReadAll()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, strings.TrimSpace(string(bytes.Join(row, []byte(" ")))))
		}
	}
	return rows
}

const catalogSchema = `
	CREATE TABLE doc (tenant text, author text DEFAULT current_setting('in.default', true));
	CREATE POLICY own ON doc USING (tenant = current_setting('In.Policy'::varchar, true));
	CREATE VIEW mine AS SELECT current_setting('in.view'), current_setting('TimeZone') AS zone,
		current_setting('data_directory') AS forbidden;
	CREATE FUNCTION set_tenant(t text) RETURNS text LANGUAGE sql AS
		$$SELECT set_config('in.function', t, true)$$;
	CREATE FUNCTION "Log_In"() RETURNS void LANGUAGE plpgsql AS
		$$BEGIN PERFORM public.set_tenant('a'); END$$;
	CREATE FUNCTION claim(k text) RETURNS text RETURN set_config('prefix.' || k, 'a', true);
	CREATE FUNCTION tune() RETURNS void LANGUAGE plpgsql AS $$BEGIN SET LOCAL work_mem = 99; END$$;
	CREATE FUNCTION harmless() RETURNS void LANGUAGE plpgsql SET search_path = public AS $$BEGIN
		-- FOR UPDATE
		/* set_config( */ INSERT INTO doc VALUES ('a'); /* a */ END$$;
	CREATE FUNCTION take() RETURNS void LANGUAGE sql BEGIN ATOMIC SELECT FROM doc FOR UPDATE; END;
	CREATE FUNCTION edit() RETURNS void LANGUAGE sql BEGIN ATOMIC UPDATE doc SET author = ''; END;
	CREATE FUNCTION mutex() RETURNS void LANGUAGE sql AS $$SELECT pg_advisory_lock(1)$$;
	CREATE FUNCTION stage() RETURNS void LANGUAGE plpgsql AS $$BEGIN
		CREATE TEMP TABLE IF NOT EXISTS "Staged" (n int) ON COMMIT DROP;
		CREATE TEMP TABLE kept (n int); SET CONSTRAINTS ALL DEFERRED; END$$;
	CREATE TABLE entry ();
	CREATE FUNCTION post() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN PERFORM take(); END$$;
	CREATE TRIGGER post AFTER INSERT ON entry EXECUTE FUNCTION post();
	CREATE FUNCTION book() RETURNS void LANGUAGE sql AS $$INSERT INTO entry DEFAULT VALUES$$`

func TestCatalogListsEffectsWithoutWaitingForTables(t *testing.T) {
	testdb.CreateDatabase(t, srv, "catalog", catalogSchema)
	admin, s := openDatabase(t, srv, "catalog", "postgres"), openDatabase(t, srv, "catalog", "app")
	admin.run("CREATE TEMP TABLE scratch ()")
	admin.run("BEGIN; LOCK doc, mine, entry")
	s.run("SET lock_timeout = '1s'; SET jit = off")
	rows := s.listRows(clientSQL("READ_CATALOG", ""))
	version, _ := strings.CutPrefix(rows[0], "version ")
	want := []string{"book changes", "claim sets", "edit changes", "entry changes", "log_in sets",
		"mutex advises session", "name in.default", "name in.function", "name in.policy",
		"name in.view", "name prefix.", "name timezone", "name work_mem", "post locks",
		"scratch fills scratch", "set_tenant sets", "stage constraints", "stage drops staged",
		"stage keeps kept", "stage sets", "take locks", "tune sets"}
	if got := slices.Sorted(slices.Values(rows[1:])); !slices.Equal(got, want) {
		t.Errorf("the catalog has\n%q, want\n%q", got, want)
	}
	if rows := s.listRows(clientSQL("READ_CATALOG", version)); len(rows) != 1 {
		t.Errorf("an unchanged catalog returned %q", rows)
	}
	admin.run("ALTER POLICY own ON doc USING (tenant = set_tenant('a')); COMMIT")
	if rows := s.listRows(clientSQL("READ_CATALOG", version)); !slices.Contains(rows, "* sets") {
		t.Errorf("after a policy has got a function that sets, the catalog has %q", rows)
	}
}

func TestCleanupEndsWhatCommitEnds(t *testing.T) {
	testdb.CreateDatabase(t, srv, "cleanup", `CREATE TABLE dropped ();
		CREATE TABLE early (n int UNIQUE DEFERRABLE);
		CREATE TABLE late (n int UNIQUE INITIALLY DEFERRED)`)
	s := openDatabase(t, srv, "cleanup", "postgres")
	s.run(`BEGIN; CREATE TEMP TABLE "Dropped" AS SELECT 1; CREATE TEMP TABLE emptied AS SELECT 1;
		CREATE TEMP TABLE filled AS SELECT 1; CREATE TEMP TABLE unused ();
		DECLARE c CURSOR FOR TABLE "Dropped"; DECLARE held CURSOR WITH HOLD FOR SELECT 1;
		SET CONSTRAINTS early_n_key DEFERRED; SET CONSTRAINTS late_n_key IMMEDIATE`)
	cleanup := s.listRows(clientSQL("LIST_CLEANUP", `[["drops", "dropped"], ["drops", "gone"],
		["empties", "emptied"], ["fills", "filled"], ["fills", "unused"], ["cursor", "c"],
		["cursor", "held"], ["cursor", "closed"], ["constraints", ""]]`))
	got := s.listRows(strings.Join(cleanup, ";") + `; TABLE emptied; SELECT name FROM pg_cursors;
		SELECT relname FROM pg_class WHERE relname ILIKE 'dropped';
		INSERT INTO late VALUES (1), (1)`)
	if want := []string{"filled", "held", "dropped"}; !slices.Equal(got, want) {
		t.Errorf("%q left %q, want %q", cleanup, got, want)
	}
	if err := s.try("INSERT INTO early VALUES (1), (1)"); pgbranch.SQLState(err) != "23505" {
		t.Errorf("a duplicate of an immediate constraint: %v", err)
	}
}

func TestResetKeepsOnlyTheDefaultOfAnExtension(t *testing.T) {
	testdb.CreateDatabase(t, srv, "defaults",
		`CREATE EXTENSION pg_trgm; ALTER DATABASE defaults SET app.tenant = 'default'`)
	s := openDatabase(t, srv, "defaults", "app")
	const limit = "pg_trgm.similarity_threshold"
	got := s.listRows(strings.Join([]string{"SET LOCAL " + limit + " = 0.2; SELECT WHERE '' % 'a'",
		clientSQL("RESET_SETTING", limit), clientSQL("RESET_SETTING", "app.tenant"),
		clientSQL("READ_SETTINGS", limit+" app.tenant app.unset"),
		"SELECT current_setting('app.unset', true) IS NULL"}, ";"))
	if want := []string{limit + " 0.3", "app.tenant", "app.unset", "t"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
