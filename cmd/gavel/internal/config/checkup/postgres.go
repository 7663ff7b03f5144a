package checkup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// checkPostgresLog looks at the log, and at the server that has it.
func checkPostgresLog(ctx context.Context, io ui.IO, text string) []Finding {
	s, err := place.Connect(ctx, io.Getenv, text)
	if err != nil {
		return []Finding{logErrorFinding("log", text, err)}
	}
	defer s.Close()
	status, err := s.Status(ctx)
	if err != nil {
		f := logErrorFinding("log", text, err)
		f.Unreachable = exit.Classify(err).Code == exit.Unreachable
		return []Finding{f}
	}
	var size int64
	for _, t := range status.Tables {
		size += t.Bytes
	}
	server := OK("log", "PostgreSQL %s, %s in tables", status.Version, ui.FormatSize(size))
	server.logPlace = text
	server.logDatabase = txn.Identity{System: status.System, Database: status.Database}
	found := append([]Finding{server}, checkFailovers(status, exit.QuotePlace(text))...)
	// Without its standby, the server would let each reading of the log wait.
	if lacksStandby(status) {
		unread := Skip("log", "", "the log was not read: that would wait for the standby server")
		unread.isLogUnread = true
		found = append(found, unread)
	} else {
		found = append(found, checkSharedLog(ctx, s, text))
	}
	return append(append(found, checkBloat(status)...), checkOtherRoles(status)...)
}

// lacksStandby reports whether commits certainly wait for a standby that is not there.
func lacksStandby(s pglog.Status) bool { return s.WaitsForStandby && s.SynchronousStandbys == 0 }

// CheckLogStandbys compares a log's declaration with the standbys of its server, and returns only
// faults. declare and withdraw are the steps that change the declaration.
func CheckLogStandbys(s pglog.Status, declare, withdraw string) (faults []Finding) {
	const replicate = "make replication synchronous (synchronous_standby_names)"
	if lacksStandby(s) {
		faults = append(faults, Fail("log",
			"SHOW synchronous_standby_names; -- start the standby server that it names",
			"the server has no synchronous standby connected, so every decision waits"))
	}
	switch {
	case s.Standbys == 0:
	case !s.IsLossless:
		fix := "ensure that only synchronous standbys are promoted, then declare it:\n" + declare
		if !s.WaitsForStandby {
			fix = replicate + ",\n" + fix
		}
		faults = append(faults, Warn("log", fix, "the server has a standby, and failovers are not "+
			"declared lossless: even a planned switchover stops all coordinators, until you "+
			"accept or adopt the log"))
	case !s.WaitsForStandby:
		faults = append(faults, Warn("log", replicate+", or withdraw the declaration:\n"+withdraw,
			"failovers are declared lossless, but every standby server is asynchronous: "+
				"a failover to one can roll back a part of a committed transaction"))
	}
	return faults
}

// checkFailovers describes what a failover of the server does to the log.
func checkFailovers(s pglog.Status, at string) []Finding {
	declare := "gavel log accept " + at + " --config FILE --lossless"
	faults := CheckLogStandbys(s, declare, declare+"=false")
	switch {
	case s.IsLossless && s.Timeline == 0:
		return append(faults, Warn("log", "after a restore of its database, run gavel log adopt "+
			at+" before a coordinator starts", "failovers are declared lossless, and the server "+
			"hides its timeline: only witnesses notice a failover or a restore"))
	case len(faults) > 0:
		return faults
	case !s.IsLossless:
		return []Finding{OK("log", "failovers are not declared lossless: the log stops after "+
			"each, until gavel log accept or adopt")}
	case s.WaitsForStandby:
		return []Finding{OK("log",
			"failovers are declared lossless, and commits wait for a standby server")}
	}
	return []Finding{OK("log", "failovers are declared lossless; the server shows no standby, as "+
		"with replicated storage")}
}

const (
	// oldPreparedAge is the age from which a prepared transaction explains dead rows.
	oldPreparedAge = time.Minute
	// heldDeadBytes of dead rows are reported if such a transaction holds them, and maxDeadBytes in
	// any case. A snapshot deletes up to 64 MiB at once, which the next vacuum removes.
	heldDeadBytes = 1 << 20
	maxDeadBytes  = 256 << 20
)

// checkBloat reports dead rows that stay, and why.
func checkBloat(s pglog.Status) []Finding {
	var dead float64
	for _, t := range s.Tables {
		dead += float64(t.Bytes) * float64(t.DeadRows) / float64(max(1, t.LiveRows+t.DeadRows))
	}
	what := fmt.Sprintf("the log's tables hold about %s of dead rows", ui.FormatSize(int64(dead)))
	switch p := s.OldestPrepared; {
	case p != nil && p.Age >= oldPreparedAge && dead >= heldDeadBytes:
		return []Finding{Warn(
			"log", "SELECT * FROM pg_prepared_xacts ORDER BY prepared; -- have the owner end "+
				"that transaction, or keep the log at a server without "+
				"resources", "%s: they can stay while %s is prepared in database %s, which it has "+
				"been for %s", what, p.Name, p.Database, p.Age.Round(time.Second))}
	case dead >= maxDeadBytes:
		return []Finding{Warn("log", "VACUUM VERBOSE; -- in the log's database, as its role: "+
			"counts the rows that must stay", "%s: autovacuum is off or too slow, or a long "+
			"transaction, a replication slot or a standby server's feedback holds it back", what)}
	}
	return nil
}

func checkOtherRoles(s pglog.Status) []Finding {
	if len(s.OtherRoles) == 0 {
		return nil
	}
	return []Finding{Warn("log", "-- revoke their rights to gavel.log_*, and their membership in "+
		"the log's role, or keep the log in a database to which they cannot connect:\n"+
		`\dp gavel.log_*`,
		"other roles can read or write the log's tables, and so act as a coordinator: %s",
		strings.Join(s.OtherRoles, ", "))}
}

// CheckLogNeighbors warns of resources at the server of a log in PostgreSQL. found has the results
// of [CheckLog] and [CheckResources].
func CheckLogNeighbors(found []Finding) (warnings []Finding) {
	var fix string
	var log txn.Identity
	for _, f := range found {
		if !f.logDatabase.IsZero() {
			log = f.logDatabase
			fix = formatMoveCommand(f.logPlace) + "  # keep the log at a server without resources"
		}
	}
	for _, f := range found {
		switch {
		case log.IsZero() || f.database.System != log.System:
		case f.database == log:
			warnings = append(warnings, Warn("log", fix, "the log shares its database with "+
				"resource %s: a restore sets both back, and an old prepared branch there can "+
				"bloat the log's tables", f.Subject))
		default:
			warnings = append(warnings, Warn("log", fix, "the log shares its server with resource "+
				"%s: a failover sets both back, so the resource is no witness, and an old "+
				"prepared branch there can bloat the log's tables; servers that were copied "+
				"from one data directory count as one server", f.Subject))
		}
	}
	return warnings
}
