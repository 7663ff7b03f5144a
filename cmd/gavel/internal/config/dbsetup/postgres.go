package dbsetup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
)

// defaultPrintOption is how the command of one table is made to print its SQL.
const defaultPrintOption = "without --apply"

// Session is an administrator's connection to a PostgreSQL database. Its errors are *exit.Error.
type Session struct {
	Conn *pgconn.PgConn
	// PrintOption follows "run" in advice, and says how the command prints its SQL. Defaults to
	// "without --apply".
	PrintOption string
	// Subject begins each error. Defaults to "resource NAME".
	Subject string

	// warning is the last one of the server.
	warning string
}

// Connect connects to the database of a resource, or to another one of its server if database is
// not empty. The caller closes the session.
func Connect(
	ctx context.Context, name string, target resource.Target, database string,
) (*Session, error) {
	s := &Session{PrintOption: defaultPrintOption, Subject: "resource " + name}
	config, err := pglogin.Config(ctx, target.DSN, target.Credentials())
	if err != nil {
		return nil, s.unreachableError(err)
	}
	config.Database = cmp.Or(database, config.Database)
	// A lock_timeout keeps applications from queueing up after a statement that waits.
	pgsettings.Configure(&config.Config, "lock_timeout")
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.SeverityUnlocalized == "WARNING" {
			s.warning = n.Message
		}
	}
	if s.Conn, err = pgconn.ConnectConfig(ctx, &config.Config); err != nil {
		return nil, s.unreachableError(pglogin.ExplainError(err))
	}
	return s, nil
}

// Close ends the connection.
func (s *Session) Close(ctx context.Context) {
	// A connection that cannot say goodbye is closed anyway.
	_ = s.Conn.Close(ctx)
	<-s.Conn.CleanupDone()
}

// Apply runs the statements of a table in one transaction, and checks the result: a table that was
// there before is left as it is. If an object of the user has one of the names, nothing runs.
func (s *Session) Apply(
	ctx context.Context, t Table, finisher string, applications []string,
) error {
	found, err := s.TakeInventory(ctx, t)
	if err := cmp.Or(err, found.checkNoNamesakes(s.Subject)); err != nil {
		return err
	}
	s.warning = ""
	statements := strings.Join(t.Schema(finisher, applications...), ";")
	if _, err := s.Conn.Exec(ctx, statements).ReadAll(); err != nil {
		return s.explainRefusal(err, func() string {
			return s.suggestPrivileges(ctx, t, finisher)
		})
	}
	fault, err := t.Check(ctx, s.Conn)
	if err != nil {
		return s.unreachableError(err)
	}
	// A GRANT of what the user may not grant is no more than a warning.
	if fault = cmp.Or(fault, s.warning); fault != "" {
		return &exit.Error{Code: exit.Failure, What: s.Subject + ": " + fault, Data: t.IfUnusable,
			Do: "Correct the table as its owner, or drop it if no coordinator has used it, then " +
				"run this again."}
	}
	return nil
}

// Exec runs statements, in one transaction if there are several.
func (s *Session) Exec(ctx context.Context, statements ...string) error {
	if _, err := s.Conn.Exec(ctx, strings.Join(statements, ";")).ReadAll(); err != nil {
		return s.explainRefusal(err, s.suggestAdministrator)
	}
	return nil
}

// QueryRow returns the first row of a query as text, or nil if there is none. NULL is "".
func (s *Session) QueryRow(ctx context.Context, sql string, args ...string) ([]string, error) {
	rows, err := s.Query(ctx, sql, args...)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}

// Query returns the rows of a query as text. NULL is "".
func (s *Session) Query(ctx context.Context, sql string, args ...string) ([][]string, error) {
	params := make([][]byte, len(args))
	for i, arg := range args {
		params[i] = []byte(arg)
	}
	r := s.Conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if r.Err != nil {
		return nil, s.explainRefusal(r.Err, s.suggestAdministrator)
	}
	rows := make([][]string, len(r.Rows))
	for i, row := range r.Rows {
		for _, value := range row {
			rows[i] = append(rows[i], string(value))
		}
	}
	return rows, nil
}

func (s *Session) unreachableError(err error) error {
	if errors.Is(err, context.Canceled) {
		return err // The user has interrupted the command.
	}
	return &exit.Error{Code: exit.Unreachable, Err: err,
		What: fmt.Sprintf("%s: %v", s.Subject, err),
		Data: "What was already set up is unchanged.",
		Do:   "Correct the URL, or start the database, then run this again."}
}

// explainRefusal explains an error of the server, which has undone all statements. suggest returns
// the advice for missing privileges.
func (s *Session) explainRefusal(err error, suggest func() string) error {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || pgbranch.Classify(err) == pgbranch.ClassUnknown {
		return s.unreachableError(err)
	}
	e := &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed there.",
		What: fmt.Sprintf("%s: %s", s.Subject, refusal.Message)}
	if refusal.Detail != "" {
		e.What += ": " + refusal.Detail
	}
	switch refusal.Code {
	case "42501":
		e.Do = suggest()
	case "42704":
		e.Code, e.Do = exit.Usage, "Name roles that exist in the database."
	case "25006":
		e.Do = "Give the URL of the primary: this is a standby server."
	case "55P03":
		e.Do = "Run this again when the transactions that use gavel's tables have ended."
	}
	return e
}

func (s *Session) suggestAdministrator() string {
	return "Give the URL of an administrator; or run " + s.PrintOption + ", and have one run the " +
		"printed SQL."
}

// privilegesSQL returns the session's role, the GRANT that it lacks to create the schema, or NULL,
// and the first owner of the schema or table that are there whose rights the role does not have.
// CREATE SCHEMA IF NOT EXISTS needs that grant also where the schema exists.
const privilegesSQL = `SELECT CASE WHEN NOT has_database_privilege(current_database(), 'CREATE')
	THEN format('GRANT CREATE ON DATABASE %I TO %I;', current_database(), current_user) END,
	(SELECT pg_get_userbyid(owner) FROM (
		SELECT 1 AS place, nspowner AS owner FROM pg_namespace WHERE nspname = 'gavel'
		UNION ALL SELECT 2, relowner FROM pg_class WHERE relname = $1
			AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'gavel')) AS there
		WHERE NOT pg_has_role(owner, 'USAGE') ORDER BY place LIMIT 1)`

// suggestPrivileges says what lets the user of the URL run the statements, or which role can run
// them.
func (s *Session) suggestPrivileges(ctx context.Context, t Table, finisher string) string {
	otherwise := "; or run " + s.PrintOption + ", and have such a role run the printed SQL."
	r := s.Conn.ExecParams(ctx, privilegesSQL, [][]byte{[]byte(t.Name)}, nil, nil, nil).Read()
	switch {
	case r.Err == nil && len(r.Rows[0][1]) > 0:
		return fmt.Sprintf("Give the URL of role %s, which owns the existing schema or table, "+
			"and --role %s%s", r.Rows[0][1], finisher, otherwise)
	case r.Err == nil && len(r.Rows[0][0]) > 0:
		return fmt.Sprintf("Have the owner of the database run %s then run this again. Or run "+
			"%s, and have that owner run the printed SQL.", r.Rows[0][0], s.PrintOption)
	}
	return "Give the URL of a role that may create schemas in the database, and --role " +
		finisher + otherwise
}

// RestorePointGrant returns the statement that lets a role run gavel snapshot --restore-point.
func RestorePointGrant(role string) string {
	return "GRANT EXECUTE ON FUNCTION pg_create_restore_point, pg_switch_wal TO " +
		pgbranch.QuoteIdentifier(role) + ";"
}
