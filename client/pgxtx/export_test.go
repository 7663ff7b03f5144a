package pgxtx

// WithSpareConn lends a connection although the pool is full.
var WithSpareConn = (*DB).withSpareConn

// Waiting returns how many members wait for a transaction, and how many for a lock.
func (g *Group) Waiting() (queued, parked int) {
	g.queue.mu.Lock()
	defer g.queue.mu.Unlock()
	return len(g.queue.waiting), len(g.queue.parked)
}
