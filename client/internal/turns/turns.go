// Package turns makes the helpers of a branch wait for each other, as their locks would without
// gavel. A session never waits for its own locks. "Turns" in clients/DESIGN.md has the
// rules.
//
// Work that is nested in a holder must pass, because the holder waits for it. A context shows a
// nested InTx, but not a Tx or a Conn. So a statement also counts as nested if its goroutine has
// taken the turn: that goroutine cannot continue the holder while it waits. If another goroutine
// continues the holder afterwards, the assumption was wrong, and the transaction fails.
package turns

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// IdleLimit is how long a holder may send nothing before a wait for it fails.
	IdleLimit = 5 * time.Second
	// claimLimit is how long a holder may send nothing before a claim that is awaited lapses.
	claimLimit = time.Second
)

// Turn is something that one helper at a time may use.
type Turn struct {
	Kind Kind
	// Name is a table, cursor, variable or key. It is empty if that is unknown.
	Name string
}

// Kind is the kind of a turn.
type Kind uint8

const (
	// Rows stands for locks on rows and tables, for temporary tables, and for constraints' modes.
	Rows Kind = iota
	// Advisory stands for advisory locks.
	Advisory
	// Session stands for MySQL's session variables. Nested work cannot pass.
	Session
	// Recovery is held by a Tx from its failed statement to its rollback.
	Recovery
	// Claim stands for the rows that a change has locked. It lapses, because most changes of one
	// table concern different rows.
	Claim
	// Variable stands for a user variable of MySQL. Nested work cannot use that name.
	Variable
	// LockedTable stands for row locks. Nested work cannot request them without waiting, as with
	// SKIP LOCKED, because the request would succeed.
	LockedTable
	// LockedKey is like LockedTable, for an advisory lock.
	LockedKey
)

// Request is a statement that may need turns. It belongs to one goroutine.
type Request struct {
	// Chain has the helpers to which the statement belongs.
	Chain []*Holder
	// Block is the innermost nested block of Chain, or nil.
	Block *Holder
	// Code names the statement in errors.
	Code string

	// passed has the holders outside Chain in which the statement is nested.
	passed    []*Holder
	goroutine string
	// queue is the queue whose head the request is, and queuedAt the time of its arrival there.
	queue    chan struct{}
	queuedAt time.Time
}

// LeaveQueue must be called after the last [Wait.Await] of the request.
func (r *Request) LeaveQueue() {
	if r.queue != nil {
		<-r.queue
		r.queue = nil
	}
}

// Goroutine identifies the goroutine of the statement, which must be the first caller.
func (r *Request) Goroutine() string {
	if r.goroutine == "" {
		r.goroutine = findGoroutine()
	}
	return r.goroutine
}

// AddRunning is called with 1 before the statement uses the connection, and with -1 afterwards.
func (r *Request) AddRunning(n int) {
	for _, h := range r.Chain {
		h.addRunning(n)
	}
	for _, h := range r.passed {
		h.addRunning(n)
	}
}

// hold is a turn that a helper has taken.
type hold struct {
	Turn
	holder *Holder
	// code and goroutine describe the statement that has taken the turn.
	code, goroutine string
	// hasYielded: another statement of the goroutine has passed. isRead: the holder has read the
	// table of its claim.
	hasYielded, isRead bool
	hasLapsed          atomic.Bool
}

// hasMoved reports whether the holder's request shows that a statement has passed wrongly.
func (h *hold) hasMoved(r *Request) bool { return h.hasYielded && h.goroutine != r.Goroutine() }

// Table has the turns of one branch. It belongs to the goroutine that holds the connection.
type Table struct {
	holds []*hold
	// queues has a value in a channel while its queue has a head. Only the head asks for the turn
	// again, because the end of each holder would otherwise wake all requests.
	queues map[queueKey]chan struct{}
}

// queueKey groups the requests that pass the same holders, so a head never delays nested work.
type queueKey struct {
	turn  Turn
	block *Holder
}

func (t *Table) newWait(r *Request, h *hold) *Wait {
	key := queueKey{h.Turn, r.Block}
	if t.queues == nil {
		t.queues = map[queueKey]chan struct{}{}
	}
	if t.queues[key] == nil {
		t.queues[key] = make(chan struct{}, 1)
	}
	return &Wait{h, r, t.queues[key]}
}

