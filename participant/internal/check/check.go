// Package check builds the participant.Check values of a resource's description.
package check

import (
	"fmt"

	"github.com/gavel-tx/gavel/participant"
)

// OK returns a check that passed.
func OK(format string, args ...any) participant.Check {
	return participant.Check{Level: participant.LevelOK, What: fmt.Sprintf(format, args...)}
}

// Skip returns a check that could not be run. The message gives the reason.
func Skip(format string, args ...any) participant.Check {
	return participant.Check{Skipped: true, What: fmt.Sprintf(format, args...)}
}

// Warn returns a check for a problem that does not stop transactions. fix is the remedy.
func Warn(fix, format string, args ...any) participant.Check {
	return participant.Check{Level: participant.LevelWarn, Fix: fix,
		What: fmt.Sprintf(format, args...)}
}

// Fail returns a check for a problem that makes transactions fail. fix is the remedy.
func Fail(fix, format string, args ...any) participant.Check {
	return participant.Check{Level: participant.LevelFail, Fix: fix,
		What: fmt.Sprintf(format, args...)}
}
