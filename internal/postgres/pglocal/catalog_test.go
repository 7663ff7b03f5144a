package pglocal

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var server *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.Postgres(&server, pghost.Config{Name: "catalog"}, `
		CREATE FUNCTION lock_tenant() RETURNS void LANGUAGE sql
			AS $$SELECT pg_advisory_xact_lock(current_setting('app.tenant')::int)$$;
		CREATE ROLE guest;
		REVOKE SELECT ON pg_proc FROM PUBLIC`))
}

func TestForbiddenReadKeepsTheEarlierResult(t *testing.T) {
	t.Parallel()
	conn, err := pgconn.Connect(t.Context(), server.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	var catalog Catalog
	for _, step := range []struct {
		sql         string
		isForbidden bool
	}{{"BEGIN", false}, {"SET ROLE guest", true}, {"RESET ROLE", false}} {
		if _, err := send(t.Context(), conn, step.sql); err != nil {
			t.Fatal(err)
		}
		if err := catalog.Refresh(t.Context(), conn); err != nil {
			t.Fatal(err)
		}
		effects := catalog.ListEffects(catalog.Scan("SELECT lock_tenant()"))
		if !HasKind(effects, Advises) || HasKind(effects, Sets) != step.isForbidden {
			t.Errorf("after %s: effects %v", step.sql, effects)
		}
		if names := catalog.listWatched(nil); !slices.Contains(names, "app.tenant") {
			t.Errorf("after %s: watched settings %q", step.sql, names)
		}
	}
}
