package pgxtx_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestMoreClientsThanSlots: 64 clients use two databases of a server that can hold 8 prepared
// transactions, and none of their transactions fails. They also do not if all of them lock the same
// row, which a client holds while it waits for a slot.
func TestMoreClientsThanSlots(t *testing.T) {
	const clients, each = 64, 5
	coord, dbs := narrow(t)
	c := client.New(coord)
	for name, row := range map[string]func(id int) int{
		"own rows": func(id int) int { return id },
		"one row":  func(int) int { return 0 },
	} {
		t.Run(name, func(t *testing.T) {
			var join sync.WaitGroup
			for id := range clients {
				join.Go(func() {
					for range each {
						err := c.InTx(t.Context(), func(ctx context.Context) error {
							const add = `UPDATE acct SET bal = bal + 1 WHERE id = $1`
							if _, err := dbs[0].Exec(ctx, add, id); err != nil {
								return err
							}
							_, err := dbs[1].Exec(ctx, add, row(id))
							return err
						})
						if err != nil {
							t.Error(err)
						}
					}
				})
			}
			join.Wait()
		})
	}
}

// narrow starts a server with 8 slots, and a coordinator over two of its databases.
func narrow(t *testing.T) (*coordinator.Coordinator, []*pgxtx.DB) {
	t.Helper()
	srv := testdb.StartPostgres(t, pghost.Config{Name: "narrow", Settings: map[string]string{
		"max_prepared_transactions": "8", "max_connections": "200"}})
	conf := coordinator.Config{Dir: testdb.Log(t), SegmentSize: testdb.SegmentSize,
		Logger: slog.New(slog.DiscardHandler)}
	var dbs []*pgxtx.DB
	for _, name := range []string{"x", "y"} {
		testdb.CreateDatabase(t, srv, name)
		const schema = `CREATE TABLE acct AS SELECT id, 0 AS bal FROM generate_series(0, 63) AS id`
		testdb.Exec(t, srv, name, schema)
		r, err := postgres.Open(t.Context(), postgres.Config{Name: name, DSN: srv.DSN(name)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		conf.Resources = append(conf.Resources,
			coordinator.Resource{Name: name, Kind: "postgres", Manager: r})
		pool, err := pgxpool.New(context.Background(), srv.DSN(name)+"&pool_max_conns=64")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		dbs = append(dbs, pgxtx.New(name, pool))
	}
	coord, err := coordinator.Open(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { coord.Close() })
	eventually(t, "the limit is known", func() bool {
		all, err := coord.Resources(t.Context())
		return err == nil && all[0].Limit == 8 && all[1].Limit == 8
	})
	return coord, dbs
}
