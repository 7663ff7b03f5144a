//go:build integration || soak

// Package operations tests the commands that serve, inspect and repair an installation, on real
// servers. The name of a file starts with its command.
package operations_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var (
	srv, outboxServer, doctorServer, bank *pghost.Server
	stock                                 *mariahost.Server
)

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.LongConnectTimeout(), clitest.NoDefaultCoordinator(),
		testdb.Postgres(&srv, pghost.Config{Name: "recover"}),
		testdb.Databases(&srv, databases[:], "CREATE TABLE done (key text PRIMARY KEY)"),
		testdb.Postgres(&outboxServer, pghost.Config{Name: "outbox"}, `CREATE ROLE gavel LOGIN;
			CREATE ROLE "the app" LOGIN`),
		testdb.Postgres(&doctorServer, pghost.Config{Name: "doctor", Settings: map[string]string{
			"max_connections": "20", "max_prepared_transactions": "20"}}, doctorSchema),
		testdb.Postgres(&bank, pghost.Config{Name: "bank"}, "CREATE TABLE done (id bigint)",
			testdb.Accounts),
		testdb.MariaDB(&stock, mariahost.Config{Name: "stock"}, "CREATE DATABASE stock",
			"CREATE USER gavel@localhost", "CREATE TABLE stock.done (id BIGINT) ENGINE = InnoDB",
			"CREATE TABLE stock.other (id BIGINT) ENGINE = InnoDB"))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func writeSettings(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "coordinator.yaml")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
