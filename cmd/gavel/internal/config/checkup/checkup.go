// Package checkup looks for faults in everything that a coordinator needs: its log and the disk
// or server below it, certificates, and every resource. Each fault comes with what corrects it.
//
// It is the one list of checks behind `gavel doctor` and `gavel coordinator --check`. What a
// database or another resource has to say comes from participant.Describer, so the readiness page
// of a participant shows the same.
package checkup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Finding is one line. Its JSON is part of the contract of both commands.
type Finding struct {
	Subject string `json:"subject"`
	Level   string `json:"level"`
	What    string `json:"what"`
	Fix     string `json:"fix,omitempty"`
	// Unreachable is set if the subject did not answer, so nothing else is known of it.
	Unreachable bool `json:"-"`

	// database is that of a resource, and logDatabase that of a log in PostgreSQL. Each is set in
	// one finding about it.
	database, logDatabase txn.Identity
	// mysqlServer identifies the server in the checks of a MySQL or MariaDB resource.
	mysqlServer uint64
	// isMySQLDelegate is set with database, if a MySQL or MariaDB resource has markers.
	isMySQLDelegate bool
	// delegate is set with database, if the operator has chosen the resource, of any kind.
	delegate dbsetup.Delegate
	// logPlace is set with logDatabase.
	logPlace string
	// connections is set in the finding about a server's connections.
	connections participant.Connections
	// isLogUnread is set if the log's server does not answer reads. Another try would only wait.
	isLogUnread bool
}

// LevelSkip is the level of a check that could not be made. It never changes the exit code.
const LevelSkip = "skip"

// FromCheck makes a finding of a check.
func FromCheck(subject string, c participant.Check) Finding {
	if c.Skipped && c.Level == participant.LevelOK {
		return Skip(subject, c.Fix, "%s", c.What)
	}
	return Finding{Subject: subject, Level: c.Level.String(), What: c.What, Fix: c.Fix}
}

// OK is a finding without a fault.
func OK(subject, format string, args ...any) Finding {
	return Finding{Subject: subject, Level: participant.LevelOK.String(),
		What: fmt.Sprintf(format, args...)}
}

// Skip is a check that could not be made. Its text says why, and fix lets it be made.
func Skip(subject, fix, format string, args ...any) Finding {
	return Finding{Subject: subject, Level: LevelSkip, Fix: fix, What: fmt.Sprintf(format, args...)}
}

// Warn is a fault with which transactions go on.
func Warn(subject, fix, format string, args ...any) Finding {
	return Finding{Subject: subject, Level: participant.LevelWarn.String(), Fix: fix,
		What: fmt.Sprintf(format, args...)}
}

// Fail is a fault with which transactions fail.
func Fail(subject, fix, format string, args ...any) Finding {
	return Finding{Subject: subject, Level: participant.LevelFail.String(), Fix: fix,
		What: fmt.Sprintf(format, args...)}
}

// FromError is a FAIL with the text and the advice of an error.
func FromError(subject string, err error) Finding {
	e := exit.Classify(err)
	return Fail(subject, strings.TrimSpace(e.Do), "%s", e.What)
}

// ExitCode is the exit code for findings: 1 if any is a FAIL, and 3 if all of these are about
// subjects that do not answer.
func ExitCode(found []Finding) exit.Code {
	code := exit.OK
	for _, f := range found {
		switch {
		case f.Level != participant.LevelFail.String():
		case !f.Unreachable:
			return exit.Failure
		default:
			code = exit.Unreachable
		}
	}
	return code
}

// Print prints findings; a fix stands below what it fixes, to be copied.
func Print(io ui.IO, format ui.Format, findings []Finding) error {
	findings = slices.Clone(findings)
	for i, f := range findings {
		findings[i].What, findings[i].Fix = io.Suggest.InText(f.What), io.Suggest.InText(f.Fix)
	}
	if format == ui.JSON {
		return ui.WriteJSON(io.Out, findings)
	}
	width := 0
	for _, f := range findings {
		width = max(width, len(f.Subject))
	}
	last := ""
	for _, f := range findings {
		subject := f.Subject
		if subject == last {
			subject = ""
		}
		last = f.Subject
		fmt.Fprintf(io.Out, "%-*s  %-4s  %s\n", width, subject, f.Level, ui.SanitizeLine(f.What))
		if f.Fix != "" {
			margin := strings.Repeat(" ", width+8)
			fmt.Fprintln(io.Out, margin+"fix: "+strings.ReplaceAll(f.Fix, "\n", "\n"+margin))
		}
	}
	return nil
}
