package recover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// lostReport is what --rebuild has found. Its JSON is part of the contract.
type lostReport struct {
	Transactions []lostRow `json:"transactions"`
	// Working are coordinators that still work on these logs.
	Working []coordinatorRow `json:"coordinators"`
}

type coordinatorRow struct {
	Log      string    `json:"log_id"`
	Epoch    txn.Epoch `json:"epoch"`
	Resource string    `json:"resource"`
	Session  string    `json:"session,omitempty"`
	Idle     string    `json:"idle,omitempty"`
}

type lostRow struct {
	Log         string       `json:"log_id"`
	Transaction string       `json:"transaction_id"`
	Proposal    string       `json:"proposal"`
	Because     string       `json:"because"`
	Branches    []lostBranch `json:"branches"`
}

type lostBranch struct {
	Resource string `json:"resource"`
	Name     string `json:"prepared_name"`
	Age      string `json:"age"`
	Owner    string `json:"owner,omitempty"`
}

// unknownVerdict is the proposal where nothing is proven.
const unknownVerdict = "unknown"

// proposeVerdict returns what is to be done about the branches of a transaction.
func proposeVerdict(l coordinator.Lost) string {
	switch l.Outcome() {
	case txn.OutcomeCommitted:
		return protocol.VerdictCommit.String()
	case txn.OutcomeRolledBack:
		return protocol.VerdictRollback.String()
	}
	return unknownVerdict
}

func explainProposal(l coordinator.Lost) string {
	var all []string
	for _, p := range l.Proofs {
		end := "rolled back"
		if p.Committed {
			end = "committed"
		}
		if p.Branch == 0 {
			all = append(all, "the marker at "+p.Resource+" says "+end)
		} else {
			all = append(all, fmt.Sprintf("branch %d at %s was %s", p.Branch, p.Resource, end))
		}
	}
	if len(all) > 0 {
		if gone := missingBranches(l); gone != "" && l.Outcome() == txn.OutcomeUnknown {
			all = append(all, "nothing is known of branch "+gone)
		}
		return strings.Join(all, ", ")
	}
	why := "nothing proves how it ended"
	if gone := missingBranches(l); gone != "" {
		why += "; not prepared: branch " + gone
	}
	return why
}

// missingBranches are the branches that the transaction must have had, and of which nothing is
// known: they are not prepared, and no resource proves how they ended.
func missingBranches(l coordinator.Lost) string {
	there := map[txn.BranchNo]bool{}
	for _, b := range l.Branches {
		there[b.Name.Branch] = true
	}
	for _, p := range l.Proofs {
		if p.Branch != 0 {
			there[p.Branch] = true
		}
	}
	var gone []string
	for no := txn.BranchNo(1); len(there) > 0 && no <= txn.MaxBranches; no++ {
		if !there[no] {
			gone = append(gone, fmt.Sprint(no))
		}
		delete(there, no)
	}
	return strings.Join(gone, ", ")
}

func newLostReport(found coordinator.Remains) lostReport {
	r := lostReport{Transactions: []lostRow{}, Working: []coordinatorRow{}}
	for _, l := range found.Lost {
		row := lostRow{Log: l.ID.Log().String(), Transaction: l.ID.String(),
			Proposal: proposeVerdict(l), Because: explainProposal(l)}
		for _, b := range l.Branches {
			row.Branches = append(row.Branches, lostBranch{b.Resource, b.Name.String(),
				b.Age.Round(time.Millisecond).String(), b.Owner})
		}
		r.Transactions = append(r.Transactions, row)
	}
	for _, w := range found.Working {
		row := coordinatorRow{Log: w.Log.String(), Epoch: w.Epoch, Resource: w.Resource,
			Session: w.Session}
		if w.Session == "" {
			row.Idle = w.Idle.Round(time.Millisecond).String()
		}
		r.Working = append(r.Working, row)
	}
	return r
}

// printLostReport prints what is proposed. Nothing was changed.
func (o options) printLostReport(io ui.IO, found coordinator.Remains) error {
	if o.format == ui.JSON {
		if err := ui.WriteJSON(io.Out, newLostReport(found)); err != nil {
			return err
		}
	} else if len(found.Lost) == 0 {
		fmt.Fprintf(io.Out, "No log has left anything prepared. If yours is lost, gavel log init "+
			"%s makes a new one.\n", exit.QuotePlace(cmp.Or(o.place, "PLACE")))
	}
	if len(found.Lost) == 0 {
		return nil
	}
	for lost := found.Lost; o.format == ui.Table && len(lost) > 0; {
		// They are in the order of their logs.
		log := lost[0].ID.Log()
		n := slices.IndexFunc(lost, func(l coordinator.Lost) bool { return l.ID.Log() != log })
		if n < 0 {
			n = len(lost)
		}
		printLostLog(io, log, lost[:n])
		active := slices.DeleteFunc(slices.Clone(found.Working), func(w coordinator.Working) bool {
			return w.Log != log
		})
		o.printRebuildAdvice(io, log, active)
		lost = lost[n:]
	}
	return exit.Silent(exit.Failure)
}

// printLostLog prints what is proposed about the transactions of one log.
func printLostLog(io ui.IO, log txn.LogID, lost []coordinator.Lost) {
	var rows [][]string
	unknowns := 0
	youngest := lost[0].Branches[0].Age
	for _, l := range lost {
		var at []string
		for _, b := range l.Branches {
			at = append(at, b.Resource)
			youngest = min(youngest, b.Age)
		}
		if proposeVerdict(l) == unknownVerdict {
			unknowns++
		}
		if len(rows) < maxUndecided {
			rows = append(rows, []string{l.ID.String(), strings.Join(at, ", "), proposeVerdict(l),
				explainProposal(l)})
		}
	}
	out := io.Out
	fmt.Fprintf(out, "Log %s has left %s prepared, the last one %s ago.\n", log,
		pluralize(len(lost), "transaction", "transactions"), youngest.Round(time.Second))
	ui.WriteTable(out, []string{"transaction", "prepared at", "proposal", "because"}, rows)
	if more := len(lost) - len(rows); more > 0 {
		fmt.Fprintf(out, "and %d transactions more, which -o json lists\n", more)
	}
	if unknowns > 0 {
		fmt.Fprintf(out, "%s unknown. These branches stay prepared, and keep their locks, until "+
			"you decide: a client may have received \"committed\".\nAsk the client, or look "+
			"whether the changes of a branch that is not prepared are in its database.\n",
			pluralize(unknowns, "outcome is", "outcomes are"))
	}
}

// printRebuildAdvice prints what to do about a log, by whether a coordinator still works on it.
func (o options) printRebuildAdvice(io ui.IO, log txn.LogID, active []coordinator.Working) {
	if len(active) > 0 {
		out := io.Suggest.Writer(io.Out)
		fmt.Fprintf(out, "Nothing was changed. A coordinator works on log %s: %s.\nIt ends "+
			"these transactions without you, even if its files are gone: gavel tx ls names those "+
			"that are left.\nReplace the log when that coordinator has stopped.\n", log,
			describeCoordinators(active))
		return
	}
	flags := "--apply --replaces " + log.String()
	if o.place == "" {
		flags += " --data PLACE"
	}
	fmt.Fprintf(io.Out, "Nothing was changed. If log %s is lost for good and its coordinator "+
		"is stopped, repeat this command with\n  %s\nThat makes a new log at %s, does what is "+
		"proposed, and says how to end the others.\n", log, flags, cmp.Or(o.place, "PLACE"))
}
