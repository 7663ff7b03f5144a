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

// RetryFix is the fix for a check whose own query failed.
const RetryFix = "gavel doctor  # repeats the check"

// AfterOthersFix is the fix for a test transaction that fails because of other findings.
const AfterOthersFix = "gavel doctor  # after the fixes above"

// IdentityFix is the fix for a URL that leads to a database other than the registered database.
func IdentityFix(resource string) string {
	return "point the URL at the original database, or accept the new database: start the " +
		"coordinator once with --accept-identity " + resource
}
