package pgxtx

import "time"

// WithSpareConn lends a connection although the pool is full.
var WithSpareConn = (*DB).withSpareConn

// Waiting returns how many members wait for a transaction, and how many for a lock.
func (g *Group) Waiting() (queued, parked int) {
	g.queue.mu.Lock()
	defer g.queue.mu.Unlock()
	return len(g.queue.waiting), len(g.queue.parked)
}

// WaitLongForReplicas keeps a stalled machine from sending the reads of db to the primary.
func WaitLongForReplicas(db *DB) *DB {
	db.replicaTimeout = time.Minute
	return db
}

// AgeParked makes the parked members look as if they were called earlier.
func (g *Group) AgeParked(by time.Duration) {
	g.queue.mu.Lock()
	defer g.queue.mu.Unlock()
	for _, r := range g.queue.parked {
		r.calledAt = r.calledAt.Add(-by)
	}
}
