package exit

import (
	"errors"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// NoWitnessFix is what to do about a shared log without a witness.
const NoWitnessFix = "Give --witness DIR, or set up a PostgreSQL resource on another server " +
	"than the log as a witness: `gavel doctor` prints the command. With --accept-no-witness, " +
	"gavel goes on without one, and a log that was set back can roll back parts of committed " +
	"transactions."

// NoAnswerFix is what to do about a resource that cannot be asked.
const NoAnswerFix = "Start the resource, then run this again. If the resource is running, " +
	"`gavel doctor` prints the fix."

// matchReplaced must precede the rules for outdated logs, which recommend an adoption.
func matchReplaced(err error) *Error {
	if stopped, ok := errors.AsType[*pglog.StoppedError](err); ok {
		err = stopped.Objection
	}
	if !errors.Is(err, adoption.ErrReplaced) {
		return nil
	}
	return &Error{Code: Refused, What: adoption.ErrReplaced.Error(),
		Data: "The witnesses reject this copy permanently. The new log is not affected.",
		Do:   "To continue, " + adoption.ReplacedFix + "."}
}

func witnessRules() []rule {
	return []rule{
		matchReplaced,
		ruleFor(Refused, "No transaction was changed.", NoWitnessFix, witness.ErrNoWitness),
		ruleFor(Unreachable, "No transaction was changed.", NoAnswerFix, witness.ErrNoAnswer),
	}
}
