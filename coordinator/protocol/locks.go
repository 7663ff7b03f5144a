package protocol

import (
	"cmp"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/txn"
)

// This file connects the machine with its table of named locks. Package locktable has the rules.

// LockCall is a request about a named lock. Principal identifies the calling client.
type LockCall struct {
	Req       ReqID
	Act       LockAct
	Request   txn.LockRequest
	Principal string
}

// LockAct is the operation of a LockCall.
type LockAct uint8

// The lock operations. LockRelease without a token ends both the session's grant and its wait.
const (
	LockAcquire LockAct = iota
	LockRenew
	LockRelease
)

// Locks returns up to limit held locks, sorted by name. It includes a lock if the name starts with
// prefix and sorts later than the argument "after", and if show returns true for the holder's
// principal.
func (m *Machine) Locks(
	prefix, after string, limit int, show func(principal string) bool,
) []txn.Lock {
	return m.locks.List(prefix, after, limit, show)
}

// LockQueues returns locks whose grants are durable, with their waiters. Only holders and waiters
// of the clients that show selects are listed.
func (m *Machine) LockQueues(
	r txn.LockQueueRequest, show func(principal string) bool,
) []txn.LockQueue {
	return m.locks.ListQueues(r, show)
}

// CountLocks returns how many locks are held, and how many callers wait for one.
func (m *Machine) CountLocks() (held, waiting int) { return len(m.state.locks), m.locks.Waiting() }

func newLockTable(s *State, cfg Config, now Instant) *locktable.Table {
	var held []locktable.Grant
	for _, r := range s.Locks() {
		held = append(held, r.grant())
	}
	return locktable.New(locktable.Config{Log: s.Log, MaxLocks: cfg.MaxLocks,
		MaxQueue: cfg.MaxLockWaiters, MaxWaiting: cfg.MaxActive, MaxHolderCalls: cfg.MaxWaiters},
		held, s.lastToken, locktable.Instant(now))
}

func (e LockCall) step(m *Machine) {
	c := locktable.Call{LockRequest: e.Request, Req: locktable.ReqID(e.Req), Principal: e.Principal}
	err := e.validate()
	switch {
	case err != nil:
	case e.Act == LockRenew:
		err = m.locks.Renew(c)
	case e.Act == LockRelease:
		err = m.locks.Release(c)
	case c.ID.IsZero():
		err = m.locks.Acquire(c, nil)
	default:
		// All clients that take part in the transaction count as the same holder.
		c.Principal = m.Principal(c.ID)
		err = m.locks.Acquire(c, m.checkCanLock(c.ID))
	}
	m.flushLocks()
	m.replyIfError(e.Req, err)
}

// flushLocks applies the output of the lock table. It must follow each call that produces output.
func (m *Machine) flushLocks() {
	ready := m.locks.Ready()
	for _, r := range ready.Records {
		if r.Unlock {
			m.append(UnlockRecord{Name: r.Grant.Name, Token: r.Grant.Token}, r.Forced)
		} else {
			m.append(lockRecordOf(r.Grant), r.Forced)
		}
	}
	for _, r := range ready.Replies {
		m.replyOrAwaitProof(Reply{Req: ReqID(r.Req), Lock: r.Lock, Err: r.Err}, r.NeedsProof)
	}
}

func (m *Machine) checkCanLock(id txn.ID) error {
	switch t := m.findJoinable(id); {
	case t == nil:
		return m.notRunningError(id, "lock for")
	case t.state != txn.StateActive:
		return lockingClosedError(id)
	}
	return nil
}

func lockingClosedError(id txn.ID) error {
	return txn.Refusef(txn.ReasonClosed, "transaction_id",
		"%s is being committed or rolled back, and takes no more locks", id)
}

// endLockWaits cancels the lock waits of a transaction that starts to commit or roll back.
func (m *Machine) endLockWaits(id txn.ID) {
	if m.locks.HasLocks(id) {
		m.locks.EndWaits(id, lockingClosedError(id))
		m.flushLocks()
	}
}

func (m *Machine) releaseLocks(id txn.ID) {
	m.locks.ReleaseAll(id)
	m.flushLocks()
}

// releaseOrphanLocks runs at startup, and releases the locks of aborted and ended transactions.
func (m *Machine) releaseOrphanLocks() {
	for _, r := range m.state.Locks() {
		t := m.live[r.ID]
		if !r.ID.IsZero() &&
			(t == nil || t.state == txn.StateHeuristic && m.leftToOperator[r.ID] == nil) {
			m.releaseLocks(r.ID)
		}
	}
}

func (e LockCall) validate() error {
	r := e.Request
	if err := validateLockName(r); err != nil {
		return err
	}
	switch {
	case e.Act == LockRelease:
		return validateSessionLock(r)
	case e.Act == LockRenew:
		return cmp.Or(validateTTL(r), validateSessionLock(r))
	case (r.Session == "") == r.ID.IsZero():
		return invalidFieldError("session", "must be set if, and only if, transaction_id is not")
	case r.Wait < 0 || r.Wait > txn.MaxLockWait:
		return invalidFieldError("wait", "must be between 0s and %v (got %v)", txn.MaxLockWait,
			r.Wait)
	}
	return cmp.Or(validateTTL(r), validateText("label", r.Label, txn.MaxLockNameLen))
}

func validateLockName(r txn.LockRequest) error {
	switch n := len(r.Session); {
	case r.Name == "":
		return invalidFieldError("name", "must not be empty")
	case r.ID.IsZero() && (n < txn.MinLockSessionLen || n > txn.MaxLockSessionLen):
		return invalidFieldError("session", "must have %d to %d characters that no other session "+
			"has, such as those of a new UUID (got %d)", txn.MinLockSessionLen,
			txn.MaxLockSessionLen, n)
	}
	if err := validateText("session", r.Session, txn.MaxLockSessionLen); err != nil {
		return err
	}
	return validateText("name", r.Name, txn.MaxLockNameLen)
}

func validateTTL(r txn.LockRequest) error {
	if r.TTL != 0 && (r.TTL < txn.MinLockTTL || r.TTL > txn.MaxLockTTL) {
		return invalidFieldError("ttl", "must be between %v and %v (got %v)", txn.MinLockTTL,
			txn.MaxLockTTL, r.TTL)
	}
	return nil
}

func validateSessionLock(r txn.LockRequest) error {
	if !r.ID.IsZero() {
		return invalidFieldError("transaction_id", "the lock of a transaction ends with it")
	}
	return nil
}
