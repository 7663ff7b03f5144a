package dbsetup

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/mysql/mybinlog"
	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/internal/mysql/mysettings"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// MySQL is the set-up of the MariaDB or MySQL server of one resource.
type MySQL struct {
	Name string
	// Target is an administrator's URL, and Database the one that it names.
	Target   resource.Target
	Database string
	// PrintOption is that of [Session].
	PrintOption string
	// Place is known once the server was asked.
	Place xabranch.Place

	statements []string
	// optionalGrants are those that the server may refuse.
	optionalGrants []optionalGrant
	// applications has the accounts of applicationNames in the quotes of SQL.
	applicationNames, applications []string
}

type optionalGrant struct {
	statement string
	// privilege may have executable comments. ifRefused says what does not work without it.
	privilege, ifRefused string
}

// NewMySQL does not connect. finishers are the accounts of coordinator or sidecar. Accounts are
// USER@HOST or USER.
func NewMySQL(
	name string, target resource.Target, finishers, applications []string,
) (MySQL, error) {
	config, err := driver.ParseDSN(target.DSN)
	if err != nil {
		// The driver's error may hold the password.
		return MySQL{}, exit.Usagef("", "resource %s: the URL cannot be used", name)
	}
	s := MySQL{Name: name, Target: target, Database: config.DBName,
		PrintOption: defaultPrintOption, applicationNames: applications,
		statements: append([]string{createNoUser}, xabranch.Schema()...)}
	for _, account := range applications {
		quoted, err := QuoteAccount(account)
		if err != nil {
			return MySQL{}, err
		}
		s.applications = append(s.applications, quoted)
		s.statements = append(s.statements, xabranch.ApplicationGrants(quoted)...)
	}
	for _, account := range finishers {
		quoted, err := QuoteAccount(account)
		if err != nil {
			return MySQL{}, err
		}
		s.statements = append(s.statements, xabranch.FinishGrants(quoted)...)
		// Any privilege lets an account connect to a database; this one shows no data.
		s.statements = append(s.statements,
			"GRANT SHOW VIEW ON "+databasePattern(config.DBName)+" TO "+quoted)
		s.optionalGrants = append(s.optionalGrants,
			optionalGrant{mybinlog.FormatFilterGrant(quoted), mybinlog.FilterPrivilege,
				"gavel doctor cannot check the binary log's filters"},
			optionalGrant{xabranch.EndGrant(quoted),
				xabranch.ForEither("CONNECTION ADMIN", "CONNECTION_ADMIN"),
				"a branch whose application hangs waits until the application ends"})
	}
	return s, nil
}

// OmitGrant leaves an optional grant out of [MySQL.Script] and [MySQL.Apply].
func (s *MySQL) OmitGrant(grant string) {
	s.optionalGrants = slices.DeleteFunc(s.optionalGrants,
		func(other optionalGrant) bool { return other.statement == grant })
}

// Script is the SQL to print. The optional grants are its end, where an error stops nothing else.
func (s *MySQL) Script() string {
	text := strings.Join(s.statements, ";\n") + ";\n"
	for _, grant := range s.optionalGrants {
		text += "-- A managed database may refuse this grant, and works without it:\n" +
			grant.statement + ";\n"
	}
	return text
}

// maxAccount bounds the name of an account, in bytes: 80 of a user's, 255 of a host's.
const maxAccount = 80 + 1 + 255

// QuoteAccount writes USER@HOST in the quotes of SQL. What would need more than quotes is refused.
func QuoteAccount(text string) (string, error) {
	user, host, found := strings.Cut(text, "@")
	if !found {
		host = "%"
	}
	isForbidden := func(r rune) bool {
		return r < ' ' || r == 0x7f || strings.ContainsRune("'\"`\\@", r)
	}
	if user == "" || host == "" || len(text) > maxAccount ||
		strings.ContainsFunc(user+host, isForbidden) {
		return "", exit.Usagef("Give USER@HOST, or USER for USER@%, without quotes.",
			"an account must be USER@HOST or USER (got %.80q)", text)
	}
	return "'" + user + "'@'" + host + "'", nil
}

// createNoUser keeps a GRANT to an account that is not there from making it, without a password.
// MySQL 8 never makes one, and refuses the word: MariaDB alone reads the comment, and joins the two
// texts.
const createNoUser = "SET SESSION sql_mode = '' /*M! 'NO_AUTO_CREATE_USER' */"

