package remote

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// A client that has just begun a transaction will probably begin another one like it. So the
// session prefetches that transaction from the coordinator, and the next Begin need not wait:
//
//	Begin ─┬─ one like it is prefetched ─▶ take it
//	       └─ none is ─▶ ask the coordinator, and wait
//	  then ─▶ prefetch another one, if two came within prefetchTTL
//
// A prefetch request is sent with the next message, usually the transaction's own Commit, and both
// responses arrive together. So it costs no extra message. The cache belongs to its session,
// because the next session may reach a different coordinator that does not know these transactions.
// In case the coordinator is the same, the next session rolls them back as unused.
const (
	// prefetchTTL is how long an unused prefetched transaction is kept. It is added to the
	// requested timeout.
	prefetchTTL = 500 * time.Millisecond
	// maxPrefetchGroups bounds the groups in the cache of a session.
	maxPrefetchGroups = 64
)

// prefetchCache holds the prefetched transactions. The lock of the session guards it.
type prefetchCache struct {
	groups map[string]*prefetchGroup
	// size counts the cached and requested transactions, up to wire.MaxSessionAhead.
	size int
	// timerArmed is true if the session's expiryTimer is set for the oldest transaction.
	timerArmed bool
	// wasUsed is true once a Begin has taken a transaction from the cache.
	wasUsed bool
}

// prefetchGroup holds the transactions with the same prefetchKey, oldest first.
type prefetchGroup struct {
	lastUsed time.Time
	// pausedUntil suspends prefetching after the coordinator refused it or ran short of slots.
	pausedUntil time.Time
	txs         []prefetchedTx
}

type prefetchedTx struct {
	begun       *gavelv1.BeginTransactionResponse
	requestedAt time.Time
}

// prefetchKey returns the cache key of a request, or "" if the request must reach the coordinator.
func prefetchKey(r txn.BeginRequest) string {
	if !r.ID.IsZero() || r.Key != "" || r.Delegate != "" {
		return ""
	}
	return r.Client + "\x00" + r.Label + "\x00" + r.Timeout.String() + "\x00" +
		strings.Join(r.Resources, "\x00")
}

// takePrefetched returns a prefetched transaction that matches r, or nil, and its age.
func (d *dispatcher) takePrefetched(
	r txn.BeginRequest,
) (*gavelv1.BeginTransactionResponse, time.Duration) {
	s, key := d.currentSession(), prefetchKey(r)
	if s == nil || key == "" {
		return nil, 0
	}
	begun, age := s.popPrefetched(key)
	if begun != nil {
		d.prefetch(s, key, r)
	}
	return begun, age
}

// maybePrefetch requests a transaction like the one that was just begun, if the client begins many
// of them.
func (d *dispatcher) maybePrefetch(r txn.BeginRequest, answer *gavelv1.BeginTransactionResponse) {
	s, key := d.currentSession(), prefetchKey(r)
	if s != nil && key != "" && answer.GetAhead() && !answer.GetAsk() && s.recordBegin(key) {
		d.prefetch(s, key, r)
	}
}

// currentSession is the session that takes calls, or nil.
func (d *dispatcher) currentSession() *session {
	if d.isInProcess() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.unaryOnly {
		return nil
	}
	return d.mu.session
}

// prefetch asks for a transaction with the next message, without waiting.
func (d *dispatcher) prefetch(s *session, key string, r txn.BeginRequest) {
	req := beginRequest(r)
	req.Ahead = true
	if r.Timeout != 0 {
		// The client's timeout starts only when it takes the transaction from the cache.
		req.Timeout = durationpb.New(r.Timeout + prefetchTTL)
	}
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Begin{Begin: req}}
	pc := &pendingCall{call: call, size: proto.Size(call)}
	pc.onReply = func(r reply) { s.storePrefetched(key, pc.sentAt, r) }
	s.mu.Lock()
	defer s.mu.Unlock()
	group := s.mu.prefetched.groups[key]
	if s.mu.state != sessionOpen || s.mu.prefetched.size == wire.MaxSessionAhead ||
		pc.size > wire.MaxSessionRequest || group == nil || time.Now().Before(group.pausedUntil) {
		return
	}
	s.mu.prefetched.size++
	s.enqueue(pc)
}

// recordBegin records a Begin, and reports whether the group was last used within prefetchTTL.
func (s *session) recordBegin(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, group := time.Now(), s.mu.prefetched.groups[key]
	if group == nil {
		if len(s.mu.prefetched.groups) == maxPrefetchGroups {
			s.mu.prefetched.evictIdleGroups(now)
		}
		if len(s.mu.prefetched.groups) == maxPrefetchGroups {
			return false
		}
		group = &prefetchGroup{}
		s.mu.prefetched.groups[key] = group
	}
	last := group.lastUsed
	group.lastUsed = now
	return now.Sub(last) < prefetchTTL
}

// evictIdleGroups removes the empty groups that were not used within prefetchTTL.
func (c *prefetchCache) evictIdleGroups(now time.Time) {
	for key, group := range c.groups {
		if len(group.txs) == 0 && now.Sub(group.lastUsed) >= prefetchTTL {
			delete(c.groups, key)
		}
	}
}

