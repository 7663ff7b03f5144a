package pgxtx_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const shopSQL = `DROP SCHEMA IF EXISTS shop CASCADE; CREATE SCHEMA shop AUTHORIZATION app;
	SET ROLE app; SET search_path = shop;
	CREATE TABLE clock AS SELECT 0 AS n;
	CREATE TABLE stock (id int PRIMARY KEY, n int CHECK (n >= 0),
		worth int GENERATED ALWAYS AS (n * id) STORED) PARTITION BY RANGE (id);
	CREATE TABLE low PARTITION OF stock FOR VALUES FROM (0) TO (2);
	CREATE TABLE high PARTITION OF stock DEFAULT;
	INSERT INTO stock SELECT generate_series(0, 3), 3;
	CREATE TABLE audit (n int, tenant text, worth int);
	CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
		INSERT INTO audit SELECT count(*), nullif(current_setting('shop.tenant', true), ''),
			100 / NEW.worth FROM audit;
		RETURN NULL;
	EXCEPTION WHEN OTHERS THEN RETURN NULL; END$$;
	CREATE TRIGGER audit AFTER UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION audit();

	CREATE TABLE entry (id int PRIMARY KEY);
	CREATE TABLE line (entry int REFERENCES entry INITIALLY DEFERRED, amount int);
	CREATE FUNCTION balanced() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
		IF (SELECT sum(amount) FROM line WHERE entry = NEW.id) <> 0 THEN RAISE 'unbalanced'; END IF;
		RETURN NULL; END$$;
	CREATE CONSTRAINT TRIGGER balanced AFTER INSERT ON entry INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION balanced();
	CREATE FUNCTION post(amount int) RETURNS int LANGUAGE plpgsql AS $$DECLARE e int; BEGIN
		INSERT INTO entry SELECT count(*) FROM entry RETURNING id INTO e;
		INSERT INTO line VALUES (e, -1), (e, least(amount, 1)); RETURN e; END$$;

	CREATE TABLE seat (n int UNIQUE DEFERRABLE);
	CREATE FUNCTION book(n int) RETURNS bool LANGUAGE plpgsql AS $$BEGIN
		INSERT INTO seat VALUES (n); RETURN true;
	EXCEPTION WHEN unique_violation THEN RETURN false; END$$;

	CREATE TABLE note AS SELECT i::text AS tenant FROM generate_series(0, 3) i;
	ALTER TABLE note ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
	CREATE POLICY own ON note USING (tenant = current_setting('shop.tenant', true));
	CREATE FUNCTION sign_in(n int) RETURNS text RETURN set_config('shop.tenant', n::text, true)`

// shopStatements take a number from 0 to 3.
var shopStatements = []string{
	`UPDATE stock SET n = n - 2 WHERE id = $1 RETURNING worth`,
	`UPDATE stock SET n = n + 1 WHERE id = $1 RETURNING worth`,
	`SELECT post($1)`, `SELECT book($1)`, `DELETE FROM seat WHERE n = $1 RETURNING n`,
	`SELECT sign_in($1)`, `SELECT tenant, $1::int FROM note`, `INSERT INTO note VALUES ($1::int)`,
	`SELECT pg_try_advisory_xact_lock($1::int)`,
	`UPDATE stock SET n = n WHERE id = $1 RETURNING txid_current() > 0`,
}

// shopCall is one statement of a member, with the rows that the group has returned.
type shopCall struct {
	db, arg   int
	sql, rows string
}

type shopMember struct {
	calls []shopCall
	// tick counts the members that had committed when this one last ran, over all groups.
	tick int
	err  error
}

func drawShopMember(random *rand.Rand) *shopMember {
	m := &shopMember{}
	for range 1 + random.IntN(3) {
		m.calls = append(m.calls, shopCall{db: random.IntN(2), arg: random.IntN(4),
			sql: shopStatements[random.IntN(len(shopStatements))]})
	}
	return m
}

func formatRows(rows pgx.Rows) (string, error) {
	all, err := pgx.CollectRows(rows, pgx.RowToMap)
	return fmt.Sprint(all), err
}