func quoteDatabase(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// databasePattern is a database in a GRANT, where some letters stand for many: escaped for MariaDB,
// and as it is for MySQL, which takes the escapes for letters if partial_revokes is on. There the
// account may then connect to databases of similar names too, as long as it is off.
func databasePattern(name string) string {
	plain := quoteDatabase(name) + ".*"
	escaped := strings.NewReplacer(`\`, `\\`, "_", `\_`, "%", `\%`).Replace(plain)
	if plain == escaped {
		return plain
	}
	return xabranch.ForEither(escaped, plain)
}

// WithConn calls use with a session at the server, in no database: that of the resource may not be
// there yet. It refuses an outdated server. Errors of the server become *exit.Error.
func (s *MySQL) WithConn(
	ctx context.Context, timeout time.Duration, use func(context.Context, *sql.Conn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	db := sql.OpenDB(mylogin.Connector{DSN: s.Target.DSN, Credentials: s.Target.Credentials(),
		Timeout: timeout, Adjust: func(c *driver.Config) { c.DBName = "" }})
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return s.explainError(err)
	}
	defer conn.Close()
	if err := mysettings.Set(ctx, conn); err != nil {
		return s.explainError(err)
	}
	if s.Place, err = xabranch.About(ctx, conn); err != nil {
		return s.explainError(err)
	}
	if err := s.Place.Outdated(false); err != nil {
		return &exit.Error{Code: exit.Refused, Data: "Nothing was changed there.", Err: err,
			What: fmt.Sprintf("resource %s is version %s: %v", s.Name, s.Place.Version, err),
			Do:   "Run this again after the upgrade."}
	}
	err = use(ctx, conn)
	if _, isExplained := errors.AsType[*exit.Error](err); err == nil || isExplained {
		return err
	}
	return s.explainError(err)
}

// Apply runs the statements, of which each one commits separately, and checks the result. It
// returns the server's refusal of an optional grant apart from err.
func (s *MySQL) Apply(ctx context.Context, timeout time.Duration) (grantErr, err error) {
	err = s.WithConn(ctx, timeout, func(ctx context.Context, conn *sql.Conn) error {
		found, err := TakeMySQLInventory(ctx, conn)
		if err := cmp.Or(err, found.checkNoNamesakes("resource "+s.Name)); err != nil {
			return err
		}
		for _, statement := range s.statements {
			if _, err := conn.ExecContext(ctx, statement); err != nil {
				if _, account, isGrant := strings.Cut(statement, " TO "); isGrant {
					err = fmt.Errorf("grant to %s: %w", account, err)
				}
				return s.suggestGrants(ctx, conn, s.explainError(err))
			}
		}
		for _, grant := range s.optionalGrants {
			if _, err := conn.ExecContext(ctx, grant.statement); IsAccessDenied(err) {
				grantErr = errors.Join(grantErr, fmt.Errorf("%s could not be granted (%w): %s; "+
					"transactions still commit", s.Place.Plain(grant.privilege), err,
					grant.ifRefused))
			} else if err != nil {
				return err
			}
		}
		if _, err := xabranch.Look(ctx, conn); err != nil {
			return s.unusableError(err)
		}
		return nil
	})
	return grantErr, err
}

// The numbers of the server's errors that have an advice of their own.
const (
	numDatabaseDenied = 1044
	numLoginDenied    = 1045
	numNoDatabase     = 1049
	numUnknownAccount = 1133
	numTableDenied    = 1142
	numDenied         = 1227
	numReadOnly       = 1290
	numCannotGrant    = 1410
	numNoPlugin       = 1524 // what MySQL 8.4 says to an account that it does not know
	numNoTable        = 1146
	numNoColumn       = 1054
)

// IsAccessDenied reports whether the server refused a statement for want of privileges.
func IsAccessDenied(err error) bool {
	switch xabranch.Number(err) {
	case numDatabaseDenied, numTableDenied, numDenied, numLoginDenied, numCannotGrant,
		numNoPlugin:
		return true
	}
	return false
}

// suggestGrants adds to a refusal for want of privileges the statements that let the account run
// all of the others. An account can grant only what it has with the right to grant it.
func (s *MySQL) suggestGrants(ctx context.Context, conn *sql.Conn, failure error) error {
	e, ok := errors.AsType[*exit.Error](failure)
	if !ok || e.Code != exit.Refused || !IsAccessDenied(e.Err) {
		return failure
	}
	var name string
	if err := conn.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&name); err != nil {
		return failure
	}
	me, err := QuoteAccount(name)
	if err != nil {
		return failure
	}
	// Nothing can be granted on a table before it is there.
	to := " TO " + me + " WITH GRANT OPTION"
	grants := []string{"GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON gavel.*" + to}
	for _, statement := range s.statements {
		what, _, _ := strings.Cut(statement, " TO ")
		if strings.HasPrefix(what, "GRANT ") && !strings.Contains(what, " ON gavel.") {
			grants = append(grants, s.Place.Plain(what)+to)
		}
	}
	e.Do = "Have an administrator run " + strings.Join(grants, "; ") + "; then run this again. " +
		"Or run " + s.PrintOption + ", and have the administrator run the printed SQL."
	return e
}

// explainError speaks of an error of the server, which leaves what it has done before.
func (s *MySQL) explainError(err error) error {
	if errors.Is(err, context.Canceled) {
		return err // The user has interrupted the command.
	}
	e := &exit.Error{Code: exit.Refused, Err: err,
		What: fmt.Sprintf("resource %s: %v", s.Name, err),
		Data: "Earlier steps stay; nothing else was changed.",
		Do:   "Correct the cause, then run this again: existing tables and grants stay unchanged."}
	if IsAccessDenied(err) {
		e.Do = "Give the URL of an account that may create the database gavel and grant " +
			"privileges. Or run " + s.PrintOption + ", and have such an account run the " +
			"printed SQL."
	}
	number := xabranch.Number(err)
	if number == numCannotGrant && !s.Place.MariaDB() {
		number = numUnknownAccount // MySQL takes every such GRANT for an attempt to create it
	}
	switch number {
	case 0:
		e.Code, e.Do = exit.Unreachable, "Correct the URL, or start the server, then run this "+
			"again."
		if errors.Is(err, context.DeadlineExceeded) {
			e.Do = "Run this again, with a longer --timeout if the server is slow."
		}
	case numUnknownAccount:
		e.Code, e.Do = exit.Usage, "Name accounts that exist at the server, as USER@HOST."
	case numReadOnly:
		e.Do = "Give the URL of the primary: this is a standby server."
	case numNoTable, numNoColumn:
		return s.unusableError(err)
	}
	return e
}

func (s *MySQL) unusableError(err error) error {
	return &exit.Error{Code: exit.Failure, Err: err,
		What: fmt.Sprintf("resource %s: the tables in the database gavel cannot be used: %v",
			s.Name,
			err),
		Data: "No transaction can use this server.",
		Do:   "If the database gavel belongs to another program, rename it, then run this again."}
}
