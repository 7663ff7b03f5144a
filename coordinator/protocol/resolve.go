package protocol

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// Recovery leaves some branches to operators. Resolve executes an operator's order for them:
//
//	Resolve ─▶ RESOLVE ──durable──▶ COMMIT or ROLLBACK, after each listing ─▶ ended ─▶ RESOLVE
//	             │                                                                       (done)
//	             └ an order against the log: the branch is a HEURISTIC_HAZARD from here on
//
// The order is part of the log's state. Once durable, it overrides all other records about the
// branch, in this and later epochs, so a crash needs no special handling. A resource that never
// returns blocks nothing: once every branch has ended or is a hazard, the operator can close the
// transaction.

// Resolve forces branches to commit or roll back. Wall is the audit time in Unix nanoseconds.
type Resolve struct {
	Req     ReqID
	Request txn.ResolveRequest
	Wall    int64
	// By is the operator. Defaults to Request.Principal.
	By txn.Operator
}

// stuckBranch is a branch that only an operator can end.
type stuckBranch struct {
	name     txn.Name
	rm       RM
	evidence txn.Evidence
	// b is nil if no transaction in memory has the branch open.
	b           *branch
	explanation string
	// These texts explain how each order would contradict the log, or are empty.
	commitConflict, rollbackConflict string
	// commitLogged means that the log holds the commit, which the coordinator keeps retrying.
	commitLogged bool
}

// maxOrders limits the unexecuted orders.
const maxOrders = 10_000

func (m *Machine) handleResolve(e Resolve) error {
	r := e.Request
	if first := m.pendingOrders.find(r.ID); first != nil {
		return m.postponeResolve(e, first)
	}
	all, err := m.listStuckBranches(r.ID)
	if err != nil {
		return err
	}
	if t := m.live[r.ID]; t != nil && t.awaitsResourceDecision() && r.Branch != 0 {
		return txn.Refusef(txn.ReasonNotResolvable, "branch",
			"must be left out, because %s is not decided, and its branches must end alike", r.ID)
	}
	answer := &txn.Resolution{ETag: m.computeETag(r.ID, all)}
	var chosen []stuckBranch
	committingAt := ""
	for _, l := range all {
		switch {
		case r.Branch != 0 && l.name.Branch != r.Branch:
		case r.Commit && l.commitLogged:
			committingAt = m.Name(l.rm)
		default:
			chosen = append(chosen, l)
			answer.Actions = append(answer.Actions, m.resources.describeAction(l, r.Commit))
		}
	}
	for _, o := range m.state.ordersOf(r.ID) {
		if r.Branch == 0 || o.Branches[0].Branch == r.Branch {
			answer.Actions = append(answer.Actions, m.resources.describePendingOrder(o))
		}
	}
	// A request that is retried after a lost reply finds its own order.
	repeated := len(chosen) == 0 && len(answer.Actions) > 0 && answer.Actions[0].Commit == r.Commit
	if r.DryRun && len(answer.Actions) > 0 || repeated {
		m.reply(Reply{Req: e.Req, Resolution: answer})
		return nil
	}
	if len(chosen) == 0 {
		return notResolvableError(r.ID, committingAt)
	}
	if err := m.validateResolve(r, answer); err != nil {
		return err
	}
	m.appendOrder(e, chosen)
	m.pendingOrders = append(m.pendingOrders,
		pendingOrder{request: r, reply: Reply{Req: e.Req, Resolution: answer}})
	return nil
}

// appendOrder hands an operator's order to the log. Nothing is sent before it is durable.
func (m *Machine) appendOrder(e Resolve, chosen []stuckBranch) {
	r := e.Request
	rec := ResolveRecord{ID: r.ID, Order: OrderRollback, Principal: r.Principal, Reason: r.Reason,
		Wall: e.Wall}
	if r.Commit {
		rec.Order = OrderCommit
	}
	if t := m.live[r.ID]; t != nil {
		rec.Before = t.state
	}
	for _, l := range chosen {
		against := l.conflictWithLog(r.Commit) != ""
		if l.b != nil && against {
			l.b.endRecordPending = true
		}
		rec.Branches = append(rec.Branches, OrderedBranch{Branch: l.name.Branch, RM: l.rm,
			Evidence: l.evidence, Against: against})
	}
	m.appendAudit(e.Req, txn.AuditEntry{Action: txn.AuditResolve, ID: r.ID, Wall: e.Wall,
		By: completeOperator(e.By, r.Principal, r.Reason), Before: formatState(rec.Before),
		After: m.resources.formatOrder(rec)})
	m.append(rec, true)
}

// formatOrder describes an order for the audit record.
func (all resources) formatOrder(r ResolveRecord) string {
	words := make([]string, len(r.Branches))
	for i, b := range r.Branches {
		words[i] = fmt.Sprintf("%s branch %d at %s", r.Order, b.Branch, all[b.RM-1].Name)
		if b.Against {
			words[i] += ", against the log"
		}
	}
	return strings.Join(words, "; ")
}