// popPrefetched takes the newest transaction of a group, so surplus transactions expire.
func (s *session) popPrefetched(key string) (*gavelv1.BeginTransactionResponse, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	group := s.mu.prefetched.groups[key]
	if s.mu.state != sessionOpen || group == nil || len(group.txs) == 0 {
		return nil, 0
	}
	now, last := time.Now(), group.txs[len(group.txs)-1]
	group.lastUsed = now
	age := now.Sub(last.requestedAt)
	if age >= prefetchTTL {
		return nil, 0 // The process was paused. The timer is about to expire the transaction.
	}
	group.txs = group.txs[:len(group.txs)-1]
	s.mu.prefetched.size--
	s.mu.prefetched.wasUsed = true
	return last.begun, age
}

// storePrefetched handles the response to a prefetch request. The caller holds the lock.
func (s *session) storePrefetched(key string, sentAt time.Time, r reply) {
	begun, now := r.answer.GetBegin(), time.Now()
	group := s.mu.prefetched.groups[key]
	if group != nil && (!begun.GetAhead() || begun.GetAsk()) {
		group.pausedUntil = now.Add(prefetchTTL)
	}
	switch {
	case begun == nil:
		s.mu.prefetched.size--
	case group == nil || now.Before(group.pausedUntil) || s.mu.state != sessionOpen ||
		now.Sub(sentAt) >= prefetchTTL:
		s.rollBackUnused(begun)
	default:
		group.txs = append(group.txs, prefetchedTx{begun, sentAt})
		if !s.mu.prefetched.timerArmed {
			s.mu.prefetched.timerArmed = true
			s.expiryTimer.Reset(prefetchTTL)
		}
	}
}

// rollBackUnused queues the rollback of an unused transaction. The caller holds the lock.
func (s *session) rollBackUnused(begun *gavelv1.BeginTransactionResponse) {
	s.mu.prefetched.size--
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Rollback{
		Rollback: &gavelv1.RollbackTransactionRequest{
			TransactionId: begun.GetTransactionId(), Unused: true}}}
	s.enqueue(&pendingCall{call: call, size: proto.Size(call), onReply: func(reply) {}})
	s.wakeSender()
}

// submitUnawaited reports whether it has queued a call whose response is ignored. The call counts
// as a prefetched transaction, so such calls are limited, and Close waits for them.
//
// Only a client that prefetches queues calls. A short job may exit before the call is sent, and the
// coordinator counts the expiry of a transaction as a failure unless it was prefetched.
func (s *session) submitUnawaited(call *gavelv1.SessionCall) bool {
	body, err := proto.Marshal(call)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || len(body) > wire.MaxSessionRequest || s.mu.state != sessionOpen ||
		!s.mu.prefetched.wasUsed || s.mu.prefetched.size >= wire.MaxSessionAhead {
		return false
	}
	s.mu.prefetched.size++
	s.enqueue(&pendingCall{call: call, size: len(body),
		onReply: func(reply) { s.mu.prefetched.size-- }})
	s.wakeSender()
	return true
}

// expirePrefetched rolls back transactions prefetched up to a given time. The caller holds the
// lock.
func (s *session) expirePrefetched(before time.Time) {
	var oldest time.Time
	for _, group := range s.mu.prefetched.groups {
		n := slices.IndexFunc(group.txs, func(tx prefetchedTx) bool {
			return tx.requestedAt.After(before)
		})
		if n < 0 {
			n = len(group.txs)
		}
		for _, tx := range group.txs[:n] {
			s.rollBackUnused(tx.begun)
		}
		group.txs = slices.Delete(group.txs, 0, n)
		if len(group.txs) > 0 && (oldest.IsZero() || group.txs[0].requestedAt.Before(oldest)) {
			oldest = group.txs[0].requestedAt
		}
	}
	if s.mu.prefetched.timerArmed = !oldest.IsZero(); s.mu.prefetched.timerArmed {
		s.expiryTimer.Reset(time.Until(oldest.Add(prefetchTTL)))
	}
}

// drainTimeout limits how long Close waits for the rollback of prefetched transactions. Any that
// remain expire at the coordinator.
const drainTimeout = 200 * time.Millisecond

// drainPrefetched rolls back the prefetched transactions and drains the session.
func (d *dispatcher) drainPrefetched() {
	s := d.currentSession()
	if s == nil || !s.hasPrefetched() {
		return
	}
	s.startDrain()
	timer := time.NewTimer(drainTimeout)
	defer timer.Stop()
	select {
	case <-s.done:
	case <-timer.C:
	}
}

func (s *session) hasPrefetched() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.prefetched.size > 0
}

// discardPrefetched ends all prefetched transactions, and drops the requests for more. The caller
// holds the lock.
func (s *session) discardPrefetched() {
	for _, pc := range s.mu.queue {
		if pc.call.GetBegin().GetAhead() && s.mu.pending[pc.call.Id] == pc {
			delete(s.mu.pending, pc.call.Id)
			s.mu.prefetched.size--
		}
	}
	s.expirePrefetched(time.Now())
}

// handleExpiryTimer rolls back the prefetched transactions older than prefetchTTL.
func (s *session) handleExpiryTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.state != sessionClosed {
		s.expirePrefetched(time.Now().Add(-prefetchTTL))
	}
}

// discardLeftovers rolls back the transactions left in a broken session's cache.
func (s *session) discardLeftovers(previous *session) {
	previous.mu.Lock()
	groups := previous.mu.prefetched.groups
	previous.mu.prefetched.groups = map[string]*prefetchGroup{}
	previous.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range groups {
		for _, tx := range group.txs {
			s.mu.prefetched.size++
			s.rollBackUnused(tx.begun)
		}
	}
}
