package protocol

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/txn"
)

// handleBegin starts a transaction in memory and sends no message. Only the delegate plan writes a
// record at Begin. A transaction that is lost after only a Begin counts as rolled back.
func (m *Machine) handleBegin(e Begin) { m.replyIfError(e.Req, m.tryBegin(e)) }

func (m *Machine) tryBegin(e Begin) error {
	if !e.Request.ID.IsZero() {
		if len(e.Request.Attached) > 0 {
			return m.awaitRelease(e)
		}
		return m.enlist(e)
	}
	if err := m.cfg.validateBegin(e.Request); err != nil {
		return err
	}
	key := KeyOf(e.Request)
	if used, err := m.answerRepeatedKey(e, key); used {
		return err
	}
	if err := m.checkAdmission(e.Request); err != nil {
		return err
	}
	if m.nextSeq >= m.state.High || len(m.pendingHoles) > 0 {
		// Wait for the log. If the next sequence is not durably reserved, a restart could issue it
		// again. If a skipped range (HoleRecord) is not durable yet, a later sequence could be
		// mistaken for a sequence of a lost epoch.
		m.reserveSequences()
		m.parkedBegins = append(m.parkedBegins, e)
		return nil
	}
	timeout := cmp.Or(Instant(e.Request.Timeout), m.cfg.DefaultTimeout)
	t := &transaction{id: txn.NewID(m.state.Log, m.nextSeq), label: e.Request.Label,
		principal: e.Request.Principal,
		state:     txn.StateActive, begun: m.now, deadline: m.now + timeout, key: key,
		prefetched: e.Request.Ahead, client: e.Request.Client,
		clientAddress: e.Request.ClientAddress}
	m.nextSeq++
	if m.state.High-m.nextSeq < m.blockSize()/2 {
		m.reserveSequences()
	}
	m.addTransaction(t)
	m.adjustActive(t, 1)
	if !key.IsZero() {
		m.byKey[key.Hash] = t
	}
	e.Request.Part = ""
	if err := planOf(t.plan).enlist(m, t, e.Request); err != nil {
		return err
	}
	m.armTimer(t)
	m.maybeStartDelegate(t, e.Request.Delegate)
	m.replyToBegin(t, e)
	return nil
}

// replyToBegin replies with the caller's branches once all records that they need are durable.
func (m *Machine) replyToBegin(t *transaction, e Begin) {
	if t.pendingRecords == 0 {
		m.reply(Reply{Req: e.Req, Begun: m.describeBegun(t, e.Request.Part)})
		return
	}
	t.beginWaiters = append(t.beginWaiters, e.Req)
	m.pendingBegins[e.Req] = t
}

// enlist adds resources to a running transaction. If the calling process, identified by its part
// name, already has a branch at a resource, that branch is reused.
func (m *Machine) enlist(e Begin) error {
	r := e.Request
	t := m.findJoinable(r.ID)
	if t == nil {
		return m.notRunningError(r.ID, "enlist")
	}
	if t.enlistmentClosed {
		return txn.Refusef(txn.ReasonClosed, "transaction_id",
			"%s is being committed, and its set of branches is closed", t.id)
	}
	if err := validateText("part", r.Part, txn.MaxPartLen); err != nil {
		return err
	}
	if err := m.checkResources(r.Resources, t, r.Part); err != nil {
		return err
	}
	if err := planOf(t.plan).enlist(m, t, r); err != nil {
		return err
	}
	t.markUsed(m.now)
	m.replyToBegin(t, e)
	return nil
}

// findJoinable returns the transaction if it is undecided and not expired, or else nil. A decision
// that is not durable yet counts as undecided: an enlisting process must not treat it as final.
func (m *Machine) findJoinable(id txn.ID) *transaction {
	t := m.live[id]
	if t == nil || t.state == txn.StateDeciding || t.awaitsResourceDecision() ||
		t.isUndecided() && !t.isExpired(m.now) {
		return t
	}
	return nil
}

// hasBranch reports whether a part has a branch at a resource. Two parts must never share a branch:
// both would prepare it, and one vote would stand for the work of two.
func (t *transaction) hasBranch(rm RM, part string) bool {
	return slices.ContainsFunc(t.branches, func(b branch) bool {
		return b.rm == rm && b.part == part
	})
}

// hasParts reports whether t has branches of a process other than the client that began t.
func (t *transaction) hasParts() bool {
	return slices.ContainsFunc(t.branches, func(b branch) bool { return b.part != "" })
}

