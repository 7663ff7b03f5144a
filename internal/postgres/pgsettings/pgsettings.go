// Package pgsettings gives the PostgreSQL sessions that gavel opens the settings that its SQL
// relies on, whatever the defaults of server, database and role are.
//
//	the session runs             call
//	gavel's own SQL              [Configure], or [Set] if it is open already
//	the SQL of clients           [ConfigureClient]
//
// A pooler limits the means. pgbouncer refuses all startup parameters but a few, which it tracks
// for each client, and in transaction mode any other SET would stay for its next client.
package pgsettings

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// setting has a name in lower case. Neither part contains a quote.
type setting struct{ name, value string }

const encoding = "client_encoding"

// tracked are the formats that pgbouncer accepts as startup parameters. ISO leaves the order of day
// and month in the input as it is.
func tracked() []setting {
	return []setting{{encoding, "UTF8"}, {"standard_conforming_strings", "on"},
		{"datestyle", "ISO"}}
}

// untracked are the other formats of values. From 1 on, extra_float_digits prints exact numbers.
func untracked() []setting {
	return []setting{{"intervalstyle", "postgres"}, {"bytea_output", "hex"},
		{"extra_float_digits", "1"}}
}

// rules replace the settings for applications that could end, refuse or hide gavel's work, or
// replace the functions of PostgreSQL.
func rules() []setting {
	return []setting{
		{"search_path", "pg_catalog"}, {"client_min_messages", "warning"},
		{"default_transaction_isolation", "read committed"},
		{"default_transaction_read_only", "off"}, {"default_transaction_deferrable", "off"},
		{"statement_timeout", "0"}, {"lock_timeout", "0"}, {"transaction_timeout", "0"},
		{"idle_session_timeout", "0"}, {"idle_in_transaction_session_timeout", "0"},
		{"exit_on_error", "off"}, {"array_nulls", "on"}, {"quote_all_identifiers", "off"},
	}
}

// Configure makes config open sessions for gavel's own SQL. It replaces config.AfterConnect. The
// settings named in keep stay as they are. Through a pooler only the tracked ones are set.
//
// The rules are set after the start, so target_session_attrs still sees a read-only default.
func Configure(config *pgconn.Config, keep ...string) {
	for _, s := range tracked() {
		setParameter(config, s)
	}
	config.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		// A pooler makes up the process number that it sends to its client.
		return setIf(ctx, conn, fmt.Sprintf("pg_backend_pid() = %d", int32(conn.PID())), keep)
	}
}

// Set is [Configure] for an idle connection whose session belongs to gavel until its end.
func Set(ctx context.Context, conn *pgconn.PgConn, keep ...string) error {
	return setIf(ctx, conn, "true", keep)
}

// setSQL first shields its query from the defaults: a standby refuses serializable ones. Not every
// version has all settings.
const setSQL = `SET LOCAL statement_timeout = 0; SET LOCAL search_path = pg_catalog;
	SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
	SELECT set_config(name, value, false) FROM (VALUES %s) AS wanted (name, value)
	WHERE current_setting(name, true) IS NOT NULL AND %s`

func setIf(ctx context.Context, conn *pgconn.PgConn, condition string, keep []string) error {
	var rows []string
	for _, s := range slices.Concat(tracked(), untracked(), rules()) {
		// SQL_ASCII stores any bytes and converts none. With UTF8, one value that is not valid
		// would fail each query that reads it.
		if s.name == encoding && conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
			s.value = "SQL_ASCII"
		}
		if !slices.Contains(keep, s.name) {
			rows = append(rows, fmt.Sprintf("('%s', '%s')", s.name, s.value))
		}
	}
	sql := fmt.Sprintf(setSQL, strings.Join(rows, ", "), condition)
	if err := conn.Exec(ctx, sql).Close(); err != nil {
		return fmt.Errorf("set up the session: %w", err)
	}
	return nil
}

// ConfigureClient makes config open sessions for the SQL of clients, and returns the statements
// that must follow each BEGIN. They set the formats of values, except those that config names; the
// encoding is always UTF8. The rules of the role stay.
//
// Startup parameters would not do: after DISCARD ALL, pgbouncer gives its client the defaults of
// the server.
func ConfigureClient(config *pgconn.Config) (afterBegin string) {
	var statements []string
	named := slices.Collect(maps.Keys(config.RuntimeParams))
	for _, s := range slices.Concat(tracked(), untracked()) {
		if s.name == encoding {
			setParameter(config, s)
		} else if slices.ContainsFunc(named, s.isNamed) {
			continue
		}
		statements = append(statements, fmt.Sprintf("SET LOCAL %s = '%s'", s.name, s.value))
	}
	return strings.Join(statements, "; ")
}

// isNamed reports whether PostgreSQL takes name for the setting.
func (s setting) isNamed(name string) bool { return strings.EqualFold(name, s.name) }

// setParameter sets a startup parameter, and removes its other spellings.
func setParameter(config *pgconn.Config, s setting) {
	maps.DeleteFunc(config.RuntimeParams, func(name, _ string) bool { return s.isNamed(name) })
	config.RuntimeParams[s.name] = s.value
}
