package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

// inferOutcome returns the outcome of a branch that this session has just found to be unlisted.
//
// Another session may have just committed the branch, and still be waiting for the synchronous
// standby. So inferOutcome runs a barrier before it reports Committed.
//
// If the proof needs a timeline history that the role cannot read, the branch is held until an
// operator grants access. A rollback needs no proof, so its branch is reported as Gone.
func (r *Resource) inferOutcome(
	ctx context.Context, s *session, ev txn.Evidence, rollback bool,
) (participant.Finding, error) {
	if ev.IsZero() {
		return participant.Finding{Standing: txn.StandingGone,
			Reason: "it is not prepared, and there is no evidence of how it ended"}, nil
	}
	_, seen := r.shared.Past.Known()
	var historyErr error
	a, err := pgbranch.Standing(ctx, s.PgConn, pgbranch.Inquiry{Evidence: ev, Seen: seen,
		History: func(ctx context.Context, timeline uint32) ([]pgbranch.Fork, error) {
			forks, err := r.loadHistory(ctx, s, timeline)
			if isReplicationDenied(pgbranch.SQLState(err)) {
				historyErr = err
			}
			return forks, err
		}})
	if err != nil {
		return participant.Finding{}, fmt.Errorf(
			"postgres: inquire at %s: %w",
			r.config.Name,
			err,
		)
	}
	if historyErr != nil && !rollback {
		a.Standing = txn.StandingHeld
		a.Reason += "; only that shows whether the branch was committed; fix: " +
			replicationAdvice(ctx, s.PgConn, historyErr)
	}
	if a.Standing == txn.StandingCommitted {
		err := pgbranch.Barrier(ctx, s.PgConn)
		if errors.Is(err, pgbranch.ErrNotReplicated) {
			return participant.Finding{Reason: err.Error()}, nil
		}
		if err != nil {
			return participant.Finding{}, err
		}
	}
	// The evidence contains an XID only if the branch was prepared.
	return participant.Finding{Standing: a.Standing, Reason: a.Reason, Evidence: txn.Evidence{
		Identity: a.Place.Identity, Position: a.Place.Position, XID: ev.XID}}, nil
}

// maxTimelines limits the cached timeline histories. A full cache is cleared.
const maxTimelines = 64

// timelineCache caches timeline histories, which are immutable.
type timelineCache struct {
	mu    sync.Mutex
	forks map[uint32][]pgbranch.Fork
	// readFailure is why a listing could not read a history, and retryAt is the earliest retry.
	// Retries are rate-limited because each failure leaves an error in the server log.
	readFailure string
	retryAt     time.Time
}

const historyRetry = time.Minute

// listForks returns the history for a listing.
func (r *Resource) listForks(
	ctx context.Context, s *session, timeline uint32,
) (participant.History, error) {
	if timeline <= 1 {
		return participant.History{}, nil
	}
	t := &r.timelines
	t.mu.Lock()
	unread, isDue := t.readFailure, t.forks[timeline] != nil || time.Now().After(t.retryAt)
	t.mu.Unlock()
	if !isDue {
		return participant.History{Unread: unread}, nil
	}
	forks, err := r.loadHistory(ctx, s, timeline)
	if err != nil && (s.IsClosed() || ctx.Err() != nil) {
		return participant.History{}, err
	}
	var h participant.History
	if err != nil {
		h.Unread = fmt.Sprintf("%v; to allow it: %s", err, replicationAdvice(ctx, s.PgConn, err))
		t.mu.Lock()
		t.readFailure, t.retryAt = h.Unread, time.Now().Add(historyRetry)
		t.mu.Unlock()
	}
	for _, f := range forks {
		h.Forks = append(h.Forks, txn.Position{Timeline: f.Timeline, LSN: f.End})
	}
	return h, nil
}

func (t *timelineCache) get(timeline uint32) ([]pgbranch.Fork, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	forks, ok := t.forks[timeline]
	return forks, ok
}

func (t *timelineCache) put(timeline uint32, forks []pgbranch.Fork) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.forks) >= maxTimelines {
		clear(t.forks)
	}
	t.forks[timeline] = forks
}

