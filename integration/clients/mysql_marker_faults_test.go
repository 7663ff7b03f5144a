//go:build integration || soak

package clients

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// commitPoint is a moment in the commit of a delegate.
type commitPoint struct {
	name string
	// texts identify a statement, as in a trap. Without them, the point is a CommitTransaction.
	texts []string
	// isAfter is true if the request has been executed, and its reply is held.
	isAfter bool
	// isCommitted is true if the server has executed COMMIT.
	isCommitted bool
}

const insertMarker = "INTO gavel.marker"

var (
	beforeMarker = commitPoint{"before-marker", []string{insertMarker}, false, false}
	afterMarker  = commitPoint{"after-marker", []string{insertMarker}, true, false}

	beforeCommitStatement = commitPoint{"before-commit", []string{insertMarker, "COMMIT"}, false,
		false}
	beforeUnlock = commitPoint{"before-unlock", []string{insertMarker, "RELEASE_LOCK"}, false, true}

	commitPoints = []commitPoint{
		{"before-grant", nil, false, false},
		{"after-grant", nil, true, false},
		beforeMarker,
		afterMarker,
		beforeCommitStatement,
		{"after-commit", []string{insertMarker, "COMMIT"}, true, true},
		beforeUnlock,
		{"after-unlock", []string{insertMarker, "RELEASE_LOCK"}, true, true},
		{"before-report", nil, false, true},
		{"after-report", nil, true, true},
	}
)

func (p commitPoint) isCall() bool { return p.texts == nil }

