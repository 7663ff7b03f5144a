package postgres

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

// Another log is active at a database while it has a session or a prepared branch there. Polling
// alone could miss a log that connects, commits and disconnects. So each process notifies
// arrivalChannel when it takes the resolver lock, before it finishes any branch. ListLogs listens.

const (
	arrivalChannel = "gavel_arrival"

	// sessionsSQL lists the sessions that act for a log. Every role may read these columns.
	sessionsSQL = `SELECT application_name, coalesce(usename = session_user, false)::text,
		'session ' || pid || ' of role ' || coalesce(usename, '') ||
			coalesce(' from ' || host(client_addr), '')
		` + fromSessionsSQL + ` ORDER BY 1, 3`
	fromSessionsSQL = `FROM pg_stat_activity
		WHERE datname = current_database() AND starts_with(application_name, 'gavel/')`

	// listenerIdleTimeout is longer than the pool's timeout, because a new session changes
	// Logs.Arrivals. The next read must then take its snapshots twice.
	listenerIdleTimeout = time.Minute

	preparedLogsSQL = `SELECT DISTINCT split_part(gid, '.', 2) FROM pg_prepared_xacts
		WHERE database = current_database() AND ` + isBranchSQL

	// listenSQL prepares the statements of activitySQL. Each consistent read runs them, and
	// planning is most of their cost.
	listenSQL = "LISTEN " + arrivalChannel + "; PREPARE gavel_sessions AS " + sessionsSQL +
		"; PREPARE gavel_logs AS " + preparedLogsSQL
	activitySQL = "EXECUTE gavel_sessions; EXECUTE gavel_logs"
)

var (
	_ participant.LogLister = (*Resource)(nil)
	_ participant.Confirmer = (*Resource)(nil)
	_ participant.Releaser  = (*Resource)(nil)
)

// Confirm implements participant.Confirmer.
func (r *Resource) Confirm(ctx context.Context, f txn.Fence) error {
	return r.shared.Confirm(ctx, f)
}

// Release implements participant.Releaser.
func (r *Resource) Release(log txn.LogID) { r.shared.Release(log) }

// listener is the session of ListLogs, which the first call opens.
type listener struct {
	dedicatedSession
	arrivals uint64
}

// ListLogs implements participant.LogLister.
func (r *Resource) ListLogs(ctx context.Context, f txn.Fence) (participant.Logs, error) {
	if err := r.shared.Admit(f, 0); err != nil {
		return participant.Logs{}, err
	}
	l := &r.listener
	if err := l.lock(ctx); err != nil {
		return participant.Logs{}, fmt.Errorf("postgres: look for logs: %w", err)
	}
	defer l.unlock(listenerIdleTimeout)
	// Retry once on an existing session, which a database restart may have broken.
	wasOpen := l.session != nil
	results, err := r.queryLogActivity(ctx)
	if err != nil && wasOpen && ctx.Err() == nil {
		results, err = r.queryLogActivity(ctx)
	}
	if err != nil {
		return participant.Logs{}, fmt.Errorf("postgres: look for logs at %s: %w", r.config.Name,
			err)
	}
	others, err := readLogs(f, results[0], results[1])
	return participant.Logs{Others: others, Arrivals: l.arrivals}, err
}

// queryLogActivity lists sessions and prepared branches. All earlier arrival notifications are
// received before the response ends.
func (r *Resource) queryLogActivity(ctx context.Context) (results [][][]string, err error) {
	l := &r.listener
	identity, seen := r.shared.Past.Known()
	if s := l.session; s != nil && (s.identity != identity || s.timeline != seen.Timeline) {
		l.disconnect()
	}
	if l.session == nil {
		k := *r.connector
		k.adjust = func(c *pgconn.Config) {
			c.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) { l.arrivals++ }
		}
		if l.session, err = k.connect(ctx, "gavel"); err != nil {
			return nil, err
		}
		// Earlier arrivals were missed, so restart the counter at a random value.
		l.arrivals = rand.Uint64()>>1 + 1
		_, err = queryRows(ctx, l.session.PgConn, listenSQL)
	}
	if err == nil {
		results, err = queryAll(ctx, l.session.PgConn, activitySQL)
	}
	if err != nil {
		l.disconnect()
	}
	return results, err
}

// readLogs reads the rows of sessionsSQL and preparedLogsSQL.
func readLogs(f txn.Fence, sessions, prepared [][]string) ([]participant.OtherLog, error) {
	found := map[txn.LogID]participant.OtherLog{}
	for _, row := range sessions {
		c, ok := readSession(row)
		// Any role can set this application_name, so only the adapter's own role can fence.
		if ok && c.Log == f.Log && c.Epoch > f.Epoch && row[1] == "true" {
			return nil, fmt.Errorf("postgres: epoch %d has a session, and this is %d: %w", c.Epoch,
				f.Epoch, participant.ErrFenced)
		}
		if ok {
			found[c.Log] = participant.OtherLog{Log: c.Log, Connected: true}
		}
	}
	for _, row := range prepared {
		if log, err := txn.ParseLogID(row[0]); err == nil {
			found[log] = participant.OtherLog{Log: log, Connected: found[log].Connected,
				Prepared: true}
		}
	}
	delete(found, f.Log)
	var others []participant.OtherLog
	for _, log := range slices.Sorted(maps.Keys(found)) {
		others = append(others, found[log])
	}
	return others, nil
}

// readSession reads a row of sessionsSQL, and reports whether the session is a coordinator's.
func readSession(row []string) (participant.Coordinator, bool) {
	name, _, _ := strings.Cut(strings.TrimPrefix(row[0], "gavel/"), "/")
	log, err := txn.ParseLogID(name)
	epoch, ok := parseEpoch(row[0], log)
	return participant.Coordinator{Log: log, Epoch: epoch, Session: row[2]}, ok && err == nil
}

// listOtherCoordinators returns one session per other log, and whether the caller has a session.
func (r *Resource) listOtherCoordinators(
	ctx context.Context, s *session, f txn.Fence,
) (others []participant.Coordinator, isConnected bool, err error) {
	rows, err := queryRows(ctx, s.PgConn, sessionsSQL)
	if err != nil {
		return nil, false, fmt.Errorf("postgres: look for logs at %s: %w", r.config.Name, err)
	}
	for _, row := range rows {
		switch c, ok := readSession(row); {
		case !ok:
		case c.Log == f.Log:
			isConnected = isConnected || c.Epoch == f.Epoch
		case len(others) == 0 || others[len(others)-1].Log != c.Log:
			others = append(others, c)
		}
	}
	return others, isConnected, nil
}

// checkFence warns if the fencing functions were installed by an older version.
func checkFence(ctx context.Context, conn *pgconn.PgConn, fix string) []participant.Check {
	isOld, err := queryValue(ctx, conn, `SELECT count(*) FILTER (WHERE proname = 'raise_fence') >
			count(*) FILTER (WHERE proname = 'refuse_other_log')
		FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = 'gavel'`)
	switch {
	case err != nil:
		return []participant.Check{check.Warn(fix, "cannot read the functions for locks: %v", err)}
	case isOld == "t":
		return []participant.Check{check.Warn(fix, "the functions for locks are those of an "+
			"older version: they do not refuse a lock name that another log uses")}
	}
	return nil
}
