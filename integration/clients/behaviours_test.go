//go:build integration || soak

package clients

import "slices"

// behaviour is one row of the contract.
type behaviour struct {
	name  string
	check func(*trial)
	// needs is what a library must have for the row to mean anything.
	needs trait
	// unless is what keeps a library from the row.
	unless trait
	// only names the row's libraries, if the others add nothing.
	only string
}

const (
	// oneOfEach has a bare driver of each language.
	oneOfEach = "psycopg pg-client jdbc"
	// transports has a library for each way to call the coordinator.
	transports = oneOfEach + " asyncpg"
)

func behaviours() []behaviour {
	return slices.Concat(basicBehaviours(), plainBehaviours(), connectionBehaviours(),
		applicationBehaviours(),
		// It comes last, so no driver has to start twice.
		[]behaviour{{name: "killed-after-prepare", check: killedAfterPrepare}})
}

func basicBehaviours() []behaviour {
	return []behaviour{
		{name: "commits", check: commits},
		{name: "block-fails", check: blockFails},
		{name: "statement-fails", check: statementFails},
		{name: "error-ignored", check: errorIgnored},
		{name: "prepare-fails", check: prepareFails},
		{name: "join-refuses", check: joinRefuses},
		{name: "wrong-database", check: wrongDatabase},
		{name: "no-finisher", check: noFinisher},
		{name: "read-only-resource", check: readOnlyResource},
		{name: "reader-ends-last", check: readerEndsLast},
		{name: "isolation", check: isolation},
		{name: "isolation-by-sql", check: isolationStatement},
		{name: "lock-table", check: lockTable},
		{name: "serializable-lock", check: serializableLock},
		{name: "first-query", check: firstQuery, needs: seesAll},
		{name: "opening-in-text", check: openingInText, needs: texts},
		{name: "open-before-join", check: openBeforeJoin, needs: joinsLate},
		{name: "statement-lists", check: statementList, needs: statementLists},

		{name: "late-statement", check: lateStatement},
		{name: "late-statement-in-next", check: lateStatementInNext},
		{name: "stray-commit", check: strayCommit},
		{name: "stray-rollback", check: strayRollback},
		{name: "unproven-rollback", check: unprovenRollback},
		{name: "nested-block", check: nestedBlock},
		{name: "hook-before", check: hookBefore, needs: hooksBefore},
		{name: "hook-after", check: hookAfter, needs: hooksAfter},

		{name: "timeout", check: timeout},
		{name: "paused-process", check: pausedProcess},
		{name: "deadlock", check: deadlock},
		{name: "deadlock-of-tables", check: deadlockOfTables},
		{name: "lost-session", check: lostSession},
		{name: "pgbouncer", check: pgbouncer},

		{name: "ended-by-hand", check: endedByHand},
		{name: "evidence-of-rollback", check: evidenceOfRollback},
		{name: "scarce-slots", check: scarceSlots},
		{name: "lost-answer", check: lostAnswer},
		{name: "in-doubt", check: staysInDoubt},
		{name: "failover", check: failover},
		{name: "aftermath", check: aftermath},
		{name: "aftermath-slow", check: slowAftermath},

		{name: "barrier-waits", check: barrierWaits, unless: hiddenCalls},
		{name: "barrier-fails", check: barrierFails, unless: hiddenCalls},
		{name: "barrier-timeout", check: barrierTimeout, unless: hiddenCalls},
		{name: "barrier-by-default", check: barrierByDefault, unless: hiddenCalls},
		{name: "barrier-refuses", check: barrierRefuses, unless: hiddenCalls},
		{name: "barrier-bypassed", check: barrierBypassed, needs: hiddenCalls},

		{name: "retries", check: retries},
		{name: "lock-token", check: lockToken},
		{name: "lock-lease", check: lockLease},
		{name: "publish", check: publish},
	}
}

func plainBehaviours() []behaviour {
	return []behaviour{
		{name: "plain-commit", check: plainCommit},
		{name: "plain-errors", check: plainErrors},
		{name: "plain-timeout", check: plainTimeout},
		{name: "plain-in-doubt", check: plainInDoubt},
		{name: "plain-lock", check: plainLock},
		{name: "lock-after-notify", check: lockAfterNotify,
			only: transports + " psycopg2 bare-jdbc"},
		{name: "late-join", check: lateJoin},
	}
}

func connectionBehaviours() []behaviour {
	return []behaviour{
		{name: "silent-owner", check: silentOwner, only: transports},
		{name: "gateway-reply", check: gatewayReply, only: transports},
		{name: "has-work", check: announcesWork, only: "jdbc"},
		{name: "database-outage", check: databaseOutage, only: transports},
		{name: "silent-database", check: silentDatabase, only: transports},
		{name: "pool-in-outage", check: poolInOutage,
			only: interruptiblePools + " sqlalchemy-session"},
		{name: "join-after-rollback", check: joinAfterRollback, only: transports},
		{name: "renewed-certificate", check: renewedCertificate, only: transports},
		{name: "token", check: bearerToken, only: transports},
		{name: "underscore-host", check: underscoreHost, only: "jdbc"},
		{name: "execute", check: executes, only: oneOfEach},
		{name: "next-begin", check: nextBegin, only: transports},
		{name: "failure-reports", check: failureReports, needs: reportsFailures},

		{name: "round-trips", check: roundTrips, only: transports + " psycopg2"},
		{name: "session-reset", check: sessionReset, only: oneOfEach},
		{name: "changed-identity", check: changedIdentity, only: transports},
		{name: "unknown-database", check: unknownDatabase},
		{name: "moved-database", check: movedDatabase, only: transports},
	}
}

func applicationBehaviours() []behaviour {
	return []behaviour{
		{name: "context", check: inContext, needs: ambient},
		{name: "inner-transaction", check: innerTransaction, needs: ambient},
		{name: "unjoined-work", check: unjoinedWork, needs: ambient},
		{name: "native-errors", check: nativeError, needs: nativeErrors},
		{name: "true-outcome", check: trueOutcome, needs: outcomeSignals},
		{name: "tenant-listener", check: tenantListener, needs: beginListeners},
		{name: "outer-block", check: outerBlock, needs: outerBlocks},
		{name: "test-mode", check: inTestMode, needs: testMode},
		{name: "atomic-requests", check: atomicRequest, needs: atomicRequests},
		{name: "soft-time-limit", check: softTimeLimit, needs: interrupts},
		{name: "cannot-prepare", check: cannotPrepare, needs: cures},
		{name: "old-library", check: oldLibrary, needs: versionChecks},

		{name: "caller", check: asCaller(callsCommit, callsFail), needs: callsServices},
		{name: "caller-faults", needs: callsServices,
			check: asCaller(faultyRelay, invalidVotes, pendingCall, killedCallee)},
		{name: "callee", check: asCallee(callsCommit, callsFail, calleeOutage), needs: servesCalls},
		{name: "callee-faults", check: asCallee(faultyRelay, invalidRequests), needs: servesCalls},
		{name: "callee-killed", check: asCallee(killedCallee), needs: servesCalls},
	}
}

func findBehaviour(name string) (behaviour, bool) {
	all := slices.Concat(behaviours(), mysqlBehaviours(), markerBehaviours(),
		delegateBehaviours(), []behaviour{cancelledWaitRow})
	if i := slices.IndexFunc(all, func(b behaviour) bool { return b.name == name }); i >= 0 {
		return all[i], true
	}
	return behaviour{}, false
}
