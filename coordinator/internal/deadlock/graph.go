// Package deadlock detects deadlocks across databases. Each database sees only its own part of a
// cycle:
//
//	bank_a:  T1 ──waits for a row of──▶ T2
//	bank_b:  T2 ──waits for a row of──▶ T1
//
// Client processes report the lock waits of their transactions. The victim of a cycle is its
// youngest transaction, which has done the least work. The graph is not durable: after a restart,
// the processes report again.
//
// # Trust
//
// The holder of a lock is reported either by the waiting process or by the database, which the
// coordinator queries with its own account:
//
//	known from  the holder may belong to
//	a process   the same client only; otherwise a client could abort other clients' work
//	a database  any client
//
// A database identifies a lock holder by a mark that only the holder's session can set: a tag, a
// user lock, or the name of a prepared branch. A lying client can therefore abort another client's
// transaction only if that transaction waits, directly or transitively, for a lock that the lying
// client really holds. The lying client could make that transaction fail anyway by keeping the
// lock. A client learns only the ids and resources of other clients' transactions in its cycle.
package deadlock

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// minCycleAge is how long a cycle must last, because the end of a wait may be reported late.
	minCycleAge = 100 * time.Millisecond
	// maxWaits bounds the waits in memory. Further waits are ignored.
	maxWaits = 10_000
	// maxSearchSteps bounds the search for one cycle.
	maxSearchSteps = 10_000
)

// Graph is the wait-for graph. The zero value is ready to use. It is safe for concurrent use.
type Graph struct {
	mu sync.Mutex
	// waits is indexed by transaction. size and waitsByClient count the waits.
	waits         map[txn.ID][]*wait
	size          int
	waitsByClient map[string]int
	// owners maps each reported session to its transaction, with a reference count.
	owners map[session]*sessionOwner
	// pollers has an entry for each resource at which a transaction waits.
	pollers map[string]*poller
}

// Wait is a lock wait, as reported by a process of the waiting transaction.
type Wait struct {
	txn.LockWait

	// Client is the reporting client. It must be authorized for the transaction.
	Client string
	// Branches lists the transaction's branches, for the queries to resources.
	Branches []Branch
	// Overseer, if not nil, is polled for the transactions that hold the lock.
	Overseer participant.Overseer
}

// Branch is a branch of a waiting transaction at a resource.
type Branch struct {
	Resource string
	Name     txn.Name
}

// session identifies a database session that a client has reported.
type session struct {
	client, resource string
	number           uint32
}

type sessionOwner struct {
	id txn.ID
	// since is when the transaction got the session.
	since time.Time
	waits int
}

type wait struct {
	Wait

	// reportedAt is when the client reported Holders.
	reportedAt time.Time
	// verifiedHolders lists the lock holders that the resource reported at polledAt. needsSearch is
	// set for a new wait, for a new holder, and while a cycle persists.
	verifiedHolders []txn.ID
	polledAt        time.Time
	needsSearch     bool
	// deadlock receives the deadlock if this wait is chosen as the victim.
	deadlock chan *txn.Deadlock
}

// Await registers a wait, and returns the deadlock if the transaction is chosen as a victim. It
// returns nil when ctx is done, when closed is closed, or immediately if the client has too many
// waits. The caller must cancel ctx when the transaction stops waiting.
func (g *Graph) Await(ctx context.Context, closed <-chan struct{}, report Wait) *txn.Deadlock {
	w := &wait{Wait: report, reportedAt: time.Now(), needsSearch: true,
		deadlock: make(chan *txn.Deadlock, 1)}
	if !g.addWait(w) {
		return nil
	}
	defer g.removeWait(w)
	var pollTicks <-chan time.Time
	if w.Overseer != nil {
		ticker := time.NewTicker(pollEvery)
		defer ticker.Stop()
		pollTicks = ticker.C
		g.pollBlockers(ctx, w)
	}
	for {
		if cycle := g.findCycle(w); cycle != nil && pause.For(ctx, minCycleAge) {
			g.breakCycle(cycle)
		}
		select {
		case d := <-w.deadlock:
			return d
		case <-ctx.Done():
			return nil
		case <-closed:
			return nil
		case <-pollTicks:
			g.pollBlockers(ctx, w)
		}
	}
}

// addWait adds a wait, and reports false at the client's limit. The limit is the remaining capacity
// of the graph, so one client cannot fill the graph.
func (g *Graph) addWait(w *wait) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waitsByClient[w.Client] >= maxWaits-g.size {
		return false
	}
	if g.waits == nil {
		g.waits, g.owners = map[txn.ID][]*wait{}, map[session]*sessionOwner{}
		g.waitsByClient, g.pollers = map[string]int{}, map[string]*poller{}
	}
	g.size++
	g.waitsByClient[w.Client]++
	if g.pollers[w.Resource] == nil {
		g.pollers[w.Resource] = newPoller()
	}
	g.pollers[w.Resource].waits++
	g.waits[w.ID] = append(g.waits[w.ID], w)
	for _, reported := range w.Sessions {
		s := session{w.Client, reported.Resource, reported.Session}
		if o := g.owners[s]; o == nil || o.id != w.ID {
			// The session's previous transaction, if any, has ended.
			g.owners[s] = &sessionOwner{id: w.ID, since: w.reportedAt.Add(-reported.Age)}
		}
		g.owners[s].waits++
	}
	return true
}

