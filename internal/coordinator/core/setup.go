package core

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
)

// The set-up of a registered resource is checked periodically. A quick check detects a changed
// login or setting. A full check also reads the catalog, and prepares a test transaction.
const (
	quickCheckEvery = protocol.Instant(30 * time.Second)
	fullCheckEvery  = protocol.Instant(time.Hour)
)

// handlePeriodicCheck repeats the registration if a check has failed. New branches are refused only
// if the registration fails too, so a single spurious failure has no effect. Other errors are left
// to the listing, which reports an unreachable resource.
func (mon *monitor) handlePeriodicCheck(call *Call, a Answer) {
	mon.checkingSetup = false
	if a.Err == nil && !call.IsQuick {
		mon.logFindings(a.Description)
	}
	if isLoginRejected(a.Err) || a.Err == nil && findFailedCheck(a.Description) != nil {
		mon.pollNow, mon.needsDescribe = true, true
	}
	mon.startSweep()
}

// findFailedCheck returns the first failed check as a *setupError, or nil.
func findFailedCheck(d participant.Description) error {
	for _, check := range d.Checks {
		if check.Level == participant.LevelFail {
			return &setupError{checkError(check)}
		}
	}
	return nil
}

// checkError is a failed set-up check.
type checkError participant.Check

func (e checkError) Error() string { return fmt.Sprintf("%s (fix: %s)", e.What, e.Fix) }

// findFix returns the fix of the failed check that err wraps, or "".
func findFix(err error) string {
	if check, ok := errors.AsType[checkError](err); ok {
		return check.Fix
	}
	return ""
}

func (mon *monitor) handleDescribeError(err error) {
	err = fmt.Errorf("describe: %w", err)
	if errors.Is(err, ErrNoDescriber) || isLoginRejected(err) {
		err = &setupError{err}
		mon.fault = err
	}
	if mon.fault != nil && mon.status.Registered {
		// Connections that are already open can still finish branches.
		mon.handleFailedCheck(err)
		return
	}
	mon.endPoll(err)
}

// handleFailedCheck skips the registration after a failed check. If the log already knows the
// resource, its branches are swept anyway, because they may be the cause: orphans that hold every
// slot make each PREPARE fail, and would hold the slots indefinitely.
func (mon *monitor) handleFailedCheck(err error) {
	if !mon.c.machine.Registered(mon.resource.Name) {
		mon.endPoll(err)
		return
	}
	mon.setupErr = err
	mon.startSweep()
}

// logFindings logs the set-up problems that are new since the last check.
func (mon *monitor) logFindings(d participant.Description) {
	var found []string
	for _, check := range d.Findings() {
		if check.Level == participant.LevelOK {
			continue
		}
		found = append(found, check.What)
		if !slices.Contains(mon.findings, check.What) {
			mon.c.logLine(slog.LevelWarn, check.What, "resource", mon.resource.Name,
				"severity", check.Level.String(), "fix", check.Fix)
		}
	}
	mon.checkedAt, mon.findings = mon.c.now, found
}
