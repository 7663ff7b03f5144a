package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Says is the status of a prepared branch according to the log.
type Says uint8

// The statuses. Only SaysNothing means presumed abort, and only in the log owner's known range.
const (
	// SaysNothing: the sequence was issued and no decision is recorded.
	SaysNothing Says = iota
	// SaysLive: the transaction is undecided, or its decision is not durable yet.
	SaysLive
	// SaysCommit: the transaction is committed, and END is not recorded.
	SaysCommit
	// SaysEnded: the transaction is committed, and every branch was proven committed.
	SaysEnded
	// SaysForgotten: the sequence is below the retained range.
	SaysForgotten
	// SaysNever: this log never issued the sequence.
	SaysNever
	// SaysForeign: the name belongs to another log.
	SaysForeign
	// SaysAborting: the transaction aborted, and its branches are being rolled back.
	SaysAborting
	// SaysOnePhase: a one-phase commit was requested, or was about to be requested.
	SaysOnePhase
	// SaysIntent: the branches were being prepared; the transaction commits if all are prepared.
	SaysIntent
	// SaysDelegate: the marker at the delegate decides.
	SaysDelegate
	// SaysClosed: a branch ended against the decision, and an operator has closed the transaction.
	SaysClosed
	// SaysAdopted: the name belongs to an adopted log, which had no decision for it.
	SaysAdopted
	// SaysOrderedCommit and SaysOrderedRollback: an operator has ordered that outcome, and the
	// branch is not yet proven to have ended.
	SaysOrderedCommit
	SaysOrderedRollback
)

// Facts is the input of Judge: the status of one branch in the log and at its resource.
type Facts struct {
	Says     Says
	Standing txn.Standing
	// Listed: the COMMIT record names this branch.
	Listed bool
	// Older: the name was issued in an earlier epoch.
	Older bool
	// Never: NeverPrepared has proven that the branch was never prepared.
	Never bool
	// Released: an operator has decided to roll back the undecided branches of an adopted log.
	Released bool
	// Blocked: a branch is FOREIGN only because this resource's role lacks a grant.
	Blocked bool
}

// Label identifies a row of the table of [Judge].
type Label byte

// Verdict is the action that recovery takes for a branch.
type Verdict uint8

// The verdicts. VerdictLeave is the safe one.
const (
	VerdictLeave Verdict = iota
	VerdictCommit
	VerdictRollback
	VerdictAcknowledge
	VerdictHeuristicRollback
	VerdictHazard
)

