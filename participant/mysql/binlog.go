package mysql

import (
	"context"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// readBinaryLogEngine returns the storage engine that holds the binary log, or "". Servers before
// MariaDB 12.3 lack binlog_storage_engine and always keep the binary log in separate files.
func readBinaryLogEngine(ctx context.Context, s *session) (engine string, err error) {
	err = s.QueryRowContext(ctx, "SELECT COALESCE(@@binlog_storage_engine, '')").Scan(&engine)
	if xabranch.Number(err) == numUnknownVariable {
		return "", nil
	}
	return engine, err
}

// checkBinaryLog checks the durability of the binary log, and warns about the limits of XA.
func checkBinaryLog(
	ctx context.Context, s *session, place xabranch.Place, usesXA bool,
) []participant.Check {
	engine, err := readBinaryLogEngine(ctx, s)
	if err != nil {
		return []participant.Check{check.Fail(check.RetryFix, "look for the binary log: %v", err)}
	}
	checks := []participant.Check{checkBinaryLogSync(place, engine)}
	if usesXA {
		checks = append(checks, checkXALimits(place, engine))
	}
	return checks
}

// checkBinaryLogSync evaluates sync_binlog. That setting has no effect on a binary log inside a
// storage engine, which is synced with the data.
func checkBinaryLogSync(place xabranch.Place, engine string) participant.Check {
	if place.BinaryLog && engine == "" && !place.BinaryLogSynced {
		return check.Fail("SET GLOBAL sync_binlog = 1; -- and in the configuration",
			"the binary log is on and not synced: what commits is not durable then")
	}
	return check.OK("the binary log, if there is one, is synced")
}

const (
	guide       = "docs/guides/mysql.md"
	xaLimitsFix = "-- This replaces XA. If the server then fails during a commit, that " +
		"transaction's rows\n-- at other databases stay locked until it returns, and " +
		"isolation across databases fails\n-- there. A transaction's second MySQL or MariaDB " +
		"database keeps XA.\n-- Read " + guide + " first.\n"
)

// checkXALimits returns one warning with the ways in which XA gives wrong results at this server.
// No setting that the adapter could check removes them.
func checkXALimits(place xabranch.Place, engine string) participant.Check {
	var risks []string
	switch {
	case !place.BinaryLog:
	case engine != "":
		risks = append(risks, "the binary log in "+engine+" does not replicate XA PREPARE, so a "+
			"failover loses prepared branches")
	default:
		risks = append(risks, "the binary log gets a branch's rows before its outcome, so gh-ost, "+
			"Spirit and Debezium apply changes that were rolled back",
			"a replica can stop if it began with a dump under load, or if a table has no "+
				"primary key")
		if place.MariaDB() || place.TooOld() {
			risks = append(risks, "after a crash, a replica may hold other data than this server")
		}
	}
	if place.MariaDB() {
		risks = append(risks, "XA PREPARE frees shared and gap locks before the commit")
	}
	if len(risks) == 0 {
		return check.OK("there is no binary log whose readers could mishandle XA")
	}
	return check.Warn(xaLimitsFix+formatOptIn(), "XA has risks at this server: %s",
		strings.Join(risks, "; "))
}
