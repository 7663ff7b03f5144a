//go:build integration || soak

package guides

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// startWithSidecars returns an installation in which every example can run.
func startWithSidecars(t *testing.T) *rig.Rig {
	t.Helper()
	bank := rig.DatabaseConfig{Sidecar: true, Execute: true}
	return rig.New(t, rig.Config{Gavel: gavel, Coordinators: 1,
		Schema: []string{testdb.Accounts}, Databases: []rig.DatabaseConfig{bank, bank}})
}

// listExampleEnv returns the variables in which the examples find the servers.
func listExampleEnv(t *testing.T, r *rig.Rig, more ...string) []string {
	a, b := r.Databases[0].AppURL(), r.Databases[1].AppURL()
	return slices.Concat([]string{"GAVEL_ADDR=" + r.GRPC(), "GAVEL_URL=" + r.URL(),
		"BANK_A=" + a, "BANK_B=" + b,
		"JDBC_A=" + languages.JDBC(t, a), "JDBC_B=" + languages.JDBC(t, b)}, more)
}

// buildExample returns the binary of an example in Go.
func buildExample(t *testing.T, folder string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), filepath.Base(folder))
	must(t, nil, "go", "build", "-ldflags=-s -w", "-o", binary, examples+folder)
	return binary
}

// setAccount leaves one account in a database.
func setAccount(t *testing.T, d *rig.Database, id string, balance int) {
	t.Helper()
	rig.Must(t, d.Exec(t.Context(), "TRUNCATE acct"))
	_, err := d.Admin.Exec(t.Context(), "INSERT INTO acct VALUES ($1, $2)", id, balance)
	rig.Must(t, err)
}

func resetAccounts(t *testing.T, r *rig.Rig) {
	t.Helper()
	setAccount(t, r.Databases[0], "alice", 100)
	setAccount(t, r.Databases[1], "bob", 100)
}

// readBalances first waits for prepared branches, because a client does not wait for a rollback.
func readBalances(t *testing.T, r *rig.Rig) (alice, bob int) {
	t.Helper()
	rig.Must(t, r.AwaitNothingPrepared(t.Context()))
	const sum = `SELECT sum(bal)::int FROM acct`
	return rig.Value[int](t, r.Databases[0], sum), rig.Value[int](t, r.Databases[1], sum)
}
