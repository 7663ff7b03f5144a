package xabranch

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Inquiry requests the outcome of a branch that is no longer listed as prepared.
type Inquiry struct {
	Name     txn.Name
	Evidence txn.Evidence
}

// Answer is the result of an [Inquiry]. Reason explains the result to an operator.
type Answer struct {
	Standing txn.Standing
	Reason   string
	// Number is the branch's row number, if the branch is known to have been prepared.
	Number uint64
}

// Standing returns the outcomes of branches. The caller must first have run XA RECOVER on the same
// connection without finding them. The first matching case applies:
//
//	(no evidence)  it is unknown which server is meant                        Gone
//	(stranger)     another server or database than at the vote                Held
//	(past)         a lower position than at the vote: a restored backup       Held
//	(committed)    its row is there and committed                             Committed
//	(another)      a row of its name, with another number                     Gone
//	(hidden)       its row is there and not committed                         Unknown
//	(no number)    no row, and the evidence names none                        Gone
//	(forgotten)    no row, and rows as old as its own were removed            Gone
//	(rolled back)  no row, and it had one when it was prepared                RolledBack
//
// Only [Prune] may remove rows of branches that ended: without its row a branch looks rolled back.
func Standing(
	ctx context.Context, conn *sql.Conn, place Place, inquiries []Inquiry,
) ([]Answer, error) {
	names := make([]txn.Name, len(inquiries))
	for i, q := range inquiries {
		names[i] = q.Name
	}
	committed, others, err := readOutcomeRows(ctx, conn, names)
	if err != nil {
		return nil, fmt.Errorf("xabranch: look for rows: %w", err)
	}
	answers := make([]Answer, len(inquiries))
	rowless := false
	for i, q := range inquiries {
		_, hidden := others[q.Name]
		row, ended := committed[q.Name]
		answers[i] = classifyOutcome(place, q.Evidence, hidden, ended, row.Number)
		rowless = rowless || answers[i].Standing == txn.StandingRolledBack
	}
	if !rowless {
		return answers, nil
	}
	// Prune advances the horizon in the transaction that deletes the rows. Reading the horizon
	// after the rows therefore shows whether a missing row may have been pruned.
	low, err := loadHorizons(ctx, conn, place)
	if err != nil {
		return nil, fmt.Errorf("xabranch: look how far rows were removed: %w", err)
	}
	for i, q := range inquiries {
		if answers[i].Standing == txn.StandingRolledBack && q.Name.Seq < low[q.Name.Log] {
			answers[i] = Answer{Standing: txn.StandingGone, Number: q.Evidence.XID,
				Reason: "it is not prepared, and rows as old as its own were removed"}
		}
	}
	return answers, nil
}

// IsCopyOf reports whether this database is the database of id, or a replica or backup of it. Such
// copies share the random number in gavel.identity, and differ only in their server_id. A database
// that was set up separately lacks the rows of earlier branches, even if it has their changes.
func (p Place) IsCopyOf(id txn.Identity) bool {
	// inverse undoes the multiplication in identityOf. A server_id has 32 bits, so an unrelated
	// number passes with a probability of 2^-32.
	const inverse = 0xF1DE_83E1_9937_733D
	return id.Database == p.Identity.Database && (id.System^p.system)*inverse <= math.MaxUint32
}

// readOutcomeRows returns the committed rows. For the other names, it also reads uncommitted rows.
// Usually all branches have committed, and one query is enough.
func readOutcomeRows(
	ctx context.Context, conn *sql.Conn, names []txn.Name,
) (committed, others map[txn.Name]Row, err error) {
	if committed, err = Rows(ctx, conn, names, false); err != nil {
		return nil, nil, err
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name txn.Name) bool {
		_, isCommitted := committed[name]
		return isCommitted
	})
	if others, err = Rows(ctx, conn, names, true); err != nil {
		return nil, nil, err
	}
	// A branch may have committed since the first query.
	late, err := Rows(ctx, conn, names, false)
	maps.Copy(committed, late)
	return committed, others, err
}

func classifyOutcome(place Place, ev txn.Evidence, hidden, committed bool, number uint64) Answer {
	if ev.IsZero() {
		return Answer{Standing: txn.StandingGone,
			Reason: "it is not prepared, and there is no evidence of how it ended"}
	}
	if reason := place.NotThatOf(ev); reason != "" {
		return Answer{Standing: txn.StandingHeld, Reason: reason}
	}
	switch {
	case committed && (ev.XID == 0 || ev.XID == number):
		return Answer{Standing: txn.StandingCommitted, Number: number}
	case committed:
		return Answer{Standing: txn.StandingGone, Number: ev.XID, Reason: fmt.Sprintf(
			"the branch of this name has number %d, and that of the vote had %d", number, ev.XID)}
	case hidden:
		return Answer{Number: ev.XID, Reason: "it is being run, or the server has lost sight of " +
			"it until it is restarted"}
	case ev.XID == 0:
		return Answer{Standing: txn.StandingGone, Reason: "it is not prepared, and has no row"}
	}
	return Answer{Standing: txn.StandingRolledBack, Number: ev.XID}
}
