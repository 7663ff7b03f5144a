// Package pgserver has the rules for the configuration of a PostgreSQL server: what gavel requires,
// and where an operator changes a setting. The adapter's checks and `gavel init` share them.
package pgserver

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/threshold"
)

const (
	// MinVersion is the oldest supported server_version_num.
	MinVersion = 140000
	// SlotsSetting limits the number of prepared transactions.
	SlotsSetting = "max_prepared_transactions"
	// SetRolePrivilege is an SQL expression for the kind of membership that SET ROLE requires.
	// Since version 16, membership alone is not enough.
	SetRolePrivilege = `CASE WHEN current_setting('server_version_num')::int >= 160000
		THEN 'SET' ELSE 'MEMBER' END`
)

// Slots describes max_prepared_transactions, now and after the next restart.
//
// Every role sees pg_settings.pending_restart, but the server sets that column only at a reload.
// pg_file_settings shows the new value without a reload, but only to superusers and to roles with
// two separate grants.
type Slots struct {
	Used, Max, MaxConns int
	Provider            Provider
	// IsOnCommandLine is set if the command line overrides the files, as it does under Patroni.
	// ALTER SYSTEM then has no effect, although a reload sets pending_restart.
	IsOnCommandLine bool
	// IsPending is set if a restart changes Max.
	IsPending bool
	// Next is the value of Max after a restart, if IsNextKnown is set.
	Next        int
	IsNextKnown bool
}

const (
	slotsSQL = `SELECT (SELECT count(*) FROM pg_prepared_xacts), setting,
		current_setting('max_connections'), ` + providerColumn + `, source, pending_restart,
		has_table_privilege('pg_catalog.pg_file_settings', 'SELECT') AND
			has_function_privilege('pg_catalog.pg_show_all_file_settings()', 'EXECUTE')
		FROM pg_settings WHERE name = '` + SlotsSetting + `'`
	// The last entry wins. The default is 0.
	nextSlotsSQL = `SELECT coalesce((SELECT setting FROM pg_file_settings
		WHERE lower(name) = '` + SlotsSetting + `' ORDER BY seqno DESC LIMIT 1), '0')`
)

// ReadSlots queries the server of an idle connection. Every role may call it.
func ReadSlots(ctx context.Context, conn *pgconn.PgConn) (Slots, error) {
	row, err := queryRow(ctx, conn, slotsSQL)
	if err != nil {
		return Slots{}, err
	}
	s := Slots{Provider: Provider(row[3]), IsOnCommandLine: string(row[4]) == "command line"}
	for i, field := range []*int{&s.Used, &s.Max, &s.MaxConns} {
		if *field, err = strconv.Atoi(string(row[i])); err != nil {
			return Slots{}, err
		}
	}
	s.IsPending = string(row[5]) == "t" && !s.IsOnCommandLine
	if canReadFiles := string(row[6]) == "t"; !canReadFiles || s.IsOnCommandLine {
		return s, nil
	}
	if row, err = queryRow(ctx, conn, nextSlotsSQL); err != nil {
		return Slots{}, err
	}
	// PostgreSQL also accepts octal and hexadecimal numbers. Any other text leaves Next unknown.
	if next, err := strconv.ParseInt(string(row[0]), 0, 32); err == nil {
		s.Next, s.IsNextKnown, s.IsPending = int(next), true, int(next) != s.Max
	}
	return s, nil
}

// IsLow reports whether the slots are about to run out.
func (s Slots) IsLow() bool { return s.Max > 0 && 100*s.Used >= threshold.SlotsPercent*s.Max }

// Recommended returns the value for a server that has too few slots, or will have after a restart.
func (s Slots) Recommended() int {
	if s.IsNextKnown && s.Next < s.Max && !s.IsLow() {
		return max(s.MaxConns, s.Max)
	}
	return max(s.MaxConns, 2*s.Max)
}

// Advice returns how to set the recommended value: a statement if isSQL is set, or else an
// instruction for the operator. The change requires a restart.
func (s Slots) Advice() (advice string, isSQL bool) {
	if s.IsOnCommandLine {
		return fmt.Sprintf("set %s=%d on the command line of the server, which overrides its "+
			"files (Patroni: patronictl edit-config)", SlotsSetting, s.Recommended()), false
	}
	return s.Provider.SettingAdvice(SlotsSetting, strconv.Itoa(s.Recommended())), s.Provider == ""
}

// queryRow runs a query that always returns one row.
func queryRow(ctx context.Context, conn *pgconn.PgConn, sql string) ([][]byte, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read the server's settings: %w", err)
	}
	return results[0].Rows[0], nil
}