// Find returns a wait for a turn that the request needs and another helper holds, or nil.
func (t *Table) Find(r *Request, needs func(Turn) bool) (*Wait, error) {
	t.holds = slices.DeleteFunc(t.holds, func(h *hold) bool { return h.holder.HasEnded() })
	r.passed = nil
	var yielded []*hold
	for _, h := range t.holds {
		switch {
		case slices.Contains(r.Chain, h.holder):
			if h.Kind != Claim && h.holder == r.Chain[0] && h.hasMoved(r) {
				return nil, fmt.Errorf("the helper that began with %.80q has moved to another "+
					"goroutine, after its first goroutine has used what the helper holds; keep "+
					"each Tx in one goroutine", h.code)
			}
		case h.hasLapsed.Load():
		case h.goroutine != r.Goroutine():
			if needs(h.Turn) {
				return t.newWait(r, h), nil
			}
		case (h.Kind == Session || h.Kind == Variable && h.Name != "") && needs(h.Turn):
			return nil, fmt.Errorf("%.80q would run with the session state of the helper that "+
				"has sent %.80q; end that helper first", r.Code, h.code)
		case (h.Kind == LockedTable || h.Kind == LockedKey) && needs(h.Turn):
			return nil, fmt.Errorf("%.80q would get the locks that another open helper has taken "+
				"with %.80q; end that helper first", r.Code, h.code)
		default:
			r.passed = append(r.passed, h.holder)
			yielded = append(yielded, h)
		}
	}
	for _, h := range yielded {
		h.hasYielded = h.hasYielded || needs(h.Turn)
	}
	return nil, nil
}

// Take gives a turn to a holder, for which Find has returned no wait.
func (t *Table) Take(r *Request, holder *Holder, turn Turn) {
	for _, h := range t.holds {
		if h.holder == holder && h.Turn == turn {
			return
		}
	}
	t.holds = append(t.holds,
		&hold{Turn: turn, holder: holder, code: r.Code, goroutine: r.Goroutine()})
}

// Free takes the matching turns from a holder.
func (t *Table) Free(holder *Holder, matches func(Turn) bool) {
	t.holds = slices.DeleteFunc(t.holds, func(h *hold) bool {
		return h.holder == holder && matches(h.Turn)
	})
}

// CheckClaims returns an error if the request relies on a claim that has lapsed. use reports
// whether the statement has a name, and whether it reads the rows of that name.
func (t *Table) CheckClaims(r *Request, use func(name string) (hasName, reads bool)) error {
	for _, h := range t.holds {
		if h.Kind != Claim || !slices.Contains(r.Chain, h.holder) {
			continue
		}
		hasName, reads := use(h.Name)
		h.isRead = h.isRead || reads
		if hasName && h.isRead && (h.hasLapsed.Load() || h.hasMoved(r)) {
			return fmt.Errorf("another helper has changed %s while the helper that began with "+
				"%.80q was idle, so %.80q may not see its own rows; run the helpers in sequence",
				cmp.Or(h.Name, "rows"), h.code, r.Code)
		}
	}
	return nil
}

// Wait is a statement's wait for a turn.
type Wait struct {
	hold    *hold
	request *Request
	queue   chan struct{}
}

func (w *Wait) explainCancellation(ctx context.Context) error {
	return fmt.Errorf("%.80q was waiting for the helper that has sent %.80q: %w", w.request.Code,
		w.hold.code, ctx.Err())
}

// Await returns nil when the statement can ask again. The caller must not hold the connection.
func (w *Wait) Await(ctx context.Context) error {
	h, r, limit := w.hold, w.request, IdleLimit
	if h.Kind == Claim {
		limit = claimLimit
	}
	if r.queue != w.queue {
		r.LeaveQueue()
		r.queuedAt = time.Now()
		select {
		case w.queue <- struct{}{}:
			r.queue = w.queue
		case <-ctx.Done():
			return w.explainCancellation(ctx)
		}
	}
	timer := time.NewTimer(limit - time.Since(r.queuedAt))
	defer timer.Stop()
	for {
		select {
		case <-h.holder.ended:
			return nil
		case <-ctx.Done():
			return w.explainCancellation(ctx)
		case <-timer.C:
		}
		switch idle := h.holder.measureIdleTime(r.queuedAt); {
		case h.holder.HasEnded():
			return nil
		case idle < limit:
			timer.Reset(limit - idle)
		case h.Kind == Claim:
			h.hasLapsed.Store(true)
			return nil
		default:
			return fmt.Errorf("%.80q was waiting for the helper that has sent %.80q, and that "+
				"helper has been idle for %v; run the statement on the helper's Tx, or after it",
				r.Code, h.code, limit)
		}
	}
}
