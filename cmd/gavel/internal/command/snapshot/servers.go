package snapshot

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// pinSQL opens a transaction, which keeps a pooler from changing the server during an attempt.
	// A session cannot outlive a crash, and a primary keeps its timeline. So the identity that the
	// coordinator has checked also holds for the restore point and for the WAL switch.
	pinSQL = `BEGIN ISOLATION LEVEL READ COMMITTED;
		SET LOCAL idle_in_transaction_session_timeout = '1min'`
	// serverSQL includes the start time, because the clones of a server share its identifier.
	serverSQL = `SELECT (pg_catalog.pg_control_system()).system_identifier || ' ' ||
			extract(epoch FROM pg_catalog.pg_postmaster_start_time()), current_user,
		pg_catalog.has_function_privilege('pg_catalog.pg_create_restore_point(text)', 'EXECUTE') AND
		pg_catalog.has_function_privilege('pg_catalog.pg_switch_wal()', 'EXECUTE'),
		pg_catalog.current_setting('archive_mode') = 'off'`
	// pointSQL subtracts 1, because the function returns the position after the record.
	pointSQL = `SELECT lsn, pg_catalog.pg_walfile_name(lsn - 1)
		FROM pg_catalog.pg_create_restore_point($1) AS lsn`
)

// serverSet has the sessions of one attempt at a restore point.
type serverSet struct {
	databases []txn.Snapshot
	servers   []*server
}

// server is a PostgreSQL server, with a session at the database of its first resource.
type server struct {
	key     string
	session *dbsetup.Session
	point   ServerPoint
}

// addDatabase identifies the database of a resource, and keeps the session if the server is new.
func (set *serverSet) addDatabase(ctx context.Context, name string, target resource.Target) error {
	session, err := dbsetup.Connect(ctx, name, target, "")
	if err != nil {
		return err
	}
	s := &server{session: session}
	defer func() {
		if !slices.Contains(set.servers, s) {
			session.Close(ctx)
		}
	}()
	database, err := identifyDatabase(ctx, name, session)
	if err != nil {
		return err
	}
	row, err := session.QueryRow(ctx, serverSQL)
	if err != nil {
		return err
	}
	set.databases = append(set.databases, database)
	for _, known := range set.servers {
		if known.key == row[0] {
			known.point.Resources = append(known.point.Resources, name)
			return nil
		}
	}
	if role := row[1]; row[2] != "t" {
		return &exit.Error{Code: exit.Refused,
			What: "resource " + name + ": role " + role + " may not write restore points",
			Do:   "As a superuser, run in that database: " + dbsetup.RestorePointGrant(role)}
	}
	s.key, s.point = row[0], ServerPoint{Resources: []string{name}, Timeline: database.Timeline,
		isArchivingOff: row[3] == "t"}
	set.servers = append(set.servers, s)
	return nil
}

func identifyDatabase(
	ctx context.Context, name string, session *dbsetup.Session,
) (txn.Snapshot, error) {
	if err := session.Exec(ctx, pinSQL); err != nil {
		return txn.Snapshot{}, err
	}
	row, err := session.QueryRow(ctx, pgbranch.SightSQL)
	if err != nil {
		return txn.Snapshot{}, err
	}
	sight, err := pgbranch.ReadSight(row)
	switch {
	case err != nil:
	case sight.Standby:
		err = &exit.Error{Code: exit.Refused,
			What: "resource " + name + ": the server is a standby",
			Do:   "Give the URL of the primary."}
	case sight.Snapshot.Timeline == 0:
		err = &exit.Error{Code: exit.Refused, What: "resource " + name + ": gavel cannot check " +
			"the timeline of a server that has the role " + pgbranch.LosslessRole,
			Do: "Take consistent dumps instead: see gavel snapshot --help."}
	}
	return txn.Snapshot{Resource: name, Identity: sight.Snapshot.Identity,
		Timeline: sight.Snapshot.Timeline}, err
}

// writePoints writes to all servers in parallel, to keep the hold short.
func (set *serverSet) writePoints(ctx context.Context, name string) error {
	errs := make([]error, len(set.servers))
	var writers sync.WaitGroup
	for i, s := range set.servers {
		writers.Go(func() {
			var row []string
			if row, errs[i] = s.session.QueryRow(ctx, pointSQL, name); errs[i] == nil {
				s.point.LSN, s.point.WALFile = row[0], row[1]
			}
		})
	}
	writers.Wait()
	return cmp.Or(errs...)
}

// switchWAL makes the restore points durable, and lets the servers archive their files.
func (set *serverSet) switchWAL(ctx context.Context) (points []ServerPoint, _ error) {
	for _, s := range set.servers {
		if err := s.session.Exec(ctx, "SELECT pg_catalog.pg_switch_wal()", "COMMIT"); err != nil {
			return nil, err
		}
		points = append(points, s.point)
	}
	return points, nil
}

func (set *serverSet) close(ctx context.Context) {
	for _, s := range set.servers {
		s.session.Close(ctx)
	}
}
