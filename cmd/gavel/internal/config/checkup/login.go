package checkup

import (
	"cmp"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
)

// PasswordFix returns the command with which an administrator sets a role's password, in psql or
// mysql.
func PasswordFix(kind, role string) string {
	if kind == resource.KindMySQL {
		return "ALTER USER " + quoteUser(role) + " IDENTIFIED BY 'PASSWORD';"
	}
	return `\password ` + pgbranch.QuoteIdentifier(role)
}

func quoteUser(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func wrongPasswordFix(t resource.Target, role string) string {
	return "-- correct the user or the password of " + t.String() + ", or set that password:\n" +
		PasswordFix(t.Kind, role)
}

// postgresLoginFix takes the SQLSTATE with which a server refused a connection.
func postgresLoginFix(t resource.Target, code string) string {
	config, err := pglogin.ParseDSN(t.DSN)
	if err != nil {
		return ""
	}
	user := config.ConnConfig.User
	role := pgbranch.QuoteIdentifier(user)
	database := pgbranch.QuoteIdentifier(cmp.Or(config.ConnConfig.Database, user))
	switch code {
	case "28P01":
		return wrongPasswordFix(t, user)
	case "28000":
		return "ALTER ROLE " + role + " LOGIN; -- the role also needs a line in pg_hba.conf"
	case "42501":
		return "GRANT CONNECT ON DATABASE " + database + " TO " + role + ";"
	case "3D000":
		return "SELECT datname FROM pg_database; -- name one of these in the URL"
	case "53300":
		return sessionCountsSQL + " -- " + ConnectionsFix
	}
	return ""
}

// mysqlLoginFix takes the error number with which a server refused a connection.
func mysqlLoginFix(t resource.Target, number uint16) string {
	const numNoDatabase, numLoginDenied = 1049, 1045
	const numLockedAtMySQL, numLockedAtMariaDB = 3118, 4151
	config, err := mysql.ParseDSN(t.DSN)
	if err != nil {
		return ""
	}
	switch number {
	case numLoginDenied:
		return wrongPasswordFix(t, config.User)
	case numLockedAtMySQL, numLockedAtMariaDB:
		return "ALTER USER " + quoteUser(config.User) + " ACCOUNT UNLOCK;"
	case numNoDatabase:
		return "SHOW DATABASES; -- name one of these in the URL"
	}
	return "SHOW GRANTS FOR " + quoteUser(config.User) + ";"
}