// validateResolve validates a request that is not a dry run.
func (m *Machine) validateResolve(r txn.ResolveRequest, current *txn.Resolution) error {
	if err := validateOperatorInput(r.Principal, r.Reason, "say why"); err != nil {
		return err
	}
	switch {
	case r.ETag != current.ETag:
		return txn.Refusef(txn.ReasonETag, "etag", "must be that of a dry run of this moment, and "+
			"the transaction has changed since (got %.64q)", r.ETag)
	case len(m.state.orders)+len(current.Actions) > maxOrders:
		return txn.Refusef(txn.ReasonOverloaded, "", "%d orders wait for their resources, and %d "+
			"is the limit", len(m.state.orders), maxOrders)
	}
	for _, a := range current.Actions {
		if a.Contradicts != "" && !r.ContradictLog && !a.Ordered {
			return txn.Refusef(txn.ReasonNotResolvable, "contradict_log",
				"must be set, because the order contradicts the log at %s: %s", a.Resource,
				a.Contradicts)
		}
	}
	return nil
}

func notResolvableError(id txn.ID, committingAt string) error {
	if committingAt != "" {
		return txn.Refusef(txn.ReasonNotResolvable, "transaction_id", "%s is committed already, "+
			"and the coordinator commits the branch at %s as soon as that answers",
			id, committingAt)
	}
	return txn.Refusef(txn.ReasonNotResolvable, "transaction_id",
		"no branch of %s waits for an operator", id)
}

// listStuckBranches returns the branches that only an operator can end, sorted by number.
func (m *Machine) listStuckBranches(id txn.ID) ([]stuckBranch, error) {
	t := m.live[id]
	if t != nil && (t.isUndecided() ||
		t.state == txn.StateDeciding && !t.awaitsResourceDecision() || t.closing) {
		return nil, txn.Refusef(txn.ReasonNotResolvable, "transaction_id",
			"%s is %s, and ends without an operator", id, t.visibleState())
	}
	var all []stuckBranch
	if t != nil && t.isStuck() {
		for i := range t.branches {
			b := &t.branches[i]
			// A failover may have restored an ended branch, or a client prepared it late.
			relisted := m.leftToOperator[t.id] != nil &&
				b.missedListings == requiredMissedListings-1
			if b.rm != 0 && (b.isOpen() || relisted) && !b.endRecordPending &&
				m.state.findOrder(t.id, b.no, b.rm) == nil {
				all = append(all, t.describeStuckBranch(b))
			}
		}
	}
	for _, r := range m.resources {
		for no := txn.BranchNo(1); no <= txn.MaxBranches; no++ {
			n := txn.NameOf(id, no)
			s := r.suspects[n]
			if s.label.isLeftToOperator() && m.state.findOrder(id, no, r.RM) == nil {
				l := stuckBranch{name: n, rm: r.RM, evidence: s.evidence,
					explanation: s.label.Because()}
				switch s.label {
				case 'L':
					l.commitConflict = l.explanation
				case 'Y':
					l.explanation += "; an order stops a coordinator that still works on log " +
						id.Log().String()
				}
				all = append(all, l)
			}
		}
	}
	slices.SortFunc(all, func(a, b stuckBranch) int {
		return cmp.Or(cmp.Compare(a.name.Branch, b.name.Branch), cmp.Compare(a.rm, b.rm))
	})
	return all, nil
}

// isStuck reports whether t needs an operator: t is heuristic, or every resource that must finish
// or decide a branch has been tried without success.
func (t *transaction) isStuck() bool {
	if t.state == txn.StateHeuristic {
		return true
	}
	return (t.state == txn.StateCommitting || t.awaitsResourceDecision()) &&
		!slices.ContainsFunc(t.branches, func(b branch) bool {
			return b.backlog == backlogPending && (b.attempts == 0 || b.endRecordPending) ||
				t.resourceDecides && b.backlog == backlogReserved // its record is not durable yet
		})
}

func (t *transaction) describeStuckBranch(b *branch) stuckBranch {
	l := stuckBranch{name: txn.NameOf(t.id, b.no), rm: b.rm, evidence: b.evidence, b: b}
	switch {
	case t.state == txn.StateCommitting:
		l.commitLogged = true
		l.explanation = withDetail(
			"the log holds its commit, and the resource has not carried it out", b.lastErr)
		l.rollbackConflict = Label('A').Because()
	case t.awaitsResourceDecision() && b.backlog == backlogPending:
		l.explanation = withDetail(
			"the log leaves the decision to this resource, which has not answered", b.lastErr)
		l.rollbackConflict = "the log leaves the decision to this resource, and a client may " +
			"have received the other outcome"
		l.commitConflict = l.rollbackConflict
	default:
		l.explanation = "its transaction has no decision, and may have prepared it"
	}
	return l
}

// isLeftToOperator reports whether the log cannot decide a branch with this label.
func (l Label) isLeftToOperator() bool {
	switch l {
	case 'I', 'J', 'L', 'X', 'Y':
		return true
	}
	return false
}

func (l stuckBranch) conflictWithLog(commit bool) string {
	if commit {
		return l.commitConflict
	}
	return l.rollbackConflict
}