// Judge is the recovery table. The first row that matches decides. The same function serves the
// running coordinator, its restart and the recovery tool.
//
//	    the log says             the resource shows           so
//	@T  anything                 HELD (other server, old)     leave, alarm
//	@S  anything                 UNKNOWN (cannot be asked)    leave, ask again
//	@H  another log's            anything                     leave, report
//	@Z  an operator's order      PREPARED                     as ordered (gavel tx resolve)
//	@Y  adopted, no decision     PREPARED                     as an operator says; leave, alarm
//	@W  handed out, retained     FOREIGN, lacks a grant       leave, alarm
//	@H  anything                 FOREIGN (owner, database)    leave, report
//	@I  never handed out         anything                     leave, alarm: LOG_REGRESSION
//	@J  forgotten                anything                     leave, report
//	@F  live or deciding         anything                     leave
//	@L  commit, does not list it PREPARED                     leave, alarm: reused sequence
//	@A  commit                   PREPARED                     commit
//	@B  commit                   COMMITTED, by proof          acknowledge
//	@C  commit                   ROLLED_BACK, by proof        heuristic rollback
//	@D  commit                   GONE, nothing proves how     heuristic hazard
//	@K  commit and end           PREPARED (failed over)       commit again, alarm
//	@P  intent                   UNKNOWN (cannot be asked)    leave, ask again
//	@M  intent                   PREPARED                     commit, if every branch is
//	@N  intent                   never prepared, by proof     abort
//	@O  intent                   GONE or ended                hazard
//	@R  delegate                 anything                     leave: the marker decides
//	@Q  one-phase                COMMITTED, by proof          acknowledge
//	@Q  one-phase                ROLLED_BACK, by proof        record the abort
//	@Q  one-phase                PREPARED                     it did not commit: roll back
//	@Q  one-phase                GONE, nothing proves how     hazard
//	@X  closed by an operator    PREPARED                     leave, alarm
//	@E  nothing, earlier epoch   PREPARED                     roll back: presumed abort
//	@G  nothing, this epoch      PREPARED (a late PREPARE)    roll back
//	@V  nothing, or end          not prepared                 nothing to do
//
// Row @U has no case here: a log that is damaged before its tail fails to open.
//
// Rows @M to @O leave the branch unchanged, because the decision depends on all branches. An intent
// without COMMIT means that no branch was sent a commit, so an unprepared branch was never
// prepared. The exception is a failover, which may have lost a prepared branch.
//
// @Q is for an inquiry by a later epoch than the one that requested the commit. The inquiry has
// fenced the older request, which can no longer commit a prepared branch.
func Judge(f Facts) (Label, Verdict) {
	prepared := f.Standing == txn.StandingPrepared
	switch {
	case f.Standing == txn.StandingHeld:
		return 'T', VerdictLeave
	case f.Standing == txn.StandingUnknown && f.Says == SaysIntent:
		return 'P', VerdictLeave
	case f.Standing == txn.StandingUnknown:
		return 'S', VerdictLeave
	case f.Says == SaysForeign:
		return 'H', VerdictLeave
	case f.isBlocked():
		return 'W', VerdictLeave
	case f.Standing == txn.StandingForeign:
		return 'H', VerdictLeave
	case f.Says == SaysOrderedCommit && prepared:
		return 'Z', VerdictCommit
	case f.Says == SaysOrderedRollback && prepared:
		return 'Z', VerdictRollback
	case f.Says == SaysAdopted && prepared && f.Released:
		return 'Y', VerdictRollback
	case f.Says == SaysAdopted && prepared:
		return 'Y', VerdictLeave
	case f.Says == SaysNever:
		return 'I', VerdictLeave
	case f.Says == SaysForgotten:
		return 'J', VerdictLeave
	case f.Says == SaysLive:
		return 'F', VerdictLeave
	case f.Says == SaysCommit && prepared && !f.Listed:
		return 'L', VerdictLeave
	case f.Says == SaysCommit && prepared:
		return 'A', VerdictCommit
	case f.Says == SaysCommit && f.Standing == txn.StandingCommitted:
		return 'B', VerdictAcknowledge
	case f.Says == SaysCommit && f.Standing == txn.StandingRolledBack:
		return 'C', VerdictHeuristicRollback
	case f.Says == SaysCommit && f.Standing == txn.StandingGone:
		return 'D', VerdictHazard
	case f.Says == SaysOnePhase && f.Standing == txn.StandingCommitted:
		return 'Q', VerdictAcknowledge
	case f.Says == SaysOnePhase && (prepared || f.Standing == txn.StandingRolledBack):
		return 'Q', VerdictRollback
	case f.Says == SaysOnePhase:
		return 'Q', VerdictHazard
	case f.Says == SaysDelegate && prepared && !f.Listed:
		return 'L', VerdictLeave
	case f.Says == SaysDelegate:
		return 'R', VerdictLeave
	case f.Says == SaysIntent && prepared && f.Listed:
		return 'M', VerdictLeave
	case f.Says == SaysIntent && prepared:
		return 'L', VerdictLeave
	case f.Says == SaysIntent && f.Never:
		return 'N', VerdictLeave
	case f.Says == SaysIntent:
		return 'O', VerdictLeave
	case f.Says == SaysEnded && prepared:
		return 'K', VerdictCommit
	case f.Says == SaysClosed && prepared:
		return 'X', VerdictLeave
	case (f.Says == SaysNothing || f.Says == SaysAborting) && prepared && f.Older:
		return 'E', VerdictRollback
	case (f.Says == SaysNothing || f.Says == SaysAborting) && prepared:
		return 'G', VerdictRollback
	}
	return 'V', VerdictLeave
}