// describeBegun lists the branches that were enlisted under the given part name.
func (m *Machine) describeBegun(t *transaction, part string) *txn.Begun {
	b := &txn.Begun{ID: t.id, Delegate: t.delegateNo,
		Timeout: txn.Nanoseconds(int64(t.deadline - m.now))}
	for _, x := range t.branches {
		if x.part != part {
			continue
		}
		r := m.resources[x.rm-1]
		b.Branches = append(b.Branches, txn.Enlisted{
			Branch: x.no, Resource: r.Name, Name: txn.NameOf(t.id, x.no),
			At: cmp.Or(x.evidence, txn.Evidence{Identity: r.Identity,
				Position: txn.Position{Timeline: r.furthestPosition.Timeline}}),
		})
	}
	return b
}

// validateBegin returns an error for the first invalid field of r.
func (c Config) validateBegin(r txn.BeginRequest) error {
	if err := validateText("label", r.Label, txn.MaxLabelLen); err != nil {
		return err
	}
	switch limit := txn.Nanoseconds(int64(c.MaxTimeout)); {
	case len(r.Key) > txn.MaxKeyLen:
		return invalidFieldError("idempotency_key", "must be at most %d bytes (got %d)",
			txn.MaxKeyLen, len(r.Key))
	case r.Ahead && (r.Key != "" || r.Delegate != ""):
		return invalidFieldError("ahead", "must be false with an idempotency_key or a delegate")
	case r.Timeout < 0 || r.Timeout > limit:
		return invalidFieldError("timeout", "must be between 0s and %v (got %v)", limit, r.Timeout)
	}
	return nil
}

// checkAdmission returns an error if the machine cannot start the transaction now.
func (m *Machine) checkAdmission(r txn.BeginRequest) error {
	switch {
	case m.draining:
		return txn.Refusef(txn.ReasonShutdown, "", "the coordinator is shutting down")
	case !m.logHasRoom:
		return txn.Refusef(txn.ReasonLogFull, "",
			"the log is full, and its last space is for decisions")
	case m.active+len(m.parkedBegins) >= admissionLimit(m.cfg.MaxActive, r):
		return txn.Refusef(txn.ReasonOverloaded, "",
			"%d transactions are running, and %d is the limit", m.active, m.cfg.MaxActive)
	}
	if n := m.activeByClient[r.Principal]; r.Quota > 0 && n >= admissionLimit(r.Quota, r) {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d transactions of client %q are running, "+
			"and %d is its limit", n, r.Principal, r.Quota)
	}
	if r.Key != "" {
		if err := m.checkKeyCapacity(); err != nil {
			return err
		}
	}
	return m.checkResources(r.Resources, nil, "")
}

// checkResources returns an error for the first resource that cannot accept a branch now.
func (m *Machine) checkResources(names []string, t *transaction, part string) error {
	added := map[string]bool{}
	for _, name := range names {
		switch r, err := m.usableResource("resources", name); {
		case err != nil:
			return err
		case r.pending >= m.cfg.MaxPending:
			return txn.Refusef(txn.ReasonNotReady, "resources", "%d branches wait for %q to "+
				"finish them, and %d is the limit", r.pending, name, m.cfg.MaxPending).At(name)
		case t == nil || !t.hasBranch(r.RM, part):
			added[name] = true
		}
	}
	n := len(added)
	if t != nil {
		n += len(t.branches)
	}
	if n > txn.MaxBranches {
		return txn.Refusef(txn.ReasonTooMany, "resources",
			"a transaction must have at most %d branches (got %d)", txn.MaxBranches, n)
	}
	return nil
}

func validateResourceName(field, name string) error {
	if name == "" {
		return invalidFieldError(field, "a resource name must not be empty")
	}
	return validateText(field, name, txn.MaxResourceNameLen)
}

// validateText checks that a text for operators is printable and not too long.
func validateText(field, text string, maxLen int) error {
	switch {
	case len(text) > maxLen:
		return invalidFieldError(field, "must be at most %d bytes (got %d)", maxLen, len(text))
	case !isPrintable(text):
		return invalidFieldError(field, "%q contains non-printable characters", text)
	}
	return nil
}

func invalidFieldError(field, format string, args ...any) error {
	return txn.Refusef(txn.ReasonInvalid, field, format, args...)
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) &&
		!strings.ContainsFunc(s, func(r rune) bool { return !txn.IsPrintable(r) })
}