func (all resources) describeAction(l stuckBranch, commit bool) txn.ResolveAction {
	return txn.ResolveAction{Branch: l.name.Branch, Resource: all[l.rm-1].Name, Name: l.name,
		Commit: commit, Found: l.explanation, Contradicts: l.conflictWithLog(commit)}
}

func (all resources) describePendingOrder(o ResolveRecord) txn.ResolveAction {
	b := o.Branches[0]
	return txn.ResolveAction{Branch: b.Branch, Resource: all[b.RM-1].Name,
		Name: txn.NameOf(o.ID, b.Branch), Commit: o.Order == OrderCommit, Found: o.describe(),
		Ordered: true}
}

// computeETag hashes the state that a dry run shows to the operator.
func (m *Machine) computeETag(id txn.ID, all []stuckBranch) string {
	h := sha256.New()
	if t := m.live[id]; t != nil {
		fmt.Fprintln(h, t.state)
		for _, b := range t.branches {
			fmt.Fprintln(h, b.no, b.state, b.endRecordPending)
		}
	}
	for _, l := range all {
		fmt.Fprintln(h, l.name, l.rm, l.b != nil, l.commitLogged, l.commitConflict,
			l.rollbackConflict)
	}
	for _, o := range m.state.ordersOf(id) {
		fmt.Fprintln(h, o.Order, o.Branches[0].Branch)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// onOrderDurable executes a durable order. An OrderDone record needs no action.
func (m *Machine) onOrderDurable(r ResolveRecord) {
	if r.Order == OrderDone {
		return
	}
	for _, b := range r.Branches {
		if t := m.live[r.ID]; b.Against && t != nil && t.branch(b.Branch) != nil &&
			t.branch(b.Branch).endRecordPending {
			m.onHeuristicDurable(r.toHazardRecord(b))
		} else if b.Against {
			m.emitNote(Note{Kind: NoteAlarm, ID: r.ID, Name: txn.NameOf(r.ID, b.Branch), RM: b.RM,
				Heuristic: txn.BranchHeuristicCommit, Reason: r.describe()})
		}
		m.sendOrder(r, b)
	}
	m.replyToOldestOrder()
}

func (m *Machine) sendOrder(o ResolveRecord, b OrderedBranch) {
	m.reads.HoldBypassed(readtracker.RM(b.RM))
	m.ready.Messages = append(m.ready.Messages, Message{Act: o.Order.act(), RM: b.RM, ID: o.ID,
		Name: txn.NameOf(o.ID, b.Branch), Evidence: b.Evidence, Ordered: true})
}

// resendOrders resends the orders for a resource after each listing, until the resource proves how
// the branches ended.
func (m *Machine) resendOrders(rm RM) {
	for _, o := range m.state.sortedOrders() {
		if o.Branches[0].RM == rm {
			m.sendOrder(o, o.Branches[0])
		}
	}
}

func (m *Machine) handleOrderResponse(o ResolveRecord, e Finished) {
	var b *branch
	t := m.live[e.ID]
	if t != nil {
		b = t.branch(e.Branch)
	}
	// A branch that was never prepared is also reported as gone, but its client may still prepare
	// it. If that happens after the transaction is closed, an operator is notified.
	late := t != nil && o.Branches[0].Evidence.XID == 0
	isExpected := e.Standing == txn.StandingGone && m.isAbortAfterFailover(o)
	ended := txn.BranchUnknown
	switch {
	case e.Standing == txn.StandingCommitted:
		ended = txn.BranchCommitted
	case e.Standing == txn.StandingRolledBack:
		ended = txn.BranchRolledBack
	case e.Standing == txn.StandingGone && !late:
		ended = txn.BranchHeuristicHazard
	case isExpected && b != nil && b.isOpen():
		// The operator can now close the transaction. Until then, the order stays.
		m.resources.setBranchState(t, b, txn.BranchHeuristicHazard)
		b.lastErr = "it may never have been prepared"
		return
	default:
		if b != nil && b.isOpen() {
			b.recordAttempt(e, m.now)
		}
		return
	}
	m.markBranchGone(e)
	m.append(ResolveRecord{ID: o.ID, Order: OrderDone, Branches: o.Branches}, true)
	if how, why := o.describeDeviation(ended); how != 0 && !isExpected &&
		(b == nil || !b.endRecordPending && b.state != txn.BranchHeuristicHazard) {
		m.emitNote(Note{Kind: NoteAlarm, ID: o.ID, Name: txn.NameOf(o.ID, e.Branch), RM: e.RM,
			Heuristic: how, Reason: why})
	}
	switch {
	case b == nil || b.endRecordPending:
	case b.state != txn.BranchHeuristicHazard && m.leftToOperator[t.id] != nil:
		m.resources.setBranchState(t, b, ended)
		b.lastErr = o.describe()
	case b.state == txn.BranchHeuristicHazard && t.commitRecord == recordDurable && !t.kept &&
		e.Standing == txn.StandingRolledBack:
		// This response is the first proof that no earlier COMMIT message took effect. A
		// transaction with a KEPT record is excluded: an operator may be closing it, and no record
		// may follow the OPERATOR record.
		m.appendHeuristic(t, b, txn.BranchHeuristicRollback, o.describe())
	}
}