func (g *Graph) removeWait(w *wait) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.size--
	if g.waitsByClient[w.Client]--; g.waitsByClient[w.Client] == 0 {
		delete(g.waitsByClient, w.Client)
	}
	if p := g.pollers[w.Resource]; p.waits == 1 {
		delete(g.pollers, w.Resource)
	} else {
		p.waits--
	}
	isSame := func(other *wait) bool { return other == w }
	if g.waits[w.ID] = slices.DeleteFunc(g.waits[w.ID], isSame); len(g.waits[w.ID]) == 0 {
		delete(g.waits, w.ID)
	}
	for _, reported := range w.Sessions {
		s := session{w.Client, reported.Resource, reported.Session}
		if o := g.owners[s]; o != nil && o.id == w.ID {
			if o.waits--; o.waits == 0 {
				delete(g.owners, s)
			}
		}
	}
}

// findCycle returns a cycle that begins with w, or nil. It searches only if w.needsSearch is set.
func (g *Graph) findCycle(w *wait) []*wait {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !w.needsSearch {
		return nil
	}
	search := cycleSearch{g: g, first: w, visited: map[*wait]bool{}, stepsLeft: maxSearchSteps}
	cycle := search.visitWait(w)
	w.needsSearch = cycle != nil // The cycle persists if its victim does not react.
	return cycle
}

// cycleSearch is a depth-first search for a path back to the first wait.
type cycleSearch struct {
	g         *Graph
	first     *wait
	visited   map[*wait]bool
	stepsLeft int
}

func (s *cycleSearch) visitWait(w *wait) []*wait {
	for _, h := range w.Holders {
		if rest := s.followEdge(w, s.g.resolveHolder(w, h), false); rest != nil {
			return rest
		}
	}
	for _, id := range w.verifiedHolders {
		if rest := s.followEdge(w, id, true); rest != nil {
			return rest
		}
	}
	return nil
}

// followEdge follows the edge from w to the lock holder id. An edge that no resource has verified
// leads only to waits of the same client.
func (s *cycleSearch) followEdge(w *wait, id txn.ID, isVerified bool) []*wait {
	// Only a resource can report a cycle of one wait; see participant.Overseer.
	if id.IsZero() || id == w.ID && (!isVerified || !w.Ending) {
		return nil
	}
	if id == s.first.ID && (isVerified || s.first.Client == w.Client) {
		return []*wait{w}
	}
	for _, next := range s.g.waits[id] {
		if s.visited[next] || s.stepsLeft == 0 || !isVerified && next.Client != w.Client {
			continue
		}
		s.visited[next] = true
		s.stepsLeft--
		if rest := s.visitWait(next); rest != nil {
			return append([]*wait{w}, rest...)
		}
	}
	return nil
}

// resolveHolder returns the transaction of a lock holder, or zero. It ignores a transaction that
// got the pooled session after the wait was reported, because w never waited for that transaction.
func (g *Graph) resolveHolder(w *wait, h txn.LockHolder) txn.ID {
	if !h.ID.IsZero() {
		return h.ID
	}
	o := g.owners[session{w.Client, w.Resource, h.Session}]
	if o != nil && !o.since.After(w.reportedAt) {
		return o.id
	}
	return txn.ID{}
}

// breakCycle notifies the victim if all waits of the cycle still exist. A wait with Ending set is
// chosen only if all waits have Ending set.
func (g *Graph) breakCycle(cycle []*wait) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := 0
	for i, w := range cycle {
		if !g.hasWait(w) {
			return
		}
		victim := cycle[at]
		if victim.Ending && !w.Ending ||
			victim.Ending == w.Ending && w.ID.Seq() > victim.ID.Seq() {
			at = i
		}
	}
	d := &txn.Deadlock{}
	for i := range cycle {
		d.Waits = append(d.Waits, cycle[(at+i)%len(cycle)].redactFor(cycle[at].Client))
	}
	select {
	case cycle[at].deadlock <- d:
	default: // The wait is already the victim of another cycle.
	}
}

// redactFor returns the fields of the wait that the client may see.
func (w *wait) redactFor(client string) txn.LockWait {
	if w.Client == client {
		return w.LockWait
	}
	return txn.LockWait{ID: w.ID, Resource: w.Resource, Ending: w.Ending}
}

func (g *Graph) hasWait(w *wait) bool { return slices.Contains(g.waits[w.ID], w) }
