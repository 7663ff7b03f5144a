//go:build integration || soak

package system

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func connectAsGavel(t *testing.T, dsn string) (*pgx.Conn, error) {
	t.Helper()
	config, err := pgx.ParseConfig(dsn)
	must(t, err)
	pgsettings.Configure(&config.Config)
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err == nil {
		t.Cleanup(func() { conn.Close(context.Background()) })
	}
	return conn, err
}

// TestOwnSessionsIgnoreOddDefaults: also those of the URL. A SQL_ASCII database may hold bytes that
// are not UTF-8, and they must not fail a query.
func TestOwnSessionsIgnoreOddDefaults(t *testing.T) {
	t.Parallel()
	d := newOddDatabase(t, rig.SharedPostgres(t, 0), "SQL_ASCII", "LATIN1")
	conn, err := connectAsGavel(t, d.address("gavel")+"&DateStyle=SQL&CLIENT_ENCODING=SJIS"+
		"&lock_timeout=1h&options=-cidle_session_timeout%3D1h%20-cstatement_timeout%3D1h")
	must(t, err)
	for name, want := range map[string]string{
		"standard_conforming_strings": "on", "IntervalStyle": "postgres", "bytea_output": "hex",
		"extra_float_digits": "1", "search_path": "pg_catalog", "exit_on_error": "off",
		"transaction_isolation": "read committed", "transaction_read_only": "off",
		"lock_timeout": "0", "statement_timeout": "0", "idle_session_timeout": "0",
	} {
		wantRow(t, conn, "SHOW "+name, want)
	}
	wantRow(t, conn, "SELECT date '2026-03-04'::text", "2026-03-04")
	wantRow(t, conn, `SELECT '山' || E'\xe9'`, "山\xe9")

	if _, err := connectAsGavel(t,
		d.address("gavel")+"&target_session_attrs=read-write"); err == nil {
		t.Error("a server that is read-only by default was chosen as a writable one")
	}
}
