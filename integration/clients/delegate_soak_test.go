//go:build soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// delegateLayouts put the delegate at each bank, with and without slots.
var delegateLayouts = []string{bankA, bankB + "+slots"}

// notAtDelegate has the rows of behaviours that do not run with a delegate, by reason. A reason
// that starts with a layout applies only to that layout.
var notAtDelegate = map[string]string{
	"the row finishes or loses a prepared branch: see delegate-lost": `ended-by-hand
		evidence-of-rollback killed-after-prepare failover in-doubt gateway-reply native-errors`,
	"the row needs both banks at one server": `silent-database pool-in-outage moved-database
		round-trips`,
	"a row of delegateBehaviours replaces it": "cannot-prepare",
	bankA + ": the row prepares that bank: see delegate-still-prepared": `statement-lists execute
		plain-commit caller callee callee-killed`,
	bankB + "+slots: the row is about the checks before that bank's PREPARE": `no-finisher
		session-reset changed-identity`,
	bankB + "+slots: only the delegate has a proxy": "plain-in-doubt",
}

// TestDelegateContract runs the delegate's rows with all libraries, and the other rows with some.
func TestDelegateContract(t *testing.T) {
	t.Parallel()
	for _, layout := range delegateLayouts {
		t.Run(layout, func(t *testing.T) {
			var omitted []string
			for reason, names := range notAtDelegate {
				if only, _, _ := strings.Cut(reason, ":"); only == layout ||
					!slices.Contains(delegateLayouts, only) {
					omitted = append(omitted, strings.Fields(names)...)
				}
			}
			rows := append(behaviours(), delegateBehaviours()...)
			isChosen := reduceIfAsked(func(l *library, b behaviour) bool {
				return l.can(b) && (strings.HasPrefix(b.name, "delegate-") ||
					l.isIn(sampledLibraries+" pg") && !slices.Contains(omitted, b.name))
			})
			newDelegateWorld(t, layout).runRows(t, rows, isChosen)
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
	w.runRows(t, append([]behaviour{cancelledWaitRow}, rows...), isDelegateDriver)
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
	c.expectCommit(c.attemptOnly(c.transferThen()))
}

// TestDelegateIsUndone undoes the choice during a transaction, and then makes it again.
func TestDelegateIsUndone(t *testing.T) {
	t.Parallel()
	row := delegateRow("undone", "", func(c *trial, bank string) {
		run := func(text string) { c.party.meetOnce(func() { c.exec(bank, text) }) }
		undo := c.call(func() { run(pgserver.UndoChoiceSQL) })
		c.expectCommit(c.attemptOnly(c.transferThen(undo)))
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

// TestDelegateBesideMySQL: a branch with XA is prepared. A branch without XA stays the delegate.
func TestDelegateBesideMySQL(t *testing.T) {
	t.Parallel()
	withXA := slices.Concat([]behaviour{delegateRow("commits", "", delegateCommits),
		delegateRow("notifies", "", delegateNotifies)},
		delegateFaultRows("lost-connection", "", loseDelegateMessage))
	withMarkers := markerRow("stay", "", func(c *trial, bank string) {
		c.expectDelegation(bank)
		o := c.attempt(c.delegated())
		c.expectRollback(o, aborted)
		if c.expectState(o, "0A000", false); !strings.Contains(o.Message, bank+" is the") {
			c.errorf("the error does not name the transaction's delegate: %s", o.Message)
		}
	})
	for layout, rows := range map[string][]behaviour{"postgres-mariadb": withXA,
		"postgres-mariadb+markers": {withMarkers}} {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout,
				func(c *rig.Config) { c.InitFlags = []string{"--delegate", bankA} })
			w.delegate, w.hasSlots = bankA, true
			// Python's bare drivers support only one kind of server.
			w.runRows(t, rows, func(l *library, _ behaviour) bool {
				return l.isIn("pgx jdbc pg sqlalchemy-session")
			})
		})
	}
}
