package protocol

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/txn"
)

// The log keeps an audit trail of operator actions:
//
//	Forget ─▶ AUDIT 7, OPERATOR ──durable──▶ reply
//	drain  ─▶ AUDIT 8 ───────────durable──▶ reply
//
// If an action has its own record, the audit entry precedes that record in the same append, so it
// needs no second sync. The reply to any other action waits until the entry is durable. An
// acknowledged action is therefore always recorded; an interrupted action may or may not be.

// AuditRecord records an operator action.
type AuditRecord struct{ txn.AuditEntry }

// Audit records an action that the driver has performed, and replies when the entry is durable. The
// machine assigns Entry.Number. If Entry.Action is zero, Audit records nothing and only waits until
// earlier entries are durable.
type Audit struct {
	Req   ReqID
	Entry txn.AuditEntry
}

func (e Audit) step(m *Machine) {
	if e.Entry.Action == 0 {
		m.audits.awaitDurable(e.Req)
	} else {
		m.appendAudit(e.Req, e.Entry)
	}
	m.reply(Reply{Req: e.Req})
}

func (r AuditRecord) apply(s *State) error {
	if n := len(s.audit); r.Number == 0 || n > 0 && r.Number <= s.audit[n-1].Number {
		return contradictionError("audit entry %d after %d others", r.Number, n)
	}
	s.audit = append(s.audit, r)
	s.audit = slices.Delete(s.audit, 0, max(0, len(s.audit)-txn.MaxAuditEntries))
	return nil
}

// AuditEntries returns the newest audit entries, oldest first. The caller must not modify them.
func (s *State) AuditEntries() []AuditRecord { return s.audit }

// NextAudit numbers and sanitizes e as the next audit entry, for an action on the log itself.
func (s *State) NextAudit(e txn.AuditEntry) AuditRecord {
	e.Number = s.lastAudit() + 1
	return AuditRecord{sanitizeEntry(e)}
}

// lastAudit is the number of the newest entry, or zero.
func (s *State) lastAudit() uint64 {
	if n := len(s.audit); n > 0 {
		return s.audit[n-1].Number
	}
	return 0
}

// pendingAudits tracks the audit entries that are not durable yet.
type pendingAudits struct {
	// lastNumber is the number of the newest entry, durable or not.
	lastNumber uint64
	// waiting lists the requests that wait for each pending entry, oldest entry first. A waiting
	// request maps to nil in deferredReplies until its reply is ready.
	waiting         [][]ReqID
	deferredReplies map[ReqID]*Reply
}

// appendAudit appends an audit entry, and defers the reply to req until the entry is durable.
func (m *Machine) appendAudit(req ReqID, e txn.AuditEntry) {
	m.audits.lastNumber++
	e.Number = m.audits.lastNumber
	m.append(AuditRecord{sanitizeEntry(e)}, true)
	m.audits.waiting = append(m.audits.waiting, nil)
	m.audits.awaitDurable(req)
}

// awaitDurable defers the reply to req until every pending entry is durable. This covers a retried
// request, which appends no entry but still receives the result of the action.
func (a *pendingAudits) awaitDurable(req ReqID) {
	if n := len(a.waiting); n > 0 && req != 0 {
		a.waiting[n-1] = append(a.waiting[n-1], req)
		a.deferredReplies[req] = nil
	}
}

// deferReply stores r if its audit entry is not durable yet, and reports whether it stored r.
func (a *pendingAudits) deferReply(r Reply) bool {
	if _, ok := a.deferredReplies[r.Req]; !ok {
		return false
	}
	a.deferredReplies[r.Req] = &r
	return true
}

// onAuditDurable sends the replies that waited for the oldest pending entry.
func (m *Machine) onAuditDurable() {
	reqs := m.audits.waiting[0]
	m.audits.waiting = m.audits.waiting[1:]
	for _, req := range reqs {
		r := m.audits.deferredReplies[req]
		delete(m.audits.deferredReplies, req)
		if r != nil {
			m.reply(*r)
		}
	}
}

// dropReply discards the deferred reply of a cancelled request.
func (a *pendingAudits) dropReply(req ReqID) {
	if _, ok := a.deferredReplies[req]; !ok {
		return
	}
	delete(a.deferredReplies, req)
	for i, reqs := range a.waiting {
		a.waiting[i] = slices.DeleteFunc(reqs, func(r ReqID) bool { return r == req })
	}
}

// auditRollback records a rollback by an operator, unless the operator is the client that began t.
// If the transaction is not running, t is nil.
func (m *Machine) auditRollback(t *transaction, e Rollback) {
	switch {
	case e.By == (txn.Operator{}), t != nil && t.principal != "" && t.principal == e.By.Principal:
	case t == nil || !t.isUndecided():
		m.audits.awaitDurable(e.Req)
	default:
		m.appendAudit(e.Req, txn.AuditEntry{Action: txn.AuditRollback, ID: t.id, Wall: e.Wall,
			By:     completeOperator(e.By, "", cmp.Or(e.By.Reason, e.Reason)),
			Before: formatState(t.state),
			After:  formatState(txn.StateRolledBack)})
	}
}

// completeOperator sets the reason of by, and also the name if by is anonymous.
func completeOperator(by txn.Operator, name, reason string) txn.Operator {
	if by.Principal == "" && by.Name == "" {
		by.Name = name
	}
	by.Reason = reason
	return by
}

// formatState formats a state for an audit entry. An unknown state yields "".
func formatState(s txn.State) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// auditAcceptedIdentity records that an operator accepts another database, or an older history, for
// a registered resource. The entry precedes the new registration.
func (m *Machine) auditAcceptedIdentity(r *resource, e Register) {
	if r.Identity.IsZero() || r.Identity == e.Identity && !e.Position.Before(e.Floor) {
		return
	}
	m.appendAudit(0, txn.AuditEntry{Action: txn.AuditAcceptIdentity, Resource: r.Name, Wall: e.Wall,
		By: e.By, Before: formatIdentity(r.Identity, laterPosition(r.furthestPosition, e.Floor)),
		After: formatIdentity(e.Identity, e.Position)})
	m.resetCommitPositions(r)
}

func formatIdentity(i txn.Identity, at txn.Position) string {
	return fmt.Sprintf("%s, at timeline %d position %X", i, at.Timeline, at.LSN)
}

func sanitizeEntry(e txn.AuditEntry) txn.AuditEntry {
	for _, s := range []*string{&e.By.Principal, &e.By.Name, &e.By.Reason, &e.Resource, &e.Before,
		&e.After} {
		*s = sanitizeText(*s)
	}
	return e
}

// sanitizeText makes s safe to display: printable, valid UTF-8, at most txn.MaxReasonLen bytes.
func sanitizeText(s string) string {
	s = strings.Map(func(r rune) rune {
		if txn.IsPrintable(r) {
			return r
		}
		return utf8.RuneError
	}, s)
	if len(s) <= txn.MaxReasonLen {
		return s
	}
	end := txn.MaxReasonLen
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}