func (m *shopMember) runInGroup(ctx context.Context, g groupBank) {
	dbs, ticks := []*pgxtx.DB{g.A, g.B}, [2]int{}
	var member pgxtx.Member
	for i, db := range dbs {
		member.Queue(db, `UPDATE clock SET n = n + 1 RETURNING n`).Scan(&ticks[i])
	}
	for i, c := range m.calls {
		member.Queue(dbs[c.db], c.sql, c.arg).Read(func(rows pgx.Rows) (err error) {
			m.calls[i].rows, err = formatRows(rows)
			return err
		})
	}
	m.err = g.Do(ctx, &member)
	if m.tick = ticks[0]; m.err != nil && wantAborted(g.T, m.err).Resource == "bank_b" {
		m.tick = ticks[1]
	}
}

// replay runs the member in plain transactions. A member that fails at both databases may report
// either failure.
func (m *shopMember) replay(t *testing.T, pools ...*pgxpool.Pool) {
	var txs []pgx.Tx
	var codes []string
	for db, pool := range pools {
		tx, err := pool.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		txs = append(txs, tx)
		for _, c := range m.calls {
			if c.db == db && err == nil {
				rows, _ := tx.Query(t.Context(), c.sql, c.arg)
				var got string
				if got, err = formatRows(rows); m.err == nil && got != c.rows {
					t.Errorf("the group differs: %+v, and a plain transaction reads %s", c, got)
				}
			}
		}
		if err == nil {
			_, err = tx.Exec(t.Context(), `SET CONSTRAINTS ALL IMMEDIATE`)
		}
		if err != nil {
			codes = append(codes, pgbranch.SQLState(err))
		}
	}
	end := pgx.Tx.Rollback
	if codes == nil {
		end = pgx.Tx.Commit
	}
	wantNoErrors(t, end(txs[0], t.Context()), end(txs[1], t.Context()))
	if (m.err != nil || codes != nil) && !slices.Contains(codes, pgbranch.SQLState(m.err)) {
		t.Errorf("the group differs: %v ends with %v, and plainly with %v", m.calls, m.err, codes)
	}
}

// withShop calls f with fresh shops, and returns their data afterwards.
func withShop(t *testing.T, f func()) (data string) {
	servers := []*pghost.Server{srvA, srvB}
	for _, srv := range servers {
		testdb.Exec(t, srv, "postgres", shopSQL)
		defer testdb.Exec(t, srv, "postgres", `DROP SCHEMA shop CASCADE`)
	}
	f()
	for _, srv := range servers {
		for _, table := range []string{"stock", "audit", "line", "seat", "note"} {
			data += scan[string](t, srv,
				`SELECT ARRAY(SELECT t::text FROM shop.`+table+` t ORDER BY 1)::text`)
		}
	}
	return data
}

func TestGroupsEqualPlainTransactions(t *testing.T) {
	for _, groups := range []int{1, 3} {
		t.Run(fmt.Sprint(groups), func(t *testing.T) { compareWithPlain(t, groups) })
		t.Run(fmt.Sprint(groups, " isolated"), func(t *testing.T) {
			compareWithPlain(t, groups, readCommitted())
		})
	}
}

func compareWithPlain(t *testing.T, groups int, opts ...client.Option) {
	const callers, callsEach = 24, 8
	g := newGroupBank(t, func(c *pgxpool.Config) {
		c.ConnConfig.User, c.ConnConfig.RuntimeParams["search_path"] = "app", "shop"
	})
	g.Client = client.New(g.Coord, opts...)
	random, members := testmain.NewRand(), make([]*shopMember, callers*callsEach)
	for i := range members {
		members[i] = drawShopMember(random)
	}
	inGroups := withShop(t, func() {
		var running sync.WaitGroup
		for ofGroup := range slices.Chunk(members, len(members)/groups) {
			group := g.with(pgxtx.GroupConfig{})
			for ofCaller := range slices.Chunk(ofGroup, callsEach) {
				running.Go(func() {
					for _, m := range ofCaller {
						m.runInGroup(t.Context(), group)
					}
				})
			}
		}
		running.Wait()
	})
	// A member that fails has the tick of the next member that commits, and comes before it.
	slices.SortFunc(members, func(x, y *shopMember) int {
		return cmp.Or(x.tick-y.tick,
			cmp.Compare(pgbranch.SQLState(y.err), pgbranch.SQLState(x.err)))
	})
	plainly := withShop(t, func() {
		for _, m := range members {
			if !t.Failed() {
				m.replay(t, g.PoolA, g.PoolB)
			}
		}
	})
	if !t.Failed() && inGroups != plainly {
		t.Errorf("the group differs in its data:\n%s\n%s", inGroups, plainly)
	}
}
