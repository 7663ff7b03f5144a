package protocol

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/gavel-tx/gavel/txn"
)

// lockWorld is a machine with sessions that want two locks, and what they believe.
type lockWorld struct {
	*rapid.T
	m       *Machine
	durable []Record
	pending []Append
	now     Instant
	req     ReqID
	asked   map[ReqID]LockCall
	// queues are the sessions that wait for each lock, in the order of their first calls.
	queues map[string][]string
	// absent are sessions that have cancelled a call. One that is back soon has kept its place, so
	// it is left out of the queues.
	absent map[string]bool
	// holders are those of the records, durable or not.
	holders map[string]string
	// has is the newest answer about each lock.
	has map[string]belief
	// ended are the tokens whose holders were answered that their locks are lost or released.
	ended map[uint64]bool
}

// belief is what a session knows of its lock.
type belief struct {
	session string
	token   uint64
	until   Instant
	// released: it has asked for the release since.
	released bool
}

// TestLocksRule: whatever is asked, and wherever the coordinator crashes, tokens rise, at most one
// session has a lock, the queue is fair, and a lock that has ended does not come back.
func TestLocksRule(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &lockWorld{T: t, has: map[string]belief{}, ended: map[uint64]bool{}}
		w.open()
		t.Repeat(map[string]func(*rapid.T){
			"acquire": func(*rapid.T) { w.call(LockAcquire) },
			"renew":   func(*rapid.T) { w.call(LockRenew) },
			"release": func(*rapid.T) { w.call(LockRelease) },
			"tick": func(t *rapid.T) {
				w.now += Instant(rapid.IntRange(0, 7).Draw(t, "seconds")) * second
				w.m.Step(Tick{Now: w.now})
			},
			"persist": func(t *rapid.T) {
				w.persist(rapid.IntRange(0, len(w.pending)).Draw(t, "n"))
			},
			"cancel": func(*rapid.T) { w.cancel() },
			"crash":  func(*rapid.T) { w.crash() },
			"":       func(*rapid.T) { w.take() },
		})
	})
}

func (w *lockWorld) open() {
	state := NewState(testLog)
	for _, r := range w.durable {
		if err := state.Apply(r); err != nil {
			w.Fatal(err)
		}
	}
	w.m, w.pending, w.now = New(state, Config{}, 0), nil, 0
	w.asked, w.queues = map[ReqID]LockCall{}, map[string][]string{}
	w.holders, w.absent = map[string]string{}, map[string]bool{}
	for _, r := range state.Locks() {
		w.holders[r.Name] = r.Session
		if w.ended[r.Token] {
			w.Fatalf("%s is held with %d again, which had ended", r.Name, r.Token)
		}
	}
}

// crash keeps some of the appends that were not known to be durable. No time passes meanwhile.
func (w *lockWorld) crash() {
	n := rapid.IntRange(0, len(w.pending)).Draw(w.T, "kept")
	for _, a := range w.pending[:n] {
		w.durable = append(w.durable, a.Record)
	}
	for name, b := range w.has {
		b.until -= w.now
		w.has[name] = b
	}
	w.open()
}

func (w *lockWorld) persist(n int) {
	for _, a := range w.pending[:n] {
		w.durable = append(w.durable, a.Record)
		w.m.Step(Persisted{Index: a.Index})
	}
	w.pending = w.pending[n:]
}

func (w *lockWorld) call(act LockAct) {
	w.req++
	name := rapid.SampledFrom([]string{"x", "x", "x", "y"}).Draw(w.T, "name")
	r := txn.LockRequest{Name: name,
		Session: fmt.Sprintf("%016d", rapid.IntRange(1, 3).Draw(w.T, "session"))}
	if act == LockAcquire {
		r.Wait = txn.Nanoseconds(int64(rapid.IntRange(0, 30).Draw(w.T, "wait")) * int64(second))
	}
	r.TTL = txn.Nanoseconds(int64(rapid.SampledFrom([]int{1, 6, 9}).Draw(w.T, "ttl")) *
		int64(second))
	if b := w.has[name]; act != LockAcquire && b.session == r.Session {
		r.Token = b.token
		b.released = b.released || act == LockRelease
		w.has[name] = b
	}
	e := LockCall{Req: w.req, Act: act, Request: r}
	w.asked[w.req] = e
	if act == LockAcquire && w.holders[name] != r.Session && !w.absent[r.Session] &&
		!slices.Contains(w.queues[name], r.Session) {
		w.queues[name] = append(w.queues[name], r.Session)
	}
	w.m.Step(e)
}

func (w *lockWorld) cancel() {
	if e, ok := w.asked[w.req]; ok {
		w.m.Step(Cancel{Of: e})
		delete(w.asked, e.Req)
		w.absent[e.Request.Session] = true
		for name, q := range w.queues {
			w.queues[name] = slices.DeleteFunc(q, func(s string) bool { return w.absent[s] })
		}
	}
}

// leave takes a caller out of the queue. A later call of its session has kept the place.
func (w *lockWorld) leave(e LockCall) {
	delete(w.asked, e.Req)
	for _, other := range w.asked {
		if other.Act == LockAcquire && other.Request.Name == e.Request.Name &&
			other.Request.Session == e.Request.Session {
			return
		}
	}
	q := w.queues[e.Request.Name]
	w.queues[e.Request.Name] = slices.DeleteFunc(q, func(s string) bool {
		return e.Act == LockAcquire && s == e.Request.Session
	})
}

// take judges what the machine says.
func (w *lockWorld) take() {
	r := w.m.Ready()
	w.pending = append(w.pending, r.Appends...)
	for _, rep := range r.Replies {
		if e, waits := w.asked[rep.Req]; waits && rep.Err != nil {
			w.leave(e)
		}
	}
	for _, a := range r.Appends {
		w.written(a.Record)
	}
	for _, rep := range r.Replies {
		if e, waits := w.asked[rep.Req]; waits {
			if rep.Lock != nil {
				w.told(e, *rep.Lock)
			} else if rep.Err == nil || txn.ReasonOf(rep.Err) == txn.ReasonLockLost {
				w.ended[e.Request.Token] = true
			}
			w.leave(e)
		}
	}
}

// written wants the first in the queue to follow the last holder.
func (w *lockWorld) written(r Record) {
	switch r := r.(type) {
	case UnlockRecord:
		delete(w.holders, r.Name)
	case LockRecord:
		q := w.queues[r.Name]
		switch {
		case w.holders[r.Name] == r.Session:
			return
		case w.holders[r.Name] != "":
			w.Fatalf("%s is granted to %s, and held by %s", r.Name, r.Session, w.holders[r.Name])
		case w.absent[r.Session]:
		case len(q) == 0 || q[0] != r.Session:
			w.Fatalf("%s is granted to %s before %q", r.Name, r.Session, q)
		default:
			w.queues[r.Name] = q[1:]
		}
		w.holders[r.Name] = r.Session
	}
}

func (w *lockWorld) told(e LockCall, l txn.Lock) {
	before, session := w.has[l.Name], e.Request.Session
	if l.Token != before.token {
		switch {
		case l.Token <= before.token:
			w.Fatalf("%s is granted with %d after %d", l.Name, l.Token, before.token)
		case before.until > w.now && !before.released:
			w.Fatalf("%s is granted to %s, and %s has it for another %d", l.Name, session,
				before.session, before.until-w.now)
		}
		before = belief{}
	} else if session != before.session {
		w.Fatalf("%s and %s have %s with one token", session, before.session, l.Name)
	}
	w.has[l.Name] = belief{session, l.Token, w.now + Instant(l.Left), before.released}
}
