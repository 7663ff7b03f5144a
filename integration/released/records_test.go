//go:build integration || soak

package released

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Transactions that operators have dealt with, or that have a principal.
const (
	kept      = txn.Seq(40) // heuristic, and not closed yet
	closed    = txn.Seq(41) // heuristic, and closed
	principal = txn.Seq(42) // committed for a client with a name
	// ordered has a prepared branch of an adopted log, which an operator has ordered to commit.
	ordered = txn.Seq(6)
)

// laterRecords are the types that came after the first release: locks, the acts of operators,
// principals and histories. Each type is in the snapshot or after it, and most are in both.
func laterRecords() (before, after [][]protocol.Record) {
	mixed := func(seq txn.Seq) []protocol.Record {
		return []protocol.Record{commit(seq, txn.PlanClassic, protocol.Key{}),
			protocol.HeuristicRecord{ID: id(seq), Branch: 2, RM: 2, Wrote: 3,
				What: txn.BranchHeuristicRollback, Reason: "by hand"},
			protocol.KeptRecord{ID: id(seq), Branches: []protocol.KeptBranch{
				{Branch: 1, RM: 1, State: txn.BranchCommitted},
				{Branch: 2, RM: 2, State: txn.BranchHeuristicRollback, Reason: "by hand"}}}}
	}
	lock := func(name string, token uint64) protocol.Record {
		return protocol.LockRecord{Name: name, Token: token, Session: "session of " + name,
			TTL: protocol.Instant(time.Minute), Label: "label of " + name, Principal: "shop"}
	}
	history := func(rm protocol.RM) protocol.Record {
		return protocol.HistoryRecord{RM: rm, Timeline: 3,
			Committed: []txn.Position{{Timeline: 3, LSN: 90}},
			Losses: []protocol.Loss{
				{Committed: txn.Position{Timeline: 1, LSN: 70}, Fork: 60, IDs: []txn.ID{id(7)}},
				{Committed: txn.Position{Timeline: 2, LSN: 80}, Unread: "no permission"}},
			Last: []protocol.CommitAt{{ID: id(8), At: txn.Position{Timeline: 2, LSN: 75}}}}
	}
	var audit []protocol.Record
	for i, action := range txn.AuditActions() {
		audit = append(audit, protocol.AuditRecord{AuditEntry: txn.AuditEntry{Number: uint64(i) + 1,
			Wall: then().UnixNano(), Action: action, ID: id(closed), Resource: "bank_b",
			By:     txn.Operator{Principal: "ann", Name: "ann@db1", Reason: "incident 7"},
			Before: "before", After: "after"}})
	}
	before = append(beforeSnapshot()[:2], mixed(kept), audit[:4],
		[]protocol.Record{history(1), lock("leader", 5), lock("released", 9),
			protocol.UnlockRecord{Name: "released", Token: 9}})
	after = [][]protocol.Record{mixed(closed), audit[4:], {history(2)},
		{protocol.OperatorRecord{ID: id(closed), Action: protocol.ActionForget, Principal: "ann",
			Reason: "repaired", Wall: then().UnixNano(), Next: 50, Before: txn.StateHeuristic,
			After: txn.StateClosed}},
		{protocol.ResolveRecord{ID: txn.NewID(adopted, ordered), Order: protocol.OrderCommit,
			Branches:  []protocol.OrderedBranch{{Branch: 1, RM: 1, Evidence: at(ordered, 1)}},
			Principal: "bob", Reason: "the other branch has committed", Wall: then().UnixNano()}},
		{protocol.LockRecord{Name: "row", Token: 10, ID: id(principal), Principal: "shop"},
			protocol.CommitRecord{ID: id(principal), Plan: txn.PlanClassic, Label: "order 42",
				Principal: "shop", Branches: both(principal)}},
		{lock("cron", 11), lock("brief", 12), protocol.UnlockRecord{Name: "brief", Token: 12}},
	}
	return before, after
}

// TestStoredRecords: locks stay with their holders, tokens go on rising, and the acts and orders of
// operators stay in force.
func TestStoredRecords(t *testing.T) {
	stored{
		file: "records.txt",
		make: func(t *testing.T) string {
			before, after := laterRecords()
			return hexText(read(t, writeLog(t, before, after)))
		},
		tell: func(t *testing.T, store string) string {
			var b strings.Builder
			disk := place(t, fromHex(t, store))
			_, err := txlog.Source{FS: disk, Dir: logDir, Still: true}.Dump(txlog.Visitor{
				Entry: func(e txlog.Entry) error { return describeRecord(&b, e) }})
			fmt.Fprintf(&b, "the log = read, error %v\n", err)
			synctest.Test(t, func(t *testing.T) { continueRecords(t, onDisk(disk), &b) })
			return sorted(b.String())
		},
		damage: []planted{{"-- meta ", "-- other ", "a coordinator was starts"}},
	}.check(t)
}

