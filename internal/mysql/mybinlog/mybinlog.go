// Package mybinlog finds the settings of a MariaDB or MySQL binary log that can separate a
// delegate's rows from its markers, or lose both. The adapter's checks and `gavel init markers`
// report them.
//
// Such a setting does not stop transactions, and may need a restart of the server. So each finding
// is a warning.
package mybinlog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// Risk is an unsafe setting.
type Risk struct {
	// What names the setting and its effect. Fix is the cure.
	What, Fix string
}

// FilterPrivilege lets an account see the binary log's filters and position, but not its contents.
// MariaDB accepts this name for BINLOG MONITOR.
const FilterPrivilege = "REPLICATION CLIENT"

// FormatFilterGrant returns the SQL that grants [FilterPrivilege] to a quoted account.
func FormatFilterGrant(account string) string {
	return "GRANT " + FilterPrivilege + " ON *.* TO " + account
}

// ErrFiltersHidden means that the session's account lacks [FilterPrivilege].
var ErrFiltersHidden = errors.New("the account lacks " + FilterPrivilege +
	", so it cannot see binlog-do-db and binlog-ignore-db")

// The server's error numbers.
const (
	numSyntax = 1064
	numDenied = 1227
)

// FindRisks checks a server that has a binary log. version is the server's own text, and database
// is the delegate. After an error, the risks of the checks that could run are still returned.
func FindRisks(ctx context.Context, conn *sql.Conn, version, database string) ([]Risk, error) {
	var risks []Risk
	var recoveryErr error
	if strings.Contains(version, "MariaDB") {
		risks, recoveryErr = checkRecovery(ctx, conn, version)
	}
	included, ignored, err := readFilters(ctx, conn)
	risks = append(risks, judgeFilters(included, ignored, database)...)
	replicaRisks, replicaErr := checkReplicas(ctx, conn)
	return append(risks, replicaRisks...), cmp.Or(recoveryErr, replicaErr, err)
}

