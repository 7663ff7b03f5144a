package dbsetup

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// DelegatePrice says what an operator accepts by making a MySQL or MariaDB database a delegate.
const DelegatePrice = `If a MySQL or MariaDB delegate fails during a commit, that
transaction's rows at other databases stay locked until the server returns, or until you accept its
successor. A backup that blocks the commit keeps them locked too. See docs/guides/mysql.md, which
also says how to return to XA.`

// optInDelegate prints or runs the SQL that makes a database a delegate.
func optInDelegate(ctx context.Context, io ui.IO, o Options, s MySQL, applications []string) error {
	if s.Database == "" {
		return exit.Usagef("End the URL with /DATABASE.",
			"resource %s: the URL must name a database", s.Name)
	}
	accounts := make([]string, len(applications))
	for i, account := range applications {
		var err error
		if accounts[i], err = QuoteAccount(account); err != nil {
			return err
		}
	}
	s.statements = append([]string{createNoUser}, xabranch.MarkerSchema(s.Database, accounts...)...)
	if !o.Apply {
		fmt.Fprintf(io.Out, "-- %s: %s\n%s", s.Name, s.Target, s.Script())
		fmt.Fprintln(io.Err, DelegatePrice)
		return nil
	}
	if err := s.WithConn(ctx, o.Timeout, s.requireSetup); err != nil {
		return err
	}
	if _, err := s.Apply(ctx, o.Timeout); err != nil {
		return err
	}
	fmt.Fprintf(io.Out, "%s: markers are set up for %s\n", s.Name,
		strings.Join(append([]string{"the coordinator"}, applications...), ", "))
	fmt.Fprintln(io.Err, DelegatePrice)
	if s.Place.BinaryLog && !s.Place.BinaryLogSynced {
		fmt.Fprintf(io.Err, "%s: one step remains: clients use XA until sync_binlog is 1\n", s.Name)
	}
	return s.WithConn(ctx, o.Timeout, func(ctx context.Context, conn *sql.Conn) error {
		var omitted string
		err := conn.QueryRowContext(ctx, omittedAccountsSQL).Scan(&omitted)
		if omitted != "" {
			fmt.Fprintf(io.Err, "%s: these accounts still use XA, until you name them with "+
				"--application: %s\n", s.Name, omitted)
		}
		return err
	})
}

// omittedAccountsSQL returns the applications' accounts that cannot write markers.
const omittedAccountsSQL = `SELECT COALESCE(GROUP_CONCAT(REPLACE(grantee, '''', '')
	ORDER BY grantee SEPARATOR ', '), '') FROM (SELECT grantee
	FROM information_schema.table_privileges WHERE table_schema = 'gavel'
	AND privilege_type = 'INSERT' AND table_name IN ('branch', 'marker')
	GROUP BY grantee HAVING MAX(table_name) = 'branch') AS omitted`

// requireSetup returns an error unless the server has gavel's other tables.
func (s *MySQL) requireSetup(ctx context.Context, conn *sql.Conn) error {
	_, err := xabranch.Look(ctx, conn)
	if errors.Is(err, xabranch.ErrNoSetup) && !IsAccessDenied(err) {
		return &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed there.",
			What: fmt.Sprintf("resource %s: the server lacks gavel's tables", s.Name),
			Do:   "Run gavel init for this database first."}
	}
	return err
}