// Because explains a label to an operator.
func (l Label) Because() string {
	why := [...]string{
		'A': "the log has a commit decision",
		'B': "evidence shows that the branch is already committed",
		'C': "the log has a commit decision, but another program or an operator rolled it back",
		'D': "the log has a commit decision, but the branch is gone and its outcome is unknown",
		'E': "no decision in the log (presumed abort)",
		'F': "its transaction is running",
		'G': "no decision in the log, and its transaction is over (a late PREPARE)",
		'H': "the branch belongs to another log, owner role or database",
		'I': "this log never issued the transaction id: the log may be an older copy " +
			"(LOG_REGRESSION)",
		'J': "older than the outcomes that the log retains",
		'K': "the branch was committed, but is prepared again after a failover",
		'L': "the commit decision in the log does not list this branch",
		'M': "its transaction was being prepared: it commits if every branch is prepared",
		'N': "this branch was never prepared, so its transaction rolls back",
		'O': "its transaction was being prepared, and this branch has ended or is lost",
		'P': "its transaction was being prepared, and the resource could not be asked",
		'Q': "the resource decides the outcome in a one-phase commit",
		'R': "the delegate's marker determines the outcome",
		'S': "the resource could not be asked",
		'T': "the resource was replaced, or its history went backwards or may not be read",
		'W': "the role that finishes branches cannot switch to the branch's owner role",
		'X': "the branch is prepared again after gavel tx forget: use gavel tx resolve with the " +
			"outcome that matches the repaired data",
		'Y': "the branch's log was lost or adopted; other branches of its transaction may have " +
			"been committed",
		'Z': "an operator has chosen the outcome (gavel tx resolve)",
	}
	if int(l) >= len(why) || why[l] == "" {
		return "nothing to do"
	}
	return why[l]
}

// isBlocked reports whether only a missing grant prevents the resource from finishing a branch. An
// older participant does not report Blocked, so a FOREIGN branch that the COMMIT record lists also
// counts as blocked.
func (f Facts) isBlocked() bool {
	if f.Standing != txn.StandingForeign || f.Says == SaysNever || f.Says == SaysForgotten {
		return false
	}
	return f.Blocked || f.Says == SaysCommit && f.Listed
}

// Because explains the label of a listed branch to an operator. For @W, it returns the branch's
// status in the log followed by blocked, the resource's description of the missing grant.
func (f Facts) Because(blocked string) string {
	label, _ := Judge(f)
	if label != 'W' {
		return label.Because()
	}
	if blocked == "" {
		blocked = label.Because()
	}
	if f.Says == SaysLive {
		// A command that reads the log does not know whether the transaction still runs.
		return "the log holds no commit of it; " + blocked
	}
	f.Standing = txn.StandingPrepared
	label, _ = Judge(f)
	return label.Because() + "; " + blocked
}

// Alarming reports whether operators must be notified of a branch with this label.
func (l Label) Alarming() bool {
	switch l {
	case 'C', 'D', 'I', 'K', 'L', 'O', 'T', 'W', 'X', 'Y':
		return true
	}
	return false
}

// String returns the verdict as gavel recover prints it.
func (v Verdict) String() string {
	return [...]string{
		"leave", "commit", "roll back", "acknowledge", "heuristic rollback", "hazard",
	}[v]
}

// String returns the label as the server log and gavel recover print it, such as @A.
func (l Label) String() string { return "@" + string(rune(l)) }

// Says returns the log status of the branches of d.
func (d *Decided) Says() Says {
	if d.Asking {
		return planOf(d.Commit.Plan).logSaysIfOnlyOpened()
	}
	return SaysCommit
}

// Says returns the durable log's status of the name n, found in the database with identity at. Pass
// the first unissued sequence as next, or High if no coordinator is running. The result listed is
// true only if the decision lists the branch in that same database.
func (s *State) Says(n txn.Name, at txn.Identity, next txn.Seq) (says Says, listed bool) {
	if n.Decider != 0 {
		// Reserved. No transaction of this version has such a name.
		return SaysForeign, false
	}
	id := n.ID()
	for i := 0; i < len(s.resources) && len(s.orders) > 0; i++ {
		if o := s.findOrder(id, n.Branch, RM(i+1)); o != nil && s.resources[i].Identity == at {
			return o.Order.toLogSays(), true
		}
	}
	if d := s.closed[id]; d != nil && !d.mustRollBack(n.Branch) {
		return SaysClosed, false
	}
	if d := s.open[id]; d != nil && !d.isAborted() {
		says = d.Says()
		for _, b := range d.Commit.Branches {
			if b.Branch == n.Branch && s.resources[b.RM-1].Identity == at {
				return says, true
			}
		}
		return says, false
	}
	switch {
	case slices.ContainsFunc(s.adopted, func(a AdoptedRecord) bool { return a.Log == n.Log }):
		return SaysAdopted, false
	case n.Log != s.Log:
		return SaysForeign, false
	case n.Seq >= next || s.Lost(n.Seq):
		return SaysNever, false
	case n.Seq < s.Low:
		return SaysForgotten, false
	case s.committed.has(n.Seq):
		return SaysEnded, false
	}
	return SaysNothing, false
}