// checkReplicas warns if the server has replicas, and commits wait for none. An account without
// PROCESS sees no replicas. MySQL has both names of the status, depending on the plugin.
func checkReplicas(ctx context.Context, conn *sql.Conn) ([]Risk, error) {
	var readers int
	err := conn.QueryRowContext(ctx, `SELECT COUNT(*) FROM information_schema.processlist
		WHERE command LIKE 'Binlog Dump%'`).Scan(&readers)
	if err == nil && readers > 0 {
		var name, value string
		err = conn.QueryRowContext(ctx, `SHOW GLOBAL STATUS WHERE value = 'ON' AND variable_name
			IN ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status')`).Scan(&name, &value)
	}
	if errors.Is(err, sql.ErrNoRows) {
		return []Risk{{"all replicas of the delegate are asynchronous: a failover can lose its " +
			"half of recent commits, without an alert",
			"turn semisynchronous replication on, unless no reader of the binary log is ever " +
				"promoted"}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for replicas: %w", err)
	}
	return nil, nil
}

// cutEffect happens because InnoDB does not sync a commit that the binary log already has. The
// recovery of a semisynchronous replica cuts such commits from the binary log, and rolls them back.
const cutEffect = ": after a crash, this server removes acknowledged commits and their markers, " +
	"and the other databases keep their half of those transactions"

// checkRecovery reads the option init-rpl-role from the status Rpl_status, because most versions
// have no variable for the option.
func checkRecovery(ctx context.Context, conn *sql.Conn, version string) ([]Risk, error) {
	var role string
	var isSemisyncReplica bool
	err := conn.QueryRowContext(ctx, `SELECT variable_value, @@global.rpl_semi_sync_slave_enabled
		FROM information_schema.global_status WHERE variable_name = 'RPL_STATUS'`).
		Scan(&role, &isSemisyncReplica)
	if err != nil {
		return nil, fmt.Errorf("read the replication role: %w", err)
	}
	return judgeRecovery(version, role, isSemisyncReplica), nil
}

func judgeRecovery(version, role string, isSemisyncReplica bool) (risks []Risk) {
	// IDLE_SLAVE becomes ACTIVE_SLAVE while the server replicates.
	if strings.HasSuffix(role, "_SLAVE") {
		risks = append(risks, Risk{"init-rpl-role is SLAVE" + cutEffect,
			"remove init-rpl-role=SLAVE from the primary's configuration, and restart it"})
	}
	if isSemisyncReplica && cutsAsSemisyncReplica(version) {
		risks = append(risks, Risk{"rpl_semi_sync_slave_enabled is on in this version" + cutEffect,
			"upgrade MariaDB, or turn rpl_semi_sync_slave_enabled off in the primary's " +
				"configuration and with SET GLOBAL"})
	}
	return risks
}

// cutsAsSemisyncReplica reports whether rpl_semi_sync_slave_enabled alone selects that recovery. It
// does from 10.6 (MDEV-21117) until the releases with MDEV-33465.
func cutsAsSemisyncReplica(version string) bool {
	v := make([]int, 3)
	// Proxies may add this prefix for clients that know only MySQL.
	_, err := fmt.Sscanf(strings.TrimPrefix(version, "5.5.5-"), "%d.%d.%d", &v[0], &v[1], &v[2])
	if err != nil {
		return true
	}
	for _, fixed := range [][]int{{10, 6, 19}, {10, 11, 9}, {11, 1, 6}, {11, 2, 5}, {11, 4, 3}} {
		if slices.Equal(v[:2], fixed[:2]) {
			return v[2] < fixed[2]
		}
	}
	return slices.Compare(v, []int{10, 6}) > 0 && slices.Compare(v, []int{11, 5, 2}) < 0
}

// readFilters returns binlog-do-db and binlog-ignore-db, as lists with commas.
func readFilters(ctx context.Context, conn *sql.Conn) (included, ignored string, err error) {
	rows, err := conn.QueryContext(ctx, "SHOW MASTER STATUS")
	if hasNumber(err, numSyntax) { // MySQL 8.4 has only the new name.
		rows, err = conn.QueryContext(ctx, "SHOW BINARY LOG STATUS")
	}
	if hasNumber(err, numDenied) {
		return "", "", ErrFiltersHidden
	}
	if err != nil {
		return "", "", fmt.Errorf("read the binary log's filters: %w", err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil || !rows.Next() {
		return "", "", errors.Join(err, rows.Err())
	}
	into := make([]any, len(columns))
	for i, name := range columns {
		switch name {
		case "Binlog_Do_DB":
			into[i] = &included
		case "Binlog_Ignore_DB":
			into[i] = &ignored
		default:
			into[i] = new(any)
		}
	}
	if err := rows.Scan(into...); err != nil {
		return "", "", err
	}
	return included, ignored, rows.Err()
}

func hasNumber(err error, number uint16) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == number
}

// judgeFilters accepts filters that pass both the markers and the delegate's rows. As at the
// server, binlog-do-db overrides binlog-ignore-db.
func judgeFilters(included, ignored, database string) (risks []Risk) {
	const effect = ": a replica gets only a part of each commit with a marker, so a failover can " +
		"leave half of a transaction"
	const then = ", restart the server, and rebuild its replicas"
	for _, name := range slices.Compact([]string{"gavel", database}) {
		switch {
		case included != "" && !slices.Contains(strings.Split(included, ","), name):
			risks = append(risks, Risk{"binlog-do-db omits the database " + name + effect,
				"add binlog-do-db=" + name + " to the configuration" + then})
		case included == "" && slices.Contains(strings.Split(ignored, ","), name):
			risks = append(risks, Risk{"binlog-ignore-db has the database " + name + effect,
				"remove binlog-ignore-db=" + name + " from the configuration" + then})
		}
	}
	return risks
}
