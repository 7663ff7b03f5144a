package xabranch

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// Schema returns the statements that set up a server. They need the privilege to create a database,
// and leave existing objects unchanged. The column system is quoted because MySQL reserves the
// word.
func Schema() []string {
	return []string{
		`CREATE DATABASE IF NOT EXISTS gavel`,
		`CREATE TABLE IF NOT EXISTS gavel.identity (
			one TINYINT NOT NULL PRIMARY KEY,
			` + "`system`" + ` BIGINT UNSIGNED NOT NULL,
			high BIGINT UNSIGNED NOT NULL DEFAULT 0,
			writes BIGINT UNSIGNED NOT NULL DEFAULT 0
		) ENGINE = InnoDB`,
		// The server generates the number, so the same script gives each server its own identity.
		`INSERT IGNORE INTO gavel.identity (one, ` + "`system`" + `) VALUES (1, 1 |
			CAST(CONV(LEFT(SHA2(CONCAT(UUID(), RAND(), RAND()), 256), 15), 16, 10) AS UNSIGNED))`,
		`CREATE TABLE IF NOT EXISTS gavel.branch (
			number BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY,
			name VARBINARY(44) NOT NULL UNIQUE,
			db VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
			connection BIGINT UNSIGNED NOT NULL,
			user VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
			made TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)
		) ENGINE = InnoDB`,
		`CREATE TABLE IF NOT EXISTS gavel.resolver (
			log BIGINT UNSIGNED NOT NULL,
			db INT UNSIGNED NOT NULL,
			epoch BIGINT UNSIGNED NOT NULL,
			instance VARCHAR(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
			PRIMARY KEY (log, db)
		) ENGINE = InnoDB`,
		`CREATE TABLE IF NOT EXISTS gavel.horizon (
			log BIGINT UNSIGNED NOT NULL,
			db INT UNSIGNED NOT NULL,
			low BIGINT UNSIGNED NOT NULL,
			PRIMARY KEY (log, db)
		) ENGINE = InnoDB`,
	}
}

// MarkerSchema returns the statements that make a database a delegate, after [Schema]. Clients then
// run ordinary transactions there instead of XA branches. The statements leave existing objects
// unchanged. The accounts have GRANT syntax, and are not escaped. The adapter's account needs only
// [FinishGrants].
//
// Run the statements in a session without a default database. A replica with replicate-do-db runs
// each statement whose default database it follows, and stops if it lacks the database gavel.
func MarkerSchema(database string, applications ...string) []string {
	all := []string{
		// This statement fails if the database does not exist.
		"SHOW TABLES FROM `" + strings.ReplaceAll(database, "`", "``") + "` WHERE FALSE",
		`CREATE TABLE IF NOT EXISTS gavel.marker (
			txid CHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
			db INT UNSIGNED NOT NULL,
			decision VARBINARY(8192)
		) ENGINE = InnoDB`,
		// This statement fails if another program has a table of that name.
		`SET @gavel_check = EXISTS (SELECT txid, db, decision FROM gavel.marker WHERE FALSE)`,
	}
	for _, account := range applications {
		all = append(all, "GRANT INSERT ON gavel.marker TO "+account)
	}
	// The literal is hexadecimal, so it needs no escapes and no particular character set.
	name := fmt.Sprintf("IF(@@lower_case_table_names = 1, LOWER(_utf8mb4 X'%[1]x'), "+
		"_utf8mb4 X'%[1]x')", database)
	// The row is last, because clients act on it within a second.
	return append(all, "INSERT IGNORE INTO gavel.branch (name, db, connection, user) VALUES (\n\t"+
		strings.ReplaceAll(branchsql.OptInName, "DATABASE()", name)+",\n\t"+name+", "+
		branchsql.NoSession+", CURRENT_USER())")
}

// Grants returns [ApplicationGrants] followed by [AdapterGrants].
func Grants(application, adapter string) []string {
	return append(ApplicationGrants(application), AdapterGrants(adapter)...)
}

// ApplicationGrants returns the SQL that lets an application's account run branches. The account
// has GRANT syntax, such as 'app'@'%', and is not escaped.
func ApplicationGrants(account string) []string {
	return []string{
		"GRANT SELECT ON gavel.identity TO " + account,
		"GRANT SELECT, INSERT ON gavel.branch TO " + account,
	}
}

// AdapterGrants returns [FinishGrants] followed by [EndGrant].
func AdapterGrants(account string) []string {
	return append(FinishGrants(account), EndGrant(account))
}

// FinishGrants returns the SQL that lets an account finish branches. PROCESS shows terminating
// sessions and lock waits. On MySQL, XA_RECOVER_ADMIN shows the prepared branches. To connect, the
// account also needs at least one privilege on the resource's database.
func FinishGrants(account string) []string {
	return append([]string{
		"GRANT SELECT, INSERT, UPDATE, DELETE ON gavel.* TO " + account,
		"GRANT PROCESS /*!80000 , XA_RECOVER_ADMIN */ ON *.* TO " + account,
	}, WaitsGrants(account)...)
}

// WaitsGrants returns the SQL that lets an account see lock holders, for deadlock detection across
// databases. On MariaDB it adds nothing, because PROCESS is sufficient.
func WaitsGrants(account string) []string {
	var all []string
	for _, table := range []string{"data_lock_waits", "data_locks"} {
		all = append(all, "GRANT SELECT ON "+ForEither("gavel.*",
			"performance_schema."+table)+" TO "+account)
	}
	return all
}

// EndGrant returns the SQL that lets an account kill an application session to which a decided
// branch is still attached. Without the privilege, the branch waits until the session disconnects.
// Managed databases may have no account that can grant it.
func EndGrant(account string) string {
	return "GRANT " + endPrivilege + " ON *.* TO " + account
}

// EndPrivilege returns the name of the privilege of [EndGrant] at this kind of server.
func (p Place) EndPrivilege() string { return p.Plain(endPrivilege) }

var endPrivilege = ForEither("CONNECTION ADMIN", "CONNECTION_ADMIN")

// ForEither returns SQL that MariaDB reads as mariaDB and MySQL reads as mySQL. It uses executable
// comments: MariaDB skips the versioned comments for MySQL 5.7 and later.
func ForEither(mariaDB, mySQL string) string {
	return "/*M! " + mariaDB + " */ /*!80000 " + mySQL + " */"
}

var (
	eitherPattern    = regexp.MustCompile(`/\*M! (.*?) \*/ /\*!80000 (.*?) \*/`)
	mySQLOnlyPattern = regexp.MustCompile(` /\*!80000 (.*?) \*/`)
)

// Plain resolves the executable comments in this package's SQL for this kind of server, for display
// in messages.
func (p Place) Plain(sql string) string {
	if p.MariaDB() {
		return mySQLOnlyPattern.ReplaceAllString(eitherPattern.ReplaceAllString(sql, "$1"), "")
	}
	return mySQLOnlyPattern.ReplaceAllString(eitherPattern.ReplaceAllString(sql, "$2"), "$1")
}

// SetupText returns the statements of [Schema] as one script.
func SetupText() string { return strings.Join(Schema(), ";\n") + ";\n" }
