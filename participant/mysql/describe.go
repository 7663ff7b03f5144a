package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

// Describe connects, identifies the database, and checks everything in its set-up that would make
// commits fail later. Each fault comes with the SQL that corrects it. Describe has the server sync
// the position of its history, and changes nothing else. It prepares no test transaction, which
// would stay prepared if this process died.
//
// If the database is not the registered database, the description includes a failed check.
func (r *Resource) Describe(ctx context.Context) (participant.Description, error) {
	s, err := r.connector.dial(ctx)
	if err != nil {
		var d participant.Description
		err = r.connector.spares.Borrow(ctx, err, func(s *session) (err error) {
			d, err = r.describe(ctx, s)
			return err
		})
		return d, err
	}
	defer xabranch.Discard(s.Conn)
	return r.describe(ctx, s)
}

func (r *Resource) describe(ctx context.Context, s *session) (participant.Description, error) {
	d, err := r.describeServer(ctx, s)
	if err != nil {
		return participant.Description{}, fmt.Errorf("mysql: describe %s: %w", r.config.Name, err)
	}
	place := xabranch.Place{Version: d.Version}
	for i := range d.Checks {
		d.Checks[i].Fix = place.Plain(d.Checks[i].Fix)
	}
	return d, nil
}

func (r *Resource) describeServer(
	ctx context.Context, s *session,
) (participant.Description, error) {
	_, before := r.shared.Past.Known()
	place, err := xabranch.About(ctx, s.Conn)
	if err != nil {
		return participant.Description{}, err
	}
	d := participant.Description{Kind: "mysql", Version: place.Version}
	known, err := xabranch.Look(ctx, s.Conn)
	if errors.Is(err, xabranch.ErrNoSetup) {
		d.Checks = append(d.Checks, check.Fail(setupSQL(s), "%v", err))
		return d, nil
	}
	if err != nil {
		return participant.Description{}, err
	}
	d.Identity, d.Position, d.Evidence = known.Identity, known.Position, true
	d.MayStayAttached = known.MariaDB()
	verifyErr := r.connector.verifyServer(known, before)
	d.Checks = append(d.Checks, checkServer(known, verifyErr), checkFlush(known),
		checkFormat(known))
	usesXA := true
	if known.IsDelegate {
		var c participant.Check
		c, d.Delegate, usesXA = checkDelegate(ctx, s, known)
		d.Checks = append(d.Checks, c)
	}
	d.Checks = append(d.Checks, checkBinaryLog(ctx, s, known, usesXA)...)
	if participant.IsQuickCheck(ctx) {
		return d, nil
	}
	if verifyErr == nil && !r.isDurable(known.Position.LSN) {
		d.Position, err = r.syncPosition(ctx, s, known.Position.LSN)
		switch {
		case errors.Is(err, xabranch.ErrNoSetup), errors.Is(err, xabranch.ErrReadOnly):
			d.Position = txn.Position{}
			d.Checks = append(d.Checks, check.Fail(grantTablesSQL(s),
				"the position of the history cannot be stored: %v", err))
		case errors.Is(err, xabranch.ErrStatementLog): // checkFormat reports it
			d.Position = txn.Position{}
		case err != nil:
			return participant.Description{}, s.trackError(err)
		}
	}
	prepared, err := xabranch.Recover(ctx, s.Conn)
	if xabranch.Broken(err) {
		return participant.Description{}, s.trackError(err)
	}
	if err != nil {
		d.Checks = append(d.Checks, check.Fail("GRANT XA_RECOVER_ADMIN ON *.* TO "+s.account+";",
			"XA RECOVER is refused: %v", err))
	}
	d.Used = len(prepared.Names) + prepared.Unknown
	for _, run := range []func(context.Context, *session) participant.Check{
		checkHorizon, checkWrites, checkCluster, checkEngines, checkClock,
	} {
		d.Checks = append(d.Checks, run(ctx, s))
	}
	d.Checks = append(d.Checks, checkPrivileges(ctx, s, known), checkWaits(ctx, s, known))
	if usesXA {
		d.Checks = append(d.Checks, checkMigrations(ctx, s, known))
	}
	d.Checks = append(d.Checks, checkMarkerSafety(ctx, s, known)...)
	d.Checks = append(d.Checks, checkOldPrepared(ctx, s, cmp.Or(r.config.OldAfter, time.Hour)),
		checkEncryption(ctx, s, r.config))
	// Checks that failed because the connection was lost say nothing about the set-up.
	return d, s.PingContext(ctx)
}

