//go:build soak

package deploy

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// newBanks sets up two databases. Alice has 100 in the first, and Bob has 100 in the second.
func newBanks(t *testing.T, config rig.Config) *rig.Rig {
	t.Helper()
	for _, name := range []string{"alice", "bob"} {
		config.Databases = append(config.Databases, rig.DatabaseConfig{
			Schema: []string{testdb.Accounts, "INSERT INTO acct VALUES ('" + name + "', 100)"}})
	}
	return rig.New(t, config)
}

// startServers starts two servers that gavel has not set up, runs SQL in each, and returns the
// superusers' URLs.
func startServers(t *testing.T, sql ...string) [2]string {
	t.Helper()
	start := func(name string) string {
		config := pghost.Config{Name: name, Settings: map[string]string{"fsync": "off"}}
		return testdb.StartPostgres(t, config, sql...).TCPDSN("postgres")
	}
	return [2]string{start("bank_a"), start("bank_b")}
}

// wantTransfer checks that Alice has paid 30 to Bob.
func wantTransfer(t *testing.T, r *rig.Rig) {
	t.Helper()
	wantTransferInTable(t, "acct", [2]string{r.Databases[0].AppURL(), r.Databases[1].AppURL()})
}

func wantTransferInTable(t *testing.T, table string, urls [2]string) {
	t.Helper()
	for i, want := range []int{70, 130} {
		conn, err := pgx.Connect(t.Context(), urls[i])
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