// markerFaultBehaviours has one row for each fault and point, so the libraries meet at the fault.
// A restart of the server breaks idle connections, so only the kills of drivers come after it.
func markerFaultBehaviours() []behaviour {
	rows := []behaviour{
		markerRow("sync-binlog", "", changeSetting("sync_binlog", "0", "1")),
		markerRow("flush-setting", "", changeSetting("innodb_flush_log_at_trx_commit", "2", "1")),
		markerRow("read-only", "", changeSetting("read_only", "1", "0")),
		markerRow("backup-lock", markerDrivers, markersBackupLock),
		markerRow("paused", markerDrivers, markersPaused),
	}
	for _, f := range []struct {
		name, only string
		check      func(*trial, string, commitPoint)
		appliesTo  func(commitPoint) bool
	}{
		{"call", "", loseCall, commitPoint.isCall},
		// At the report, the connection is idle.
		{"connection", "", loseConnection,
			func(p commitPoint) bool { return !p.isCall() || !p.isCommitted }},
		{"coordinator", "", loseCoordinator, nil},
		{"server", "", loseServer, nil},
		{"client", markerDrivers, loseClient, nil},
	} {
		for _, p := range commitPoints {
			row := markerRow("lost-"+f.name+"-"+p.name, f.only,
				func(c *trial, bank string) { f.check(c, bank, p) })
			if p.isCall() {
				row = row.withFront()
			}
			if f.appliesTo == nil || f.appliesTo(p) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// injectAt makes the next commit run a fault, which reports whether the held message is lost. The
// result waits for the end of the fault.
func (c *trial) injectAt(bank string, p commitPoint, fault func() bool) (await func()) {
	relay := c.useMySQLRelay(bank)
	c.expectDelegation(bank)
	c.party.meet(func() {}) // The start of another library must not use up a timeout.
	var hasBegun atomic.Bool
	done := make(chan struct{})
	once := func() bool {
		if hasBegun.Swap(true) {
			return false
		}
		defer close(done)
		return fault()
	}
	if p.isCall() {
		c.intercept("CommitTransaction", func(x *exchange) {
			if isGrant := x.request["delegate"] != nil; isGrant != p.isCommitted {
				if p.isAfter {
					x.forward()
				}
				x.lose = once()
			}
		})
	} else {
		relay.trap.Store(&trap{p.texts, p.isAfter, once})
	}
	return func() {
		if relay.trap.Store(nil); hasBegun.Swap(true) {
			<-done
		} else {
			c.errorf("the commit has not reached the point %s", p.name)
		}
	}
}

// attemptWithFault returns the outcome of a transfer, when the fault has ended.
func (c *trial) attemptWithFault(bank string, p commitPoint, fault func() bool) outcome {
	await := c.injectAt(bank, p, fault)
	o := c.attemptOnly(c.transferThen())
	await()
	c.stopIntercepting()
	return o
}

// expectOutcomeAt checks a transfer whose delegate has lost its session at a point.
func (c *trial) expectOutcomeAt(p commitPoint, o outcome) {
	if c.awaitFree(banks[:]...); p.isCommitted {
		c.expectCommit(o)
	} else {
		c.expectRollback(o)
	}
}

// expectNextCommit checks the work after a failure.
func (c *trial) expectNextCommit(bank string) {
	c.run()
	c.openAccount()
	c.expectDelegation(bank)
}

// loseCall: the client may ask for its grant again, or give up. It must repeat its report.
func loseCall(c *trial, bank string, p commitPoint) {
	c.expectEitherOutcome(p, c.attemptWithFault(bank, p, func() bool { return true }))
	c.expectNextCommit(bank)
}

// expectEitherOutcome checks a transfer whose delegate could still commit after the fault.
func (c *trial) expectEitherOutcome(p commitPoint, o outcome) {
	if c.awaitFree(banks[:]...); p.isCommitted {
		c.expectCommit(o)
	} else {
		c.expectAtomic(o)
	}
}

func loseConnection(c *trial, bank string, p commitPoint) {
	c.expectOutcomeAt(p, c.attemptWithFault(bank, p, func() bool {
		if !p.isCall() {
			return true
		}
		if name, _ := c.findBranch(bank, c.account); !c.killSession(bank, name.String()) {
			c.errorf("the delegate's session does not hold the lock of its name")
		}
		return false
	}))
	c.expectNextCommit(bank)
}

func loseCoordinator(c *trial, bank string, p commitPoint) {
	c.expectEitherOutcome(p, c.attemptWithFault(bank, p, func() bool {
		c.party.meetOnce(func() { c.must(c.failOver()) })
		return p.isCall()
	}))
	c.expectNextCommit(bank)
}

func loseServer(c *trial, bank string, p commitPoint) {
	o := c.attemptWithFault(bank, p, func() bool {
		c.party.meetOnce(func() {
			server := c.mysql[bank].MariaDB
			server.Kill()
			c.must(server.Restart(c.t.Context()))
		})
		return !p.isCall()
	})
	_, err := c.awaitOwner()
	c.must(err)
	c.expectOutcomeAt(p, o)
	// A program learns that an idle connection is broken when it uses that connection.
	c.transferUntil(bank, true, func(o outcome) {
		c.awaitFree(banks[:]...)
		c.expectAtomic(o)
	})
}

// loseClient: the test requests the rollback, in place of the transaction's long timeout.
func loseClient(c *trial, bank string, p commitPoint) {
	var name txn.Name
	await := c.injectAt(bank, p, func() bool {
		name, _ = c.findBranch(bank, c.account)
		c.killDuringCommit()
		return true
	})
	if outcomes, err := c.send(try("it", c.transferThen())); err == nil {
		c.errorf("the program was not killed, and ended with %+v", outcomes["it"])
	}
	if await(); c.failure() != nil {
		return
	}
	c.expectOutcomeAt(p, c.endAbandoned(name.ID()))
}

// changeSetting: an operator makes the marker unsafe after the grant.
func changeSetting(name, bad, good string) func(*trial, string) {
	return func(c *trial, bank string) {
		set := func(value string) {
			c.party.meetOnce(func() { c.exec(bank, "SET GLOBAL "+name+" = "+value) })
		}
		o := c.attemptWithFault(bank, beforeMarker, func() bool { set(bad); return false })
		set(good)
		if c.expectOutcomeAt(beforeMarker, o); !o.Retryable {
			c.errorf("the failure after a change of %s is not retryable: %+v", name, o)
		}
		_, err := c.awaitOwner()
		c.must(err)
		// The coordinator may refuse grants until it has read the setting again.
		c.transferUntil(bank, true, func(o outcome) {
			if c.expectAtomic(o); o.Kind != ok && !o.Retryable {
				c.errorf("a later failure is not retryable: %+v", o)
			}
		})
	}
}

// markersBackupLock: the cycle of mysqlBackupLock closes at the marker's INSERT.
func markersBackupLock(c *trial, bank string) {
	c.expectBackupVictim(bank, func(closeCycle func()) outcome {
		return c.attemptWithFault(bank, beforeMarker, func() bool { closeCycle(); return false })
	})
}

// markersPaused: the coordinator may not kill sessions, so the server must end the idle session.
func markersPaused(c *trial, bank string) {
	c.expectOverruled(bank, 8*time.Second, func() {})
}

// expectOverruled pauses the client after its marker, until both rows are free.
func (c *trial) expectOverruled(bank string, timeout time.Duration, during func()) {
	signal := func(s syscall.Signal) { c.party.meet(func() { c.must(c.driver.Signal(s)) }) }
	await := c.injectAt(bank, afterMarker, func() bool {
		signal(syscall.SIGSTOP)
		during()
		c.awaitFree(banks[:]...)
		signal(syscall.SIGCONT)
		return false
	})
	o := c.attemptOnly(c.transferThen().within(timeout))
	await()
	c.expectOutcomeAt(afterMarker, o)
	c.expectNextCommit(bank)
}
