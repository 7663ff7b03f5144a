package console

import (
	"fmt"
	"html/template"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// Pages show words. Names such as ROLLED_BACK are for JSON, metrics and the flags of commands.

// formatWords writes the name of a state, plan or action in lower case, with spaces.
func formatWords(name any) string { return strings.ToLower(formatChip(name)) }

// formatChip writes the name of a state with spaces. The state IN_DOUBT gets another name, because
// the console uses "in doubt" only for prepared branches.
func formatChip(name any) string {
	text := fmt.Sprint(name)
	if text == txn.StateInDoubt.String() {
		return "RECOVERING"
	}
	return strings.ReplaceAll(text, "_", " ")
}

// describeCause says in a few words why a transaction was rolled back.
func describeCause(c txn.Cause) string {
	words, ok := map[txn.Cause]string{
		txn.CauseNone:         "cause not known",
		txn.CauseVotedNo:      "refused by a resource",
		txn.CauseVoteUnknown:  "no vote from a resource",
		txn.CauseExpired:      "timed out",
		txn.CauseClient:       "rolled back by the client",
		causeReported:         "database error at a client",
		txn.CauseIdentity:     "database was replaced",
		txn.CauseClientLost:   "contact with the client was lost",
		txn.CausePresumed:     "coordinator restarted",
		txn.CauseShutdown:     "coordinator shut down",
		txn.CauseLogFull:      "log was full",
		txn.CausePrepareLimit: "prepare timed out",
		txn.CauseOverloaded:   "resource was overloaded",
		txn.CauseNoSlot:       "no free prepared slot",
	}[c]
	if !ok {
		return formatWords(c)
	}
	return words
}

// describeOutcome says how a transaction has ended.
func describeOutcome(o txn.Outcome) string {
	words, ok := map[txn.Outcome]string{
		txn.OutcomeUnknown:           "not known yet",
		txn.OutcomeHeuristicCommit:   "committed against the decision",
		txn.OutcomeHeuristicRollback: "rolled back against the decision",
		txn.OutcomeHeuristicMixed:    "partly committed",
		txn.OutcomeHeuristicHazard:   "may be partly committed",
		txn.OutcomeForgotten:         "no longer known",
	}[o]
	if !ok {
		return formatWords(o)
	}
	return words
}

var (
	// stateName finds the names of states and outcomes that have several words.
	stateName = regexp.MustCompile(`\b(ROLL(ED|ING)_BACK|IN_DOUBT|OUTCOME_FORGOTTEN|` +
		`HEURISTIC_(COMMIT|ROLLBACK|MIXED|HAZARD))\b`)
	// codeSpan finds a command in a message that was written for a terminal.
	codeSpan = regexp.MustCompile("`([^`\n]+)`")
)

// formatProse shows a message of gavel: states are words, and text in backticks is code. It is not
// for the text of users, such as labels and statements, which is shown as it was written.
func formatProse(text string) template.HTML {
	text = stateName.ReplaceAllStringFunc(text, func(s string) string { return formatWords(s) })
	escaped := template.HTMLEscapeString(text)
	// The only markup is the one that is added here.
	return template.HTML(codeSpan.ReplaceAllString(escaped, "<code>$1</code>"))
}

// formatChange writes the state before or after an act of an operator: a name, or a message.
func formatChange(text string) string {
	if strings.Trim(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") == "" {
		return formatWords(text)
	}
	return text
}
