package pgbranch

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// Fork is a timeline switch in a server's history.
type Fork struct {
	Timeline uint32
	// End is the LSN of the switch. Later WAL on Timeline is not part of the server's history.
	End uint64
}

// HistoryFunc returns the ancestors of a timeline, like the replication command TIMELINE_HISTORY.
// See [ParseHistory].
type HistoryFunc func(ctx context.Context, timeline uint32) ([]Fork, error)

// ParseHistory reads the text of a timeline's history file.
func ParseHistory(text []byte) ([]Fork, error) {
	var forks []Fork
	lines := bufio.NewScanner(bytes.NewReader(text))
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil || len(fields) < 2 {
			return nil, fmt.Errorf("%w: timeline history %q", ErrProtocol, lines.Text())
		}
		end, err := ParseLSN(fields[1])
		if err != nil {
			return nil, err
		}
		forks = append(forks, Fork{Timeline: uint32(timeline), End: end})
	}
	return forks, lines.Err()
}

// Inquiry is the input of [Standing], for a branch that is no longer listed as prepared.
type Inquiry struct {
	// Evidence must come from the branch's acknowledged Yes vote. Other evidence proves nothing.
	Evidence txn.Evidence
	// Seen is the highest position that this resource has ever shown.
	Seen txn.Position
	// History, if not nil, is called if the resource has switched timelines since the vote.
	History HistoryFunc
}

// Answer is the result of an inquiry. Reason explains the result to an operator.
type Answer struct {
	Standing txn.Standing
	Reason   string
	Place    Place
}

// Standing finds the outcome of a branch. The caller must first have found the branch missing from
// pg_prepared_xacts, on the same connection. The first matching row applies:
//
//	(standby)    the server is in recovery                                    Unknown
//	(stranger)   another system identifier or database than at the vote       Held
//	(past)       a lower timeline, or a lower position on the same one, than
//	             at the vote or than ever seen: an old primary or a backup    Held
//	(no number)  the evidence names no transaction                            Gone
//	(withdrawn)  a vote without a position, and no [LosslessRole] since       Gone
//	(forked)     a higher timeline, not known to contain the vote             Gone
//	(committed)  pg_xact_status: committed                                    Committed
//	(aborted)    pg_xact_status: aborted                                      RolledBack
//	(running)    pg_xact_status: in progress. A session is finishing it       Unknown
//	(expired)    pg_xact_status: NULL or 22023. Too old, or never given out   Gone
//
// The order matters. An XID is meaningful only on the server that assigned it, and only if that
// server's history contains the vote. After a failover, the XID of a lost branch may be reused by a
// transaction that commits. With LosslessRole, all positions are zero and failovers are trusted.
func Standing(ctx context.Context, conn *pgconn.PgConn, q Inquiry) (Answer, error) {
	replies, err := sendQueries(ctx, conn, placeSQL, statusSQL(q.Evidence.XID))
	if err != nil {
		return Answer{}, err
	}
	place, err := readPlace(replies[0])
	if err != nil {
		return Answer{}, err
	}
	a := Answer{Place: place}
	a.Standing, a.Reason = classifyPlace(place, q)
	if a.Standing == txn.StandingPrepared { // The server passed all checks, so the XID is valid.
		a.Standing, a.Reason, err = classifyXactStatus(ctx, replies[1], place, q)
	}
	return a, err
}

func statusSQL(xid uint64) string {
	return fmt.Sprintf("SELECT pg_catalog.pg_xact_status('%d'::xid8)", xid)
}

// classifyPlace checks the rows (standby) to (withdrawn). It returns Prepared if none matches.
func classifyPlace(p Place, q Inquiry) (txn.Standing, string) {
	if p.Standby {
		return txn.StandingUnknown, "the server is a standby"
	}
	reason := p.NotThatOf(q.Evidence)
	switch {
	case reason != "":
		return txn.StandingHeld, reason
	case Behind(p.Position, q.Seen):
		return txn.StandingHeld, behindReason(p.Position, q.Seen)
	case q.Evidence.XID == 0:
		return txn.StandingGone, "there is no transaction number to ask for"
	case q.Evidence.Timeline == 0 && p.Position.Timeline != 0:
		return txn.StandingGone, "the vote has no position, and failovers are no longer " +
			"declared lossless"
	}
	return txn.StandingPrepared, ""
}

// NotThatOf returns why this primary cannot prove the outcome of a branch with evidence ev: it is
// another database, or its history went backwards. The result is empty if the primary matches.
func (p Place) NotThatOf(ev txn.Evidence) string {
	switch {
	case p.Identity != ev.Identity:
		return fmt.Sprintf("this is database %s, and the branch is of %s", p.Identity, ev.Identity)
	case Behind(p.Position, ev.Position):
		return behindReason(p.Position, ev.Position)
	}
	return ""
}

// Behind reports whether now is earlier than seen: a lower timeline, or a lower position on the
// same one. That happens only with a restored backup or an old primary.
func Behind(now, seen txn.Position) bool {
	return now.Before(seen)
}

func behindReason(now, seen txn.Position) string {
	return fmt.Sprintf(
		"the history went backwards, from timeline %d at %X to timeline %d at %X: "+
			"an old primary, or a restored backup",
		seen.Timeline,
		seen.LSN,
		now.Timeline,
		now.LSN,
	)
}

func classifyXactStatus(
	ctx context.Context, r reply, p Place, q Inquiry,
) (txn.Standing, string, error) {
	if p.Position.Timeline > q.Evidence.Timeline {
		contained, reason, err := historyContainsVote(ctx, p.Position.Timeline, q)
		if err != nil || !contained {
			return txn.StandingGone, reason, err // (forked)
		}
	}
	if r.err != nil && r.err.Code != codeInvalidParameter {
		return txn.StandingUnknown, "", r.asError()
	}
	status := ""
	if r.err == nil {
		row, err := r.singleRow(1)
		if err != nil {
			return txn.StandingUnknown, "", err
		}
		status = row[0]
	}
	switch status {
	case "committed":
		return txn.StandingCommitted, "", nil
	case "aborted":
		return txn.StandingRolledBack, "", nil
	case "in progress":
		return txn.StandingUnknown, "another session is finishing the branch", nil
	}
	return txn.StandingGone, fmt.Sprintf(
		"PostgreSQL no longer knows, or never knew, transaction %d",
		q.Evidence.XID,
	), nil // (expired)
}

// historyContainsVote reports whether the server's history includes the vote. The vote's timeline
// must be an ancestor, and the switch must be at or after the vote's position.
func historyContainsVote(ctx context.Context, now uint32, q Inquiry) (bool, string, error) {
	moved := fmt.Sprintf(
		"the server moved from timeline %d to %d after the vote",
		q.Evidence.Timeline,
		now,
	)
	if q.History == nil {
		return false, moved + ", and its history cannot be read", nil
	}
	forks, err := q.History(ctx, now)
	if err != nil {
		if Classify(err) == ClassFinal {
			return false, moved + ", and its history may not be read", nil
		}
		return false, "", err
	}
	for _, f := range forks {
		if f.Timeline != q.Evidence.Timeline {
			continue
		}
		if f.End >= q.Evidence.LSN {
			return true, "", nil
		}
		return false, moved + " from a point before it: the branch was lost", nil
	}
	return false, moved + ", which does not descend from the first: the branch was lost", nil
}
