package dbsetup

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/mysql/mybinlog"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// MarkersAdvice adds to [DelegatePrice] what applies only to MySQL and MariaDB.
const MarkersAdvice = `A transaction has one delegate, so its second MySQL or MariaDB database
still gets XA. A PostgreSQL delegate is prepared too, so its server first needs
max_prepared_transactions and a restart. See docs/guides/mysql.md.`

// DescribeRemainingXA returns the warning for several MySQL or MariaDB delegates, and its fix.
func DescribeRemainingXA(resources []string) (what, fix string) {
	return "each of " + strings.Join(resources, ", ") + " has markers, but a transaction that " +
			"uses two of them still uses XA at the second. XA has risks there: with a binary " +
			"log, gh-ost, Spirit and Debezium apply changes that were rolled back, and a replica " +
			"that began with a dump can stop; MariaDB frees locks early, and can lose rows in an " +
			"online migration",
		"on one server, use one resource with qualified table names; on two servers, give " +
			"markers only to the database whose binary log has readers. See \"Several MySQL or " +
			"MariaDB databases\" in docs/guides/mysql.md"
}

// optInDelegates prints or runs the SQL that makes databases delegates.
func optInDelegates(ctx context.Context, io ui.IO, o Options, all []MySQL) error {
	if err := refuseIfRestartIsDue(ctx, io, o, all); err != nil {
		return err
	}
	fmt.Fprintln(io.Err, DelegatePrice+"\n\n"+MarkersAdvice)
	var names []string
	for _, s := range all {
		if s.Database == "" {
			return exit.Usagef("End the URL with /DATABASE.",
				"resource %s: the URL must name a database", s.Name)
		}
		if err := s.printOrOptIn(ctx, io, o); err != nil {
			return err
		}
		names = append(names, s.Name)
		if o.Apply {
			s.WarnAboutMarkers(ctx, io, o.Timeout)
		}
	}
	if len(names) > 1 {
		what, fix := DescribeRemainingXA(names)
		fmt.Fprintf(io.Err, "warning: %s\n  fix: %s\n", what, fix)
	}
	return nil
}

// refuseIfRestartIsDue returns an error if a new delegate would make the transactions of a
// PostgreSQL delegate fail. It knows the resources of the flags and of the settings file.
func refuseIfRestartIsDue(ctx context.Context, io ui.IO, o Options, all []MySQL) error {
	set, err := o.file.Load()
	if err != nil || !o.Apply {
		return err
	}
	refs := map[string]string{}
	maps.Copy(refs, set.Resource)
	maps.Copy(refs, o.refs)
	for _, s := range all {
		delete(refs, s.Name)
	}
	others := FindDelegates(ctx, io, set.Coordinator, refs, o.Timeout)
	i := slices.IndexFunc(others, func(d Delegate) bool { return d.LacksSlots })
	if i < 0 {
		return nil
	}
	for _, s := range all {
		if has, err := s.HasMarkers(ctx, o.Timeout); err != nil {
			return err
		} else if !has {
			return &exit.Error{Code: exit.Refused, Data: "Nothing was changed at " + s.Name + ".",
				What: others[i].DescribeConflict(s.Name), Do: RestartFix}
		}
	}
	return nil
}

// OptInScript returns the SQL of [MySQL.OptIn].
func (s *MySQL) OptInScript() string {
	only := *s
	only.useMarkerSchema()
	return only.Script()
}

func (s *MySQL) useMarkerSchema() {
	s.statements = append([]string{createNoUser},
		xabranch.MarkerSchema(s.Database, s.applications...)...)
	s.optionalGrants = nil
}

// OptIn makes the database a delegate, and replaces the statements of s. The server must have
// gavel's other tables.
func (s *MySQL) OptIn(ctx context.Context, timeout time.Duration) error {
	if err := s.WithConn(ctx, timeout, s.identifyDatabase); err != nil {
		return err
	}
	s.useMarkerSchema()
	_, err := s.Apply(ctx, timeout)
	return err
}

func (s *MySQL) printOrOptIn(ctx context.Context, io ui.IO, o Options) error {
	if !o.Apply {
		fmt.Fprintf(io.Out, "-- %s: %s\n%s", s.Name, s.Target, s.OptInScript())
		return nil
	}
	if err := s.OptIn(ctx, o.Timeout); err != nil {
		return err
	}
	fmt.Fprintf(io.Out, "%s: markers are set up for %s\n", s.Name,
		strings.Join(append([]string{"the coordinator"}, s.applicationNames...), ", "))
	return nil
}

