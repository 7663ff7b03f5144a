package exec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// codeNotInState is also the SQLSTATE of PREPARE at a server without slots, such as a delegate.
const codeNotInState = "55000"

// explainError puts an error of the API into the words of the command line.
func explainError(err error, request *gavelv1.ExecuteTransactionRequest) error {
	e := *exit.Classify(err)
	ended, isOutcome := errors.AsType[*wire.OutcomeError](err)
	refusal, isRefusal := errors.AsType[*txn.Refusal](err)
	switch {
	case isOutcome && ended.Result.Outcome == txn.OutcomeRolledBack:
		explainRollback(&e, ended.Result, request.GetTimeout().AsDuration())
	case isOutcome && ended.Result.Outcome.IsHeuristic():
		why, _ := wire.Explain(wire.ReasonHeuristic)
		e.What = cmp.Or(ended.Result.Reason, why.What)
		e.Data = fmt.Sprintf("The databases may disagree about transaction %s.", ended.Result.ID)
		e.Do = fmt.Sprintf("Do not repeat the command. gavel tx show %s says what to repair.",
			ended.Result.ID)
	case isOutcome:
		e.What = ended.Error()
	case isRefusal:
		explainRefusal(&e, refusal)
	}
	if e.Code == exit.Unknown {
		if !isOutcome {
			e.What = "the coordinator's answer did not arrive"
		}
		e.Do = fmt.Sprintf("Repeat the command with --key '%s': it runs once, and prints its "+
			"outcome.", request.GetIdempotencyKey())
		if request.GetGroup() {
			e.Do += " Keep --group."
		}
	}
	e.Data = strings.TrimSpace(fmt.Sprintf("%s Exit code %d.", e.Data, e.Code))
	return &e
}

func explainRollback(e *exit.Error, r txn.Result, timeout time.Duration) {
	e.What = cmp.Or(r.Reason, string(r.Cause))
	code := " (SQLSTATE " + r.SQLState + ")"
	if r.SQLState != "" && !strings.Contains(e.What, code) {
		e.What += code
	}
	e.Data = fmt.Sprintf("Transaction %s was rolled back: none of its changes remain.", r.ID)
	switch {
	case r.Cause == txn.CauseExpired:
		e.What = fmt.Sprintf("the transaction was not decided within its --timeout of %v", timeout)
		e.Do = "Run the command again, with a longer --timeout if its statements need one. They " +
			"may have waited for rows that other transactions have locked: gavel tx ls shows " +
			"what is prepared."
	case wire.Retryable(r.Cause, r.SQLState):
		e.Do = "Run the command again: the conflict may be over."
	case r.SQLState == codeNotInState:
		e.Do = "Correct the statement, or the server's settings, and run the command again."
	case mayBeConnectionError(r.SQLState):
		e.Do = "Correct the statement, or the data, and run the command again. If the error " +
			"is about the connection, the coordinator's server log has the fix."
	default:
		e.Do = "Correct the statement, or the data, and run the command again."
	}
}

// mayBeConnectionError reports whether a SQLSTATE is missing, or has the class of a connection, a
// login, an unknown database or a stopped server.
func mayBeConnectionError(sqlState string) bool {
	return slices.Contains([]string{"", "08", "28", "3D", "57"}, sqlState[:min(2, len(sqlState))])
}

var flagByField = map[string]string{"timeout": "--timeout", "label": "--label",
	"idempotency_key": "--key", "group": "--group"}

func explainRefusal(e *exit.Error, r *txn.Refusal) {
	e.What = r.Message
	flag := flagByField[r.Field]
	if flag != "" {
		e.What = flag + ": " + r.Message
	}
	switch {
	case r.Reason == txn.ReasonNotAllowed:
		e.Do = "Start the coordinator with --execute NAME=env:APP_URL, which has the " +
			"application's role; for a sidecar, with --execute NAME."
	case r.Reason == txn.ReasonKeyReused:
		e.Do = "Give another --key, or repeat the command that used this one."
	case r.Reason == txn.ReasonInvalid && flag != "":
		e.Do = "Correct " + flag + "."
	}
}