// setupSQL returns the SQL that creates gavel's tables and grants the session's account access.
func setupSQL(s *session) string {
	return "-- as gavel init schema --apply does:\n" + xabranch.SetupText() +
		strings.Join(xabranch.FinishGrants(s.account), ";\n") + ";\n"
}

// grantTablesSQL returns the SQL that lets a session's account use the tables.
func grantTablesSQL(s *session) string {
	return "GRANT SELECT, INSERT, UPDATE, DELETE ON gavel.* TO " + s.account
}

func checkServer(place xabranch.Place, verifyErr error) participant.Check {
	held, isHeld := errors.AsType[*HeldError](verifyErr)
	switch {
	case errors.Is(verifyErr, xabranch.ErrMySQL):
		return check.Fail("upgrade the server to MySQL 8.0.30 or later, or accept the risk with "+
			"--experimental-mysql", "%v", verifyErr)
	case errors.Is(verifyErr, xabranch.ErrTooOld):
		return check.Fail("upgrade the server to MariaDB 10.5.2 or later", "%v", verifyErr)
	case errors.Is(verifyErr, xabranch.ErrReadOnly):
		return check.Fail("point the DSN at the primary", "%v", verifyErr)
	case isHeld:
		return check.Fail(check.IdentityFix(held.Resource), "%v", held)
	case place.TooOld():
		return check.Warn("upgrade the server to MySQL 8.0.30 or later",
			"version %s is accepted because of --experimental-mysql: %v", place.Version,
			xabranch.ErrMySQL)
	}
	return check.OK("version %s, identity %s", place.Version, place.Identity)
}

func checkFlush(place xabranch.Place) participant.Check {
	if place.Flush != 1 {
		return check.Fail(
			"SET GLOBAL innodb_flush_log_at_trx_commit = 1; -- and in the configuration",
			"innodb_flush_log_at_trx_commit is %d: a prepared branch can be lost by a power "+
				"failure", place.Flush)
	}
	return check.OK("every commit is synced")
}

func checkFormat(place xabranch.Place) participant.Check {
	if place.LogsStatements || place.SessionLogsStatements {
		return check.Fail("SET GLOBAL binlog_format = 'ROW'; -- and in the configuration",
			"binlog_format is STATEMENT: prepared branches could be neither listed nor finished, "+
				"so every branch votes No")
	}
	return check.OK("the binary log, if there is one, can hold rows")
}

// checkHorizon checks for the table gavel.horizon, which older installations lack.
func checkHorizon(ctx context.Context, s *session) participant.Check {
	var rows int
	err := s.QueryRowContext(ctx, "SELECT COUNT(*) FROM gavel.horizon").Scan(&rows)
	switch {
	case xabranch.Number(err) == numNoTable:
		return check.Warn(setupSQL(s), "the table gavel.horizon is missing, because the set-up is "+
			"older than it: commits go on, and the rows of committed branches are never removed")
	case err != nil:
		return check.Fail(grantTablesSQL(s),
			"gavel.horizon cannot be read, so nothing tells how branches ended: %v", err)
	}
	return check.OK("rows of committed branches can be removed")
}

// checkWrites checks that the account may change gavel's tables. EXPLAIN needs the privileges of
// its statement, also those from roles, and changes nothing.
func checkWrites(ctx context.Context, s *session) participant.Check {
	for _, c := range []struct {
		statement, effect string
		report            func(fix, format string, args ...any) participant.Check
	}{
		{"INSERT INTO gavel.resolver VALUES (0, 0, 0, '') ON DUPLICATE KEY UPDATE epoch = 0",
			"no branch can be finished", check.Fail},
		{"DELETE FROM gavel.branch WHERE FALSE", "the rows of committed branches are never removed",
			check.Warn},
	} {
		switch _, err := s.ExecContext(ctx, "EXPLAIN "+c.statement); {
		case xabranch.Number(err) == numNotAllowed:
			return c.report(grantTablesSQL(s), "%s: %v", c.effect, err)
		case xabranch.Number(err) == numStatementLog: // The server checks the privileges first.
		case err != nil:
			fix := check.AfterOthersFix
			if xabranch.Number(err) == numNoTable {
				fix = setupSQL(s)
			}
			return check.Warn(fix, "the privileges on gavel's tables were not checked: %v", err)
		}
	}
	return check.OK("the account may write gavel's tables")
}