// loadHistory reads a timeline's history. Superusers and members of pg_read_server_files read the
// history file. Roles with REPLICATION use a replication connection. Many roles can do neither.
func (r *Resource) loadHistory(
	ctx context.Context, s *session, timeline uint32,
) ([]pgbranch.Fork, error) {
	if forks, ok := r.timelines.get(timeline); ok {
		return forks, nil
	}
	text, err := queryValue(ctx, s.PgConn,
		fmt.Sprintf("SELECT pg_read_file('pg_wal/%08X.history')", timeline))
	if pgbranch.Classify(err) == pgbranch.ClassFinal {
		text, err = r.fetchHistory(ctx, timeline)
	}
	if err != nil {
		return nil, err
	}
	forks, err := pgbranch.ParseHistory([]byte(text))
	if err != nil {
		return nil, err
	}
	r.timelines.put(timeline, forks)
	return forks, nil
}

// fetchHistory reads the history of a timeline over a replication connection.
func (r *Resource) fetchHistory(ctx context.Context, timeline uint32) (string, error) {
	conn, err := r.dialReplication(ctx)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.ConnectTimeout)
	defer cancel()
	defer closeConn(conn)
	rows, err := queryRows(ctx, conn, fmt.Sprintf("TIMELINE_HISTORY %d", timeline))
	if err == nil && (len(rows) != 1 || len(rows[0]) != 2) {
		err = pgbranch.ErrProtocol
	}
	if err != nil {
		return "", fmt.Errorf("postgres: history of timeline %d: %w", timeline, err)
	}
	return rows[0][1], nil
}

// isReplicationDenied reports whether a replication connection failed for lack of a privilege or of
// a pg_hba.conf entry (SQLSTATE class 28). A wrong password does not count, because the password
// may be in rotation.
func isReplicationDenied(code string) bool {
	const codeInvalidPassword = "28P01"
	return code == codeNoPrivilege || strings.HasPrefix(code, "28") && code != codeInvalidPassword
}

// dialReplication opens a replication connection to the database, so gavel's normal pg_hba.conf
// entry applies. A physical replication connection would need its own entry. A role without the
// privilege gets a FATAL error. No work is lost, so dialReplication lowers the severity to classify
// the error as final. Other errors, such as too many connections, are not final.
func (r *Resource) dialReplication(ctx context.Context) (*pgconn.PgConn, error) {
	config, err := r.connector.configure(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.ConnectTimeout)
	defer cancel()
	config.RuntimeParams["replication"] = "database"
	conn, err := pgconn.ConnectConfig(ctx, config)
	refused, ok := errors.AsType[*pgconn.PgError](err)
	if ok && isReplicationDenied(refused.Code) {
		refused.Severity, refused.SeverityUnlocalized = "ERROR", "ERROR"
		return nil, refused
	}
	if err != nil {
		return nil, fmt.Errorf("postgres: connect: %w", pglogin.ExplainError(err))
	}
	return conn, nil
}

// checkHistory checks that timeline histories are readable. They are needed only after a failover,
// so the check applies only if the server has or had a standby.
func (r *Resource) checkHistory(
	ctx context.Context, conn *pgconn.PgConn, place pgbranch.Place,
) participant.Check {
	row, err := queryRows(ctx, conn, `SELECT
		has_function_privilege('pg_read_file(text)', 'EXECUTE')::text,
		(EXISTS (SELECT FROM pg_stat_replication)
			OR current_setting('synchronous_standby_names') <> '')::text`)
	if err != nil {
		return failedProbe("look for standbys", err)
	}
	if row[0][0] == "true" {
		return check.OK("the history of a failover can be read")
	}
	if row[0][1] == "false" && place.Position.Timeline == 1 {
		return check.OK("no database standby is connected")
	}
	reader, err := r.dialReplication(ctx)
	if err != nil {
		return check.Warn(replicationAdvice(ctx, conn, err), "the history of a failover cannot "+
			"be read: transactions that had committed before one wait for an operator (%v)", err)
	}
	closeConn(reader)
	return check.OK("the history of a failover can be read")
}
