// Package presence finds the clients that have died or fallen silent.
//
// While a client has transactions, it keeps making overlapping KeepAlive calls. The coordinator
// holds each call for about a second, so the death of a process breaks a call:
//
//	present ── a call breaks, and no call follows within DeadAfter ──▶ dead
//	        └─ a call returns, and no call follows ──────────────────▶ silent
//
// Silence proves less. A blocked event loop or a paused process looks like a lost host. A client
// that has begun a transaction, but has never called, is also silent.
package presence

import (
	"sync"
	"time"
)

// DeadAfter is the time that a client has to reconnect after a broken call.
const DeadAfter = 2 * time.Second

// maxClients limits the memory of a Tracker. Further clients stay unknown.
const maxClients = 100_000

// Tracker records the calls of clients. The zero value is ready, and safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	clients map[string]*client
}

type client struct {
	// calls numbers the calls. Only the latest call counts, because a proxy may report the end of
	// an older connection late.
	calls     uint64
	isPresent bool
	absence   Absence
}

// Absence describes a client without a running call.
type Absence struct {
	// For is the time since the end of the last call, or since the last Begin.
	For time.Duration
	// IsDead means that the last call broke.
	IsDead bool
}

func (t *Tracker) findOrAddLocked(id string) *client {
	if t.clients == nil {
		t.clients = map[string]*client{}
	}
	c := t.clients[id]
	if c == nil {
		if c = new(client); len(t.clients) < maxClients {
			t.clients[id] = c
		}
	}
	return c
}

// RecordBegin records that a client has begun a transaction. A dead client stays dead, because its
// request may have been in flight.
func (t *Tracker) RecordBegin(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.findOrAddLocked(id); !c.absence.IsDead {
		c.absence.For = 0
	}
}

// StartCall records a call of a client. The result records the end of that call.
func (t *Tracker) StartCall(id string) (end func(isBroken bool)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.findOrAddLocked(id)
	call := c.calls + 1
	*c = client{calls: call, isPresent: true}
	return func(isBroken bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if c.calls == call {
			c.isPresent, c.absence.IsDead = false, isBroken
		}
	}
}

// Advance lets time pass, and returns the clients that have been absent for at least DeadAfter. The
// Tracker reads no clock, so a pause of the coordinator does not count against its clients.
func (t *Tracker) Advance(d time.Duration) map[string]Absence {
	t.mu.Lock()
	defer t.mu.Unlock()
	absent := map[string]Absence{}
	for id, c := range t.clients {
		if c.isPresent {
			continue
		}
		if c.absence.For += d; c.absence.For >= DeadAfter {
			absent[id] = c.absence
		}
	}
	return absent
}

// IsAbsent reports whether a client that Advance has returned is still absent.
func (t *Tracker) IsAbsent(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isAbsentLocked(id)
}

// Forget makes a client unknown, unless the client has returned.
func (t *Tracker) Forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isAbsentLocked(id) {
		delete(t.clients, id)
	}
}

func (t *Tracker) isAbsentLocked(id string) bool {
	c := t.clients[id]
	return c != nil && c.absence.For >= DeadAfter
}
