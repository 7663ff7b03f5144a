package mysql

import (
	"context"
	"net"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/login"
)

// checkOldPrepared warns about old prepared transactions of any program. XA RECOVER shows no ages,
// so the query uses innodb_trx, where a transaction without a session is a prepared transaction.
func checkOldPrepared(ctx context.Context, s *session, after time.Duration) participant.Check {
	var n, micros int64
	err := s.QueryRowContext(ctx, `SELECT COUNT(*),
		COALESCE(MAX(TIMESTAMPDIFF(MICROSECOND, trx_started, SYSDATE(6))), 0)
		FROM information_schema.innodb_trx WHERE trx_mysql_thread_id = 0
		AND trx_started < SYSDATE(6) - INTERVAL ? MICROSECOND`, after.Microseconds()).
		Scan(&n, &micros)
	switch {
	case err != nil:
		// The query needs the PROCESS privilege, which checkPrivileges reports.
		return check.Skip("the age of prepared transactions is not visible: %v", err)
	case n == 0:
		return check.OK("no prepared transaction was left behind for %s", check.Span(after))
	}
	return check.Warn("XA RECOVER; -- names them. Those of gavel end when their coordinator runs. "+
		"Ask the owner of each other one how it ends, then run XA COMMIT or XA ROLLBACK",
		"prepared transactions that have no session and have not ended for %s: %d; the oldest "+
			"began %s ago. They keep their locks, and old versions of all rows", check.Span(after),
		n, check.Span(time.Duration(micros)*time.Microsecond))
}

// checkEncryption checks that the connection is encrypted or local.
func checkEncryption(ctx context.Context, s *session, c Config) participant.Check {
	current, err := login.FuncOf(c.Credentials).Get(ctx, c.DSN)
	if err != nil {
		return check.Warn(check.RetryFix, "%v", err)
	}
	my, err := mysql.ParseDSN(current.DSN)
	if err != nil {
		return check.Fail("use the form mysql://USER@HOST/DATABASE", "the DSN cannot be read")
	}
	host, _, _ := net.SplitHostPort(my.Addr)
	if my.Net != "tcp" || host == "localhost" || net.ParseIP(host).IsLoopback() {
		return check.OK("the connection does not leave this machine")
	}
	var name, cipher string
	err = s.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Ssl_cipher'").Scan(&name, &cipher)
	switch {
	case err != nil:
		return check.Warn(check.RetryFix, "ask for the encryption: %v", err)
	case cipher != "":
		return check.OK("the connection is encrypted")
	}
	hasPassword := my.Passwd != "" || current.Password != ""
	return check.Plaintext(my.Addr, hasPassword, "set up TLS at the server, and add the "+
		"parameter tls=true to its address")
}
