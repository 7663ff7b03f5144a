package postgres

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// recallSQL returns the status of each XID. pg_xact_status fails for an unassigned XID.
const recallSQL = `SELECT CASE WHEN n = 0 THEN ''
		WHEN n::text::xid8 >= pg_snapshot_xmax(pg_current_snapshot()) THEN 'aborted'
		ELSE coalesce(pg_xact_status(n::text::xid8), '') END,
		pg_snapshot_xmax(pg_current_snapshot())::text
	FROM unnest('{%s}'::numeric[]) WITH ORDINALITY AS asked (n, i) ORDER BY i`

// Recall implements participant.Historian. For each branch, the first matching row applies:
//
//	(prepared)     the branch is listed as prepared                               Prepared
//	(no evidence)  the log has no evidence for the branch                         Gone
//	(stranger)     the branch was prepared in another database                    Gone
//	(no position)  the vote or server has no position, and the XID is not aborted Gone
//	(unread)       the history of the server's timeline cannot be read            Gone
//	(lost)         the server's history ends before the position of the vote      RolledBack
//	(no number)    the evidence has no XID                                        Gone
//	(committed)    pg_xact_status: committed                                      Committed
//	(running)      pg_xact_status: in progress. A session is finishing the branch Unknown
//	(expired)      pg_xact_status: NULL                                           Gone
//	(undone)       pg_xact_status: aborted, or the XID is unassigned              RolledBack
//
// A branch commits after its vote. So a history that ends before the vote lacks the commit, even if
// the server has since reused the XID.
//
// There is one exception. If the history ends between a PREPARE and its vote, the branch survives.
// Once it is committed on the new timeline, it is wrongly reported as (lost). So operators should
// list missing transactions before branches are finished on the restored server.
func (r *Resource) Recall(
	ctx context.Context, b []participant.Branch,
) (findings []participant.Finding, err error) {
	err = r.shared.Use(ctx, func(s *session) error {
		findings, err = r.recallOutcomes(ctx, s, b)
		return err
	})
	return findings, err
}

var _ participant.Historian = (*Resource)(nil)

func (r *Resource) recallOutcomes(
	ctx context.Context, s *session, b []participant.Branch,
) ([]participant.Finding, error) {
	// List first: a branch that finishes between the two queries then has its final status.
	listed, err := r.findPrepared(ctx, s, sqlresource.Names(b))
	if err != nil {
		return nil, err
	}
	xids := make([]string, len(b))
	for i := range b {
		xids[i] = strconv.FormatUint(b[i].Evidence.XID, 10)
	}
	rows, err := queryRows(ctx, s.PgConn, fmt.Sprintf(recallSQL, strings.Join(xids, ",")))
	if err != nil {
		return nil, fmt.Errorf("postgres: ask %s for old transactions: %w", r.config.Name, err)
	}
	place, err := pgbranch.Look(ctx, s.PgConn)
	if err != nil {
		return nil, fmt.Errorf("postgres: look at %s: %w", r.config.Name, err)
	}
	history := serverHistory{place: place}
	if place.Position.Timeline > 1 {
		history.forks, history.readErr = r.loadHistory(ctx, s, place.Position.Timeline)
		if history.readErr != nil && pgbranch.Classify(history.readErr) != pgbranch.ClassFinal {
			return nil, history.readErr
		}
		if history.readErr != nil {
			history.fix = replicationAdvice(ctx, s.PgConn, history.readErr)
		}
	}
	findings := make([]participant.Finding, len(b))
	for i := range b {
		f := &findings[i]
		next, err := strconv.ParseUint(rows[i][1], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("postgres: next transaction of %s: %w", r.config.Name, err)
		}
		f.Evidence = txn.Evidence{Identity: place.Identity, Position: place.Position, XID: next}
		if _, prepared := listed[b[i].Name]; prepared {
			f.Standing = txn.StandingPrepared
			continue
		}
		f.Standing, f.Reason = history.classifyBranch(b[i].Evidence, rows[i][0])
	}
	return findings, nil
}

// serverHistory is the history of a server, as far as it can be read.
type serverHistory struct {
	place   pgbranch.Place
	forks   []pgbranch.Fork
	readErr error
	// fix is the advice for readErr.
	fix string
}

func (p serverHistory) classifyBranch(ev txn.Evidence, status string) (txn.Standing, string) {
	switch {
	case ev.IsZero():
		return txn.StandingGone, "the log has no evidence of the branch"
	case ev.Identity != p.place.Identity:
		return txn.StandingGone, fmt.Sprintf("the branch is of database %s, and this is %s",
			ev.Identity, p.place.Identity)
	case ev.Timeline == 0 || p.place.Position.Timeline == 0:
		if status != "aborted" {
			return txn.StandingGone, "without WAL positions, its transaction number may be that " +
				"of a transaction after the restore"
		}
	case ev.Timeline < p.place.Position.Timeline && p.readErr != nil:
		return txn.StandingGone, "the history of the server's timeline may not be read; fix: " +
			p.fix
	case ev.LSN > p.timelineEnd(ev.Timeline):
		return txn.StandingRolledBack, ""
	case ev.XID == 0:
		return txn.StandingGone, "the log does not have its transaction number"
	}
	switch status {
	case "committed":
		return txn.StandingCommitted, ""
	case "in progress":
		return txn.StandingUnknown, "a session is finishing it"
	case "aborted":
		return txn.StandingRolledBack, ""
	}
	return txn.StandingGone, "PostgreSQL no longer knows how it ended"
}

// timelineEnd returns the position up to which the server has the history of a timeline.
func (p serverHistory) timelineEnd(timeline uint32) uint64 {
	if timeline == p.place.Position.Timeline {
		return p.place.Position.LSN
	}
	for _, f := range p.forks {
		if f.Timeline == timeline {
			return f.End
		}
	}
	return 0
}
