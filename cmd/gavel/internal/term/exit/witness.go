package exit

import (
	"errors"

	"github.com/gavel-tx/gavel/internal/adoption"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// NoWitnessFix is what to do about a shared log without a witness.
const NoWitnessFix = "Run `gavel init witness --resource NAME=URL --apply` for a PostgreSQL " +
	"resource on another server than the log, or give --witness DIR. With --accept-no-witness, " +
	"gavel goes on without one, and a log that was set back can roll back parts of committed " +
	"transactions."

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
		ruleFor(Unreachable, "No transaction was changed.", "Start the resource, or correct its "+
			"URL or the table gavel.witness there, then run this again.", witness.ErrNoAnswer),
	}
}