// describeRecord writes the type of a record, and the fields that no call of a coordinator returns.
func describeRecord(b *strings.Builder, e txlog.Entry) error {
	r, err := record.Decode(e.Record)
	fmt.Fprintf(b, "record %s = read, error %v\n", record.Name(e.Type), err)
	switch r := r.(type) {
	case protocol.CommitRecord:
		if r.Principal != "" {
			fmt.Fprintf(b, "commit of %d = %q by %s\n", r.ID.Seq(), r.Label, r.Principal)
		}
	case protocol.LockRecord:
		fmt.Fprintf(b, "grant %d = %s, session %q, transaction %d, for %d\n", r.Token, r.Name,
			r.Session, r.ID.Seq(), r.TTL)
	case protocol.HistoryRecord:
		fmt.Fprintf(b, "history of %d = timeline %d, committed %v, last %v\n", r.RM,
			r.Timeline, r.Committed, r.Last)
		for i, l := range r.Losses {
			fmt.Fprintf(b, "loss %d of %d = up to %v, fork %d, unread %q, transactions %v\n", i,
				r.RM, l.Committed, l.Fork, l.Unread, l.IDs)
		}
	case protocol.TokenRecord:
		fmt.Fprintf(b, "last token of the snapshot = %d\n", r.Last)
	case protocol.OperatorRecord:
		fmt.Fprintf(b, "closing of %d = at %d, next %d, from %s to %s\n", r.ID.Seq(), r.Wall,
			r.Next, r.Before, r.After)
	case protocol.ResolveRecord:
		fmt.Fprintf(b, "order about %d = %s by %s at %d: %s\n", r.ID.Seq(), r.Order, r.Principal,
			r.Wall, r.Reason)
	}
	return nil
}

// continueRecords starts a coordinator on a log with laterRecords, works with it, and starts
// another one on the result.
func continueRecords(t *testing.T, cfg coordinator.Config, b *strings.Builder) {
	banks := newBanks()
	banks[0].prepare(txn.NameOf(txn.NewID(adopted, ordered), 1))
	for i, x := range banks {
		x.prepare(txn.NameOf(id(principal), txn.BranchNo(i)+1))
	}
	for _, life := range []string{"a coordinator", "its successor"} {
		c, err := openCoordinator(t, cfg, banks)
		fmt.Fprintf(b, "%s = starts on the log, error %v\n", life, err)
		if err != nil {
			return
		}
		must(t, c.Settle(t.Context()))
		describeState(t, c, life, b)
		if life == "a coordinator" {
			useLocks(t, c, b)
			bob := txn.WithOperator(t.Context(), txn.Operator{Name: "bob", Reason: "repaired"})
			must(t, c.AcknowledgeLoss(bob, "bank_b"))
			r, err := c.Forget(t.Context(), txn.ForgetRequest{ID: id(kept), Principal: "bob",
				Reason: "repaired later"})
			fmt.Fprintf(b, "closing transaction %d = %s, error %v\n", kept, r.State, err)
		}
		must(t, c.Close())
	}
	for _, x := range banks {
		b.WriteString(strings.Join(x.told(), ""))
	}
}

// describeState writes the transactions, losses, locks and audit entries that a coordinator knows.
func describeState(t *testing.T, c *coordinator.Coordinator, life string, b *strings.Builder) {
	for _, seq := range []txn.Seq{kept, closed, principal} {
		r, err := c.Outcome(t.Context(), id(seq))
		must(t, err)
		fmt.Fprintf(b, "%s: transaction %d = %s %s, closed by %q: %q\n", life, seq, r.Outcome,
			r.State, r.Closing.Principal, r.Closing.Reason)
		if seq == principal {
			continue // Its branches are forgotten when they have ended.
		}
		for _, x := range r.Branches {
			fmt.Fprintf(b, "%s: transaction %d at %s = %s\n", life, seq, x.Resource, x.State)
		}
	}
	resources, err := c.Resources(t.Context())
	must(t, err)
	for _, r := range resources {
		fmt.Fprintf(b, "%s: %s has lost commits = %t\n", life, r.Name, r.Loss != "")
	}
	locks, err := c.Locks(t.Context(), "", "", 10)
	must(t, err)
	fmt.Fprintf(b, "%s: locks = %d\n", life, len(locks))
	for _, l := range locks {
		fmt.Fprintf(b, "%s: lock %s = token %d, %q of %q\n", life, l.Name, l.Token, l.Label,
			l.Principal)
	}
	entries, err := c.AuditEntries(t.Context(), txn.AuditRequest{Operator: "ann"})
	must(t, err)
	for _, e := range entries {
		fmt.Fprintf(b, "%s: audit entry %d = %s of %d at %s, time %d, by %s (%s): %s; %s, %s\n",
			life, e.Number, e.Action, e.ID.Seq(), e.Resource, e.Wall, e.By.Principal, e.By.Name,
			e.By.Reason, e.Before, e.After)
	}
}

// useLocks has a rival ask for a stored lock, before and after its holder gives it back.
func useLocks(t *testing.T, c *coordinator.Coordinator, b *strings.Builder) {
	shop := coordinator.WithCaller(t.Context(), coordinator.Caller{Name: "shop"})
	holder := txn.LockRequest{Name: "leader", Session: "session of leader", Token: 5,
		TTL: time.Minute}
	rival := txn.LockRequest{Name: "leader", Session: "session of a rival", TTL: time.Minute}
	_, err := c.AcquireLock(shop, rival)
	fmt.Fprintf(b, "a rival asks for the lock = %s\n", txn.ReasonOf(err))
	l, err := c.RenewLock(shop, holder)
	fmt.Fprintf(b, "the holder renews the lock = token %d, error %v\n", l.Token, err)
	fmt.Fprintf(b, "the holder releases the lock = error %v\n", c.ReleaseLock(shop, holder))
	l, err = c.AcquireLock(shop, rival)
	fmt.Fprintf(b, "the rival asks again = higher token %t, error %v\n", l.Token > 12, err)
	must(t, c.ReleaseLock(shop, rival))
}
