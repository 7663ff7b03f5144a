package sqlresource

import (
	"errors"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Past holds the expected identity and the highest known position of a database. Each new
// connection is checked against both.
type Past struct {
	mu     sync.Mutex
	expect txn.Identity
	seen   txn.Position
}

// Held describes a database that is not the expected one. The HeldError of each adapter has the
// same fields.
type Held struct {
	Resource        string
	Expected, Found struct {
		txn.Identity
		txn.Position
	}
}

// Compare returns nil if the server may be used, or else the mismatch. If no identity is
// registered, the first server's identity is adopted. Compare does not record the position; see
// [Past.Learn].
//
// before is the highest position that was known when the query was sent. The position is compared
// with before, because responses to concurrent queries can arrive out of order. The timeline is
// compared with the latest known timeline, because a server on an older timeline is a former
// primary.
func (p *Past) Compare(
	resource string, identity txn.Identity, now, before txn.Position,
) *Held {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.compareLocked(resource, identity, now, before)
}

// Admit atomically calls Compare and, on success, Learn. Otherwise a newly registered database
// could inherit the position of the previous database.
func (p *Past) Admit(resource string, identity txn.Identity, now, before txn.Position) *Held {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.compareLocked(resource, identity, now, before)
	if held == nil {
		p.advanceLocked(now)
	}
	return held
}

func (p *Past) compareLocked(
	resource string, identity txn.Identity, now, before txn.Position,
) *Held {
	if p.expect.IsZero() {
		p.expect = identity
	}
	if identity == p.expect && !now.Before(before) && now.Timeline >= p.seen.Timeline {
		return nil
	}
	held := &Held{Resource: resource}
	held.Expected.Identity, held.Expected.Position = p.expect, p.seen
	held.Found.Identity, held.Found.Position = identity, now
	return held
}

// Learn records a position. The position must be durable at the server, or the server would look
// like a restored backup after a crash.
func (p *Past) Learn(at txn.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advanceLocked(at)
}

func (p *Past) advanceLocked(at txn.Position) {
	if p.seen.Before(at) {
		p.seen = at
	}
}

// Known returns the expected identity and the highest position seen so far.
func (p *Past) Known() (txn.Identity, txn.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.expect, p.seen
}

func (p *Past) reset(identity txn.Identity, seen txn.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expect, p.seen = identity, seen
}

// heldError marks an adapter's error about a database that is not the expected one.
type heldError struct {
	error

	found txn.Identity
}

func (e *heldError) Unwrap() error { return e.error }

// FoundIdentity lets the coordinator distinguish a replaced database from an outage.
func (e *heldError) FoundIdentity() txn.Identity { return e.found }

// Refuse marks err as an identity or position mismatch. Calls that fail with the marked error
// report their branches as Held. found is the identity of the database that has answered.
func Refuse(err error, found txn.Identity) error { return &heldError{err, found} }

// heldFindings reports all unanswered branches as Held if err was marked by [Refuse].
func heldFindings(findings []participant.Finding, err error) ([]participant.Finding, error) {
	held, ok := errors.AsType[*heldError](err)
	if !ok {
		if err != nil {
			return nil, err
		}
		return findings, nil
	}
	for i := range findings {
		if !Answered(findings[i]) {
			findings[i] = participant.Finding{Standing: txn.StandingHeld, Reason: held.Error()}
		}
	}
	return findings, nil
}

// Answered reports whether the finding has a result other than Unknown.
func Answered(f participant.Finding) bool { return f.Standing != txn.StandingUnknown }
