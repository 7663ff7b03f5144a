// Package mysettings gives the MariaDB and MySQL sessions that gavel opens the settings that its
// SQL relies on, whatever the defaults of the server, its init_connect and the DSN are.
package mysettings

import (
	"context"
	"database/sql"
	"fmt"
)

// statements are the same for every version. MariaDB alone reads the first comment, and MySQL alone
// the second; the access mode has a statement, because its variable has two names.
//
// A server may ignore the character set of the handshake. InnoDB lists the times of transactions in
// the zone of the system, whatever zone the session has.
//
// By default, MariaDB turns an IN list of 1,000 values into a subquery. A DELETE then scans the
// table, and waits for each uncommitted row.
func statements() []string {
	return []string{
		`SET SESSION autocommit = 1, sql_mode = '', time_zone = 'SYSTEM', wait_timeout = 28800,
			sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_safe_updates = 0,
			sql_auto_is_null = 0, completion_type = 0
			/*M! , max_statement_time = 0, idle_transaction_timeout = 0,
				idle_readonly_transaction_timeout = 0, idle_write_transaction_timeout = 0,
				in_predicate_conversion_threshold = 0 */
			/*!50708 , max_execution_time = 0 */`,
		`SET NAMES utf8mb4 COLLATE utf8mb4_general_ci`,
		`SET SESSION TRANSACTION READ WRITE`,
	}
}

// Set replaces the settings for applications that could change, end or hide gavel's work. The
// session must be new.
func Set(ctx context.Context, conn *sql.Conn) error {
	for _, statement := range statements() {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return fmt.Errorf("set up the session: %w", err)
		}
	}
	return nil
}
