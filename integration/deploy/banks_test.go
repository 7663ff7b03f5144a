//go:build soak

package deploy

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// banks are two databases of a PostgreSQL server, by their URLs. Alice has 100 in the first, Bob
// has 100 in the second.
type banks struct{ a, b string }

func newBanks(t *testing.T) banks {
	t.Helper()
	server := testdb.StartPostgres(t, pghost.Config{Name: "install"})
	const table = testdb.Accounts
	for _, step := range [][2]string{
		{"postgres", "CREATE DATABASE bank_a"}, {"postgres", "CREATE DATABASE bank_b"},
		{"bank_a", table + `INSERT INTO acct VALUES ('alice', 100)`},
		{"bank_b", table + `INSERT INTO acct VALUES ('bob', 100)`},
	} {
		if err := server.Exec(t.Context(), step[0], step[1]); err != nil {
			t.Fatal(err)
		}
	}
	return banks{server.DSN("bank_a"), server.DSN("bank_b")}
}

// startServers starts two servers, runs SQL in each, and returns the superusers' URLs.
func startServers(t *testing.T, sql ...string) banks {
	t.Helper()
	start := func(name string) string {
		config := pghost.Config{Name: name, Settings: map[string]string{"fsync": "off"}}
		return testdb.StartPostgres(t, config, sql...).TCPDSN("postgres")
	}
	return banks{start("bank_a"), start("bank_b")}
}

// want compares what Alice and Bob have.
func (b banks) want(t *testing.T, alice, bob int) {
	t.Helper()
	b.wantInTable(t, "acct", alice, bob)
}

func (b banks) wantInTable(t *testing.T, table string, alice, bob int) {
	t.Helper()
	for url, want := range map[string]int{b.a: alice, b.b: bob} {
		conn, err := pgx.Connect(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		var got int
		err = conn.QueryRow(t.Context(), `SELECT bal FROM `+table).Scan(&got)
		if err != nil || got != want {
			t.Errorf("a balance is %d, want %d (%v)", got, want, err)
		}
		if err := conn.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
