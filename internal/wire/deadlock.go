package wire

import (
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeLockWait is the inverse of [DecodeLockWait].
func EncodeLockWait(w txn.LockWait) *gavelv1.LockWait {
	m := &gavelv1.LockWait{TransactionId: w.ID.String(), Resource: w.Resource, Lock: w.Lock,
		Ending: w.Ending}
	for _, s := range w.Sessions {
		m.Sessions = append(m.Sessions, &gavelv1.LockSession{Resource: s.Resource,
			Session: s.Session, Age: durationpb.New(s.Age)})
	}
	for _, h := range w.Holders {
		holder := &gavelv1.LockHolder{Session: h.Session}
		if !h.ID.IsZero() {
			holder.TransactionId = h.ID.String()
		}
		m.Holders = append(m.Holders, holder)
	}
	return m
}

// DecodeLockWait returns an error for a wait that is beyond the limits of txn.LockWait.
func DecodeLockWait(m *gavelv1.LockWait) (w txn.LockWait, err error) {
	w = txn.LockWait{Resource: m.GetResource(), Lock: m.GetLock(), Ending: m.GetEnding()}
	switch {
	case len(w.Resource) > txn.MaxResourceNameLen:
		return w, fmt.Errorf("resource must have at most %d bytes (got %d)", txn.MaxResourceNameLen,
			len(w.Resource))
	case len(w.Lock) > txn.MaxLockText:
		return w, fmt.Errorf("lock must have at most %d bytes (got %d)", txn.MaxLockText,
			len(w.Lock))
	case len(m.GetSessions()) > txn.MaxLockSessions:
		return w, fmt.Errorf("sessions must be at most %d (got %d)", txn.MaxLockSessions,
			len(m.GetSessions()))
	case len(m.GetHolders()) > txn.MaxLockHolders:
		return w, fmt.Errorf("holders must be at most %d (got %d)", txn.MaxLockHolders,
			len(m.GetHolders()))
	}
	if w.ID, err = txn.ParseID(m.GetTransactionId()); err != nil {
		return w, err
	}
	for _, s := range m.GetSessions() {
		if len(s.GetResource()) > txn.MaxResourceNameLen {
			return w, fmt.Errorf("the resource of a session must have at most %d bytes (got %d)",
				txn.MaxResourceNameLen, len(s.GetResource()))
		}
		w.Sessions = append(w.Sessions, txn.LockSession{Resource: s.GetResource(),
			Session: s.GetSession(), Age: s.GetAge().AsDuration()})
	}
	for _, h := range m.GetHolders() {
		holder := txn.LockHolder{Session: h.GetSession()}
		if h.GetTransactionId() != "" {
			if holder.ID, err = txn.ParseID(h.GetTransactionId()); err != nil {
				return w, err
			}
		}
		w.Holders = append(w.Holders, holder)
	}
	return w, nil
}

// EncodeDeadlock is the inverse of [DecodeDeadlock].
func EncodeDeadlock(d *txn.Deadlock) *gavelv1.AwaitDeadlockResponse {
	m := &gavelv1.AwaitDeadlockResponse{}
	for _, w := range d.Waits {
		m.Cycle = append(m.Cycle, EncodeLockWait(w))
	}
	return m
}

// DecodeDeadlock returns an error for an answer that is no deadlock.
func DecodeDeadlock(m *gavelv1.AwaitDeadlockResponse) (*txn.Deadlock, error) {
	d := &txn.Deadlock{}
	for _, one := range m.GetCycle() {
		w, err := DecodeLockWait(one)
		if err != nil {
			return nil, err
		}
		d.Waits = append(d.Waits, w)
	}
	// A branch that is being prepared can be alone in a cycle with a backup's lock.
	if len(d.Waits) == 0 || len(d.Waits) == 1 && !d.Waits[0].Ending {
		return nil, fmt.Errorf("a deadlock of %d transactions", len(d.Waits))
	}
	return d, nil
}
