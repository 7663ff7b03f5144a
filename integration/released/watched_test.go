//go:build integration || soak

package released

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// TestStoredWatched: a transaction that is serializable across databases commits with the table
// gavel.watched and the grants of a release.
func TestStoredWatched(t *testing.T) {
	stored{file: "watched.sql", tell: commitSerializable,
		make:   func(t *testing.T) string { return makeWatched(t, "") },
		damage: []planted{{"GRANT SELECT,INSERT", "GRANT SELECT", "commits was true"}},
	}.check(t)
}

// TestStoredMarks: the coordinator validates such a transaction with the table gavel.mark_seed and
// the functions of a release. In [TestStoredWatched], its role cannot reach them.
func TestStoredMarks(t *testing.T) {
	const seed = "GRANT USAGE ON SCHEMA gavel TO gavel; SELECT gavel.validate_marks('{}')"
	stored{file: "marks.sql", tell: commitSerializable,
		make:   func(t *testing.T) string { return makeWatched(t, seed) },
		damage: []planted{{"RETURN NEXT true", "RETURN NEXT false", "commits was true"}},
	}.check(t)
}

func makeWatched(t *testing.T, moreSQL string) string {
	return dumpPostgres(t, newDatabase(t, strings.Join(pgbranch.WatchSchema("app"), ";\n")+
		"; CREATE TABLE sale (item text); GRANT ALL ON sale TO app; "+moreSQL))
}

func commitSerializable(t *testing.T, store string) string {
	var resources []gaveltest.Resource
	var dbs []*pgxtx.DB
	for _, name := range []string{"a", "b"} {
		dsn := newDatabase(t, store)
		r, err := postgres.Open(t.Context(),
			postgres.Config{Name: name, DSN: dsn + "&user=gavel", OwnerRole: "gavel_owner"})
		must(t, err)
		t.Cleanup(func() { r.Close() })
		pool, err := pgxpool.New(t.Context(), dsn+"&user=app")
		must(t, err)
		t.Cleanup(pool.Close)
		resources = append(resources, gaveltest.Of(name, r))
		dbs = append(dbs, pgxtx.New(name, pool))
	}
	c := client.New(gaveltest.New(t, resources...), client.GlobalIsolation(client.Serializable))
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		for _, db := range dbs {
			if _, err := db.Exec(ctx, "INSERT INTO sale VALUES ('apples')"); err != nil {
				return err
			}
		}
		return nil
	})
	t.Log(err)
	return fmt.Sprintf("the transaction commits = %t\n", err == nil)
}
