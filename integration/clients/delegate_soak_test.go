//go:build soak

package clients

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/adapter/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// delegateLayouts put the delegate at each bank, with and without slots.
var delegateLayouts = []string{bankA, bankB + "+slots"}

// notAtDelegate has the rows of behaviours that do not apply to a delegate at PostgreSQL, by reason.
var notAtDelegate = map[string]string{
	"the row finishes or loses a prepared branch: see delegate-lost": `ended-by-hand
		evidence-of-rollback killed-after-prepare failover in-doubt`,
	"a row of delegateBehaviours replaces it": `cannot-prepare`,
}

// needsSlots has the rows that prepare a branch at bankA. See delegate-still-prepared.
var needsSlots = strings.Fields(`statement-lists execute`)

// TestDelegateContract runs the contract and the delegate's rows with a delegate at PostgreSQL.
func TestDelegateContract(t *testing.T) {
	t.Parallel()
	rows := behaviours()
	for _, names := range notAtDelegate {
		rows = slices.DeleteFunc(rows, func(b behaviour) bool {
			return slices.Contains(strings.Fields(names), b.name)
		})
	}
	for _, layout := range delegateLayouts {
		t.Run(layout, func(t *testing.T) {
			w := newDelegateWorld(t, layout)
			w.runRows(t, append(rows, delegateBehaviours()...), func(l *library, b behaviour) bool {
				if strings.HasPrefix(b.name, "delegate-") {
					return l.can(b)
				}
				return l.can(b) && l != goLibrary && !l.copied &&
					l.isIn(sampledLibraries+" pg") && (w.hasSlots || !slices.Contains(needsSlots, b.name))
			})
		})
	}
}

func isDelegateDriver(l *library, b behaviour) bool { return l.can(b) && l.isIn(delegateDrivers) }

// TestDelegateWithStandby cancels the wait for a synchronous standby, and promotes that standby at
// each point of the commit.
func TestDelegateWithStandby(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA+"+standby")
	rows := delegateFaultRows("failover", "", func(c *trial, p commitPoint) {
		c.expectOutcomeAfterLoss(p, func() error { return w.Database(bankA).FailOver(t.Context()) })
	})
	cancelled := delegateRow("cancelled-wait", "", delegateCancelledWait)
	w.runRows(t, append([]behaviour{cancelled}, rows...), isDelegateDriver)
}

// delegateCancelledWait: a failover could lose the marker, so the client must not report a commit.
// The other bank stays prepared until the standby has the marker.
func delegateCancelledWait(c *trial, bank string) {
	standby := c.Database(bank).Standby
	c.transferUntilCommit()
	var canceller sync.WaitGroup
	defer canceller.Wait()
	stop := sync.OnceFunc(func() {
		c.party.meetOnce(standby.Kill)
		canceller.Go(func() { c.cancelWait(bank) })
	})
	restart := sync.OnceFunc(func() {
		c.party.meetOnce(func() { c.must(standby.Restart(c.t.Context())) })
	})
	c.watchCommitCalls(func(call commitCall) bool {
		switch {
		case call.IsGrant && call.IsAfter:
			stop()
		case call.HasCommitted:
			c.errorf("the client has reported a commit that the standby lacks")
			restart()
		case !call.IsGrant:
			restart()
		}
		return false
	})
	o := c.attemptOnly(c.delegated())
	restart()
	c.awaitFree(banks[:]...)
	c.expectCommit(o)
}

// cancelWait cancels the COMMIT that has changed the account, when it waits for the standby.
func (c *trial) cancelWait(bank string) {
	if !testmain.Poll(c.limit, func() bool {
		return c.number(bank, `SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity
			JOIN acct ON xmax = backend_xid WHERE id = $1 AND wait_event = 'SyncRep'`, c.account) > 0
	}) {
		c.errorf("the COMMIT has not waited for the standby")
	}
}

// TestDelegateWithOlderCoordinator replaces the coordinators by 0.7.0 at each point of the commit.
// That release does not know the choice, so clients prepare all later branches.
func TestDelegateWithOlderCoordinator(t *testing.T) {
	t.Parallel()
	older := releases.Find(t, "0.7.0").Build(t, "./cmd/gavel")
	rows := delegateFaultRows("downgrade", "", func(c *trial, p commitPoint) {
		c.expectEitherOutcome(p, c.delegateWithFault(p, func() bool {
			c.party.meetOnce(func() { c.must(c.replaceCoordinators(older)) })
			return p.isCall()
		}))
		c.expectNoDelegate()
		c.party.meetOnce(func() { c.must(c.replaceCoordinators(c.Gavel)) })
		c.transferUntilCommit()
	})
	for _, layout := range delegateLayouts {
		t.Run(layout, func(t *testing.T) {
			newDelegateWorld(t, layout).runRows(t, rows, isDelegateDriver)
		})
	}
}

// expectNoDelegate checks a transfer for which the coordinator names no delegate. A client may
// still have a prefetched transaction with the earlier choice.
func (c *trial) expectNoDelegate() {
	var o outcome
	if !testmain.Poll(c.limit, func() bool {
		c.openAccount()
		o = c.attemptOnly(c.delegated())
		c.awaitFree(banks[:]...)
		c.expectAtomic(o)
		return o.Kind != ok && !o.Retryable
	}) {
		c.errorf("the client still commits without PREPARE: %+v", o)
	}
	c.openAccount()
	if o = c.attemptOnly(c.transferThen()); c.hasSlots {
		c.expectCommit(o)
	} else {
		c.expectRollback(o)
	}
}

// TestDelegateIsUndone undoes the choice during a transaction, and then makes it again.
func TestDelegateIsUndone(t *testing.T) {
	t.Parallel()
	row := delegateRow("undone", "", func(c *trial, bank string) {
		run := func(text string) { c.party.meetOnce(func() { c.exec(bank, text) }) }
		c.expectCommit(c.attemptOnly(c.transferThen(c.call(func() { run(pgserver.UndoChoiceSQL) }))))
		c.expectNoDelegate()
		run(pgserver.ChooseSQL)
		c.transferUntilCommit()
	})
	newDelegateWorld(t, bankA+"+slots").runRows(t, []behaviour{row}, isDelegateDriver)
}

// TestDelegateWithClassicCoordinator: with --classic, all branches are prepared.
func TestDelegateWithClassicCoordinator(t *testing.T) {
	t.Parallel()
	row := delegateRow("classic", "", func(c *trial, _ string) {
		c.afterGrant(func() { c.errorf("the client has asked for a grant") })
		moved := 30 * c.expectPrepared(c.attemptOnly(c.transferThen()), "a transfer")
		c.expectChanges(-moved, moved)
	})
	for _, layout := range delegateLayouts {
		t.Run(layout, func(t *testing.T) {
			newDelegateWorld(t, layout, func(c *rig.Config) {
				c.Flags = append(c.Flags, "--classic")
			}).runRows(t, []behaviour{row}, isDelegateDriver)
		})
	}
}