// identifyDatabase takes the server's spelling of the database's name. It returns an error unless
// the server has gavel's other tables.
func (s *MySQL) identifyDatabase(ctx context.Context, conn *sql.Conn) error {
	place, err := s.lookAtDatabase(ctx, conn)
	if errors.Is(err, xabranch.ErrNoSetup) && !IsAccessDenied(err) {
		return &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed there.",
			What: fmt.Sprintf("resource %s: the server lacks gavel's tables", s.Name),
			Do:   "Run gavel init for this database first."}
	}
	if err == nil {
		s.Database = place.Database
	}
	return err
}

// lookAtDatabase sees the database as a client does. The session must not write afterwards: it has
// a default database, so a replica with replicate-do-db would run its statements.
func (s *MySQL) lookAtDatabase(ctx context.Context, conn *sql.Conn) (xabranch.Place, error) {
	if _, err := conn.ExecContext(ctx, "USE "+quoteDatabase(s.Database)); err != nil {
		return xabranch.Place{}, err
	}
	return xabranch.Look(ctx, conn)
}

// HasMarkers reports whether the database has opted in as a delegate. It reports false if the
// account may not see that.
func (s *MySQL) HasMarkers(ctx context.Context, timeout time.Duration) (has bool, err error) {
	if s.Database == "" {
		return false, nil
	}
	err = s.WithConn(ctx, timeout, func(ctx context.Context, conn *sql.Conn) error {
		found, err := TakeMySQLInventory(ctx, conn)
		if err != nil || !slices.Contains(found.Own, Markers().Name) {
			return err
		}
		place, err := s.lookAtDatabase(ctx, conn)
		if IsAccessDenied(err) || errors.Is(err, xabranch.ErrNoSetup) ||
			xabranch.Number(err) == numNoDatabase {
			return nil
		}
		has = place.IsDelegate
		return err
	})
	return has, err
}

// AddMarkerGrants makes [MySQL.Script] and [MySQL.Apply] grant markers to the applications. Without
// that grant, an account uses XA at a delegate.
func (s *MySQL) AddMarkerGrants() {
	for _, statement := range xabranch.MarkerSchema(s.Database, s.applications...) {
		if strings.HasPrefix(statement, "GRANT ") {
			s.statements = append(s.statements, statement)
		}
	}
}

// omittedAccountsSQL returns the applications' accounts that cannot write markers.
const omittedAccountsSQL = `SELECT COALESCE(GROUP_CONCAT(REPLACE(grantee, '''', '')
	ORDER BY grantee SEPARATOR ', '), '') FROM (SELECT grantee
	FROM information_schema.table_privileges WHERE table_schema = 'gavel'
	AND privilege_type = 'INSERT' AND table_name IN ('branch', 'marker')
	GROUP BY grantee HAVING MAX(table_name) = 'branch') AS omitted`

// WarnAboutMarkers prints what keeps a new delegate from using markers safely. The set-up has
// succeeded, so a check that cannot run is a warning too.
func (s *MySQL) WarnAboutMarkers(ctx context.Context, io ui.IO, timeout time.Duration) {
	if s.Place.BinaryLog && !s.Place.BinaryLogSynced {
		fmt.Fprintf(io.Err, "%s: one step remains: until sync_binlog is 1, clients use XA, and "+
			"the coordinator's check of this database fails, so it refuses new transactions "+
			"there\n  fix: SET GLOBAL sync_binlog = 1; -- and in the configuration\n", s.Name)
	}
	var omitted string
	var risks []mybinlog.Risk
	err := s.WithConn(ctx, timeout, func(ctx context.Context, conn *sql.Conn) error {
		err := conn.QueryRowContext(ctx, omittedAccountsSQL).Scan(&omitted)
		if err == nil && s.Place.BinaryLog {
			risks, err = mybinlog.FindRisks(ctx, conn, s.Place.Version, s.Database)
		}
		return err
	})
	if omitted != "" {
		fmt.Fprintf(io.Err, "%s: these accounts still use XA, until you name them with "+
			"--application: %s\n", s.Name, omitted)
	}
	for _, r := range risks {
		fmt.Fprintf(io.Err, "%s: warning: %s\n  fix: %s\n", s.Name, r.What, r.Fix)
	}
	if err != nil {
		fmt.Fprintf(io.Err, "warning: some checks could not run: %s\n", exit.Classify(err).What)
	}
}
