package pglog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

const (
	watchInterval = 250 * time.Millisecond
	// slowCall is the age from which the watchdog asks the server about a call.
	slowCall = time.Second
	// lostReplyTimeout is the age at which a call is aborted if its backend waits for the client.
	lostReplyTimeout = 5 * time.Second
	// idleTimeout is the time without a durable call after which a client keeps only its lease
	// session (Client.hints). An owner or a standby reads every second, so it keeps the sessions
	// for a takeover.
	idleTimeout = 3 * time.Second
)

// findBackendSQL reports whether a backend waits for its client. It has no row if the server lacks
// that backend.
//
// The start time and the wait event of another login's backend are NULL, as after a rotation of
// credentials. Such a backend is identified by its pid ($2) if the server is the same ($3). It
// waits for its client if it has neither a transaction nor a blocker.
const findBackendSQL = `SELECT CASE WHEN backend_start IS NULL
		THEN coalesce(backend_xid, backend_xmin) IS NULL AND pg_blocking_pids(pid) = '{}'
		ELSE wait_event_type IS NOT DISTINCT FROM 'Client' END
	FROM pg_stat_activity
	WHERE pid = $2 AND coalesce(` + backendSQL + ` = $1, $3 AND application_name = 'gavel-log')`

// endPausedBlockersSQL terminates the log's sessions that block a backend while waiting for their
// clients (rule P2 in doc.go). It spares a session that waits for the standby, because the blocked
// backend would then wait for the standby too. Terminating the session of another login role needs
// pg_signal_backend and pg_read_all_stats.
const endPausedBlockersSQL = `WITH RECURSIVE blocker (pid) AS (
		SELECT unnest(pg_blocking_pids($1))
		UNION SELECT unnest(pg_blocking_pids(pid)) FROM blocker),
	paused AS MATERIALIZED (SELECT pid FROM blocker JOIN pg_stat_activity USING (pid)
		WHERE wait_event_type = 'Client' AND application_name = 'gavel-log'
			AND (usename = session_user OR pg_has_role('pg_signal_backend', 'USAGE')))
	SELECT pg_terminate_backend(pid) FROM paused`

// promptStandbySQL writes a commit record if a backend waits for the standby, which then replies.
// PostgreSQL ends such waits only on a reply, and ignores a reply that arrives while it considers
// the standby to be catching up or asynchronous. An idle standby replies only every 10 s, by
// default.
const promptStandbySQL = `SELECT pg_current_xact_id() FROM pg_stat_activity
	WHERE wait_event = 'SyncRep' AND application_name = 'gavel-log' LIMIT 1`

var errSlowCall = errors.New("pglog: a call has no answer yet; a synchronous standby may be " +
	"down, or a session may hold a lock on the log's tables")

// runWatchdog inspects slow calls over a separate, new connection. That connection reaches the
// current primary, so a failover is detected even if the old primary stays silent.
func (c *Client) runWatchdog() {
	for pause.For(c.ctx, watchInterval) {
		var slow []*slot
		for _, p := range c.allPools() {
			for _, s := range p.slots {
				if call := s.pending.Load(); call != nil && time.Since(call.since) >= slowCall {
					slow = append(slow, s)
				}
			}
		}
		if len(slow) == 0 {
			c.closeIdleSessions()
			continue
		}
		if err := c.inspectCalls(slow); err != nil {
			_ = c.reportError(err)
		}
		pause.For(c.ctx, slowCall)
	}
}

func (c *Client) closeIdleSessions() {
	if !c.durable.isIdle() {
		return
	}
	for _, p := range c.allPools() {
		if p != c.hints && p.isIdle() {
			p.closeFreeSessions()
		}
	}
}

func (c *Client) inspectCalls(slots []*slot) error {
	if slices.ContainsFunc(slots, (*slot).isOverdue) {
		c.connector.surveyHosts(c.ctx)
	}
	probe, err := c.connector.connect(c.ctx, false)
	if err != nil {
		return err
	}
	defer probe.closeConn()
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	// Only the login can inspect and terminate its backends; see ownBackendSQL.
	if _, err := probe.Exec(ctx, `SET ROLE NONE`); err != nil {
		return err
	}
	var errs []error
	for _, s := range slots {
		if call := s.pending.Load(); call != nil {
			errs = append(errs, inspectCall(ctx, probe, call))
		}
	}
	_, err = probe.Exec(ctx, promptStandbySQL)
	return errors.Join(append(errs, err)...)
}

func (s *slot) isOverdue() bool {
	call := s.pending.Load()
	return call != nil && time.Since(call.since) >= lostReplyTimeout
}

// inspectCall aborts a call that can no longer get a response, or terminates its paused blockers.
func inspectCall(ctx context.Context, probe *session, call *pendingCall) error {
	var waitsForClient bool
	isOld := time.Since(call.since) >= lostReplyTimeout
	err := probe.QueryRow(ctx, findBackendSQL, call.session.backend,
		int32(call.session.PgConn().PID()),
		probe.server == call.session.server).Scan(&waitsForClient)
	if errors.Is(err, pgx.ErrNoRows) || err == nil && waitsForClient && isOld {
		call.session.abort()
		return nil
	}
	if err == nil {
		_, err = probe.Exec(ctx, endPausedBlockersSQL, int32(call.session.PgConn().PID()))
	}
	if err == nil && isOld {
		return errSlowCall
	}
	return err
}