// checkCluster rejects Galera, which does not support XA. Servers without Galera lack wsrep_on.
func checkCluster(ctx context.Context, s *session) participant.Check {
	var on bool
	err := s.QueryRowContext(ctx, "SELECT @@wsrep_on").Scan(&on)
	switch {
	case xabranch.Number(err) == numUnknownVariable || err == nil && !on:
		return check.OK("no Galera cluster")
	case err != nil:
		return check.Fail(check.RetryFix, "look for a cluster: %v", err)
	}
	return check.Fail("use a server that is not part of a Galera cluster",
		"the server is part of a Galera cluster, which has no XA")
}

// checkClock compares the server's clock with the local clock.
func checkClock(ctx context.Context, s *session) participant.Check {
	var at string
	before := time.Now()
	err := s.QueryRowContext(ctx,
		"SELECT CAST(UNIX_TIMESTAMP(SYSDATE(6)) * 1000000 AS SIGNED)").Scan(&at)
	var c participant.Check
	if err == nil {
		c, err = check.Clock(before, time.Now(), at)
	}
	if err != nil {
		return check.Warn(check.RetryFix, "ask for the time: %v", err)
	}
	return c
}

// checkPrivileges checks the privileges granted directly to the account. It cannot see privileges
// of roles, so a missing privilege is only a warning.
func checkPrivileges(
	ctx context.Context, s *session, place xabranch.Place,
) participant.Check {
	var process, admin bool
	var account string
	err := s.QueryRowContext(ctx, `SELECT CURRENT_USER(),
		COALESCE(SUM(privilege_type = 'PROCESS'), 0) > 0,
		COALESCE(SUM(privilege_type IN ('CONNECTION ADMIN', 'CONNECTION_ADMIN', 'SUPER')), 0) > 0
		FROM information_schema.user_privileges
		WHERE grantee = CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''')`).
		Scan(&account, &process, &admin)
	switch {
	case err != nil:
		return check.Fail(check.RetryFix, "look for privileges: %v", err)
	case !process:
		return check.Warn("GRANT PROCESS ON *.* TO "+s.account+";\n"+
			xabranch.EndGrant(s.account)+";", "%s lacks PROCESS: it cannot see when the session "+
			"of an application ends, and a branch that is committed at that moment is stuck until "+
			"the server is restarted", account)
	case !admin:
		return check.Warn(xabranch.EndGrant(s.account)+";", "%s lacks %s: a branch whose "+
			"application hangs waits until that ends", account, place.EndPrivilege())
	}
	return check.OK("%s can see sessions and end them", account)
}

// maxSuggestedTables bounds the ALTER TABLE statements that checkEngines suggests.
const maxSuggestedTables = 20

// checkEngines reports tables outside InnoDB, whose changes a rollback does not undo.
func checkEngines(ctx context.Context, s *session) participant.Check {
	rows, err := s.QueryContext(ctx, `SELECT table_schema = 'gavel', CONCAT('ALTER TABLE ',
		CHAR(96), REPLACE(table_schema, CHAR(96), REPEAT(CHAR(96), 2)), CHAR(96), '.',
		CHAR(96), REPLACE(table_name, CHAR(96), REPEAT(CHAR(96), 2)), CHAR(96), ' ENGINE = InnoDB;')
		FROM information_schema.tables WHERE table_schema IN (DATABASE(), 'gavel')
		AND table_type = 'BASE TABLE' AND engine <> 'InnoDB' ORDER BY 1 DESC, 2`)
	if err != nil {
		return check.Fail(check.RetryFix, "look at the tables: %v", err)
	}
	defer rows.Close()
	var tables, own int
	var fixes []string
	for rows.Next() {
		var ours bool
		var fix string
		if err := rows.Scan(&ours, &fix); err != nil {
			return check.Fail(check.RetryFix, "look at the tables: %v", err)
		}
		if tables++; ours {
			own++
		}
		if len(fixes) < maxSuggestedTables {
			fixes = append(fixes, fix)
		}
	}
	fix := strings.Join(fixes, "\n")
	switch {
	case rows.Err() != nil:
		return check.Fail(check.RetryFix, "look at the tables: %v",
			rows.Err())
	case own > 0:
		return check.Fail(fix, "%d of gavel's own tables are not of InnoDB: a row there proves "+
			"nothing", own)
	case tables > 0:
		return check.Warn(fix, "%d tables are not of InnoDB: a rollback does not undo the changes "+
			"of a branch there", tables)
	}
	return check.OK("all tables that this account can see are of InnoDB")
}
