package protocol

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/txn"
)

// LockRecord grants a lock. It is durable before the holder is notified, so no token is issued
// twice. A second record with the same token changes the TTL.
type LockRecord struct {
	Name string
	// Token is the fencing token. It exceeds the tokens of all earlier grants, for any name.
	Token uint64
	// Either Session or ID is the holder.
	Session string
	ID      txn.ID
	// TTL is the lease of a session.
	TTL Instant
	// Label and Principal name the holder.
	Label, Principal string
}

// UnlockRecord ends a grant: its holder released the lock, did not renew the lease, or was a
// transaction that has ended.
type UnlockRecord struct {
	Name  string
	Token uint64
}

// TokenRecord stores the highest issued token in a snapshot.
type TokenRecord struct{ Last uint64 }

// Holder returns a description of the lock's holder.
func (r LockRecord) Holder() string { return r.grant().DescribeHolder() }

func (r LockRecord) grant() locktable.Grant {
	return locktable.Grant{Name: r.Name, Token: r.Token, Session: r.Session, ID: r.ID,
		TTL: locktable.Instant(r.TTL), Label: r.Label, Principal: r.Principal}
}

func lockRecordOf(g locktable.Grant) LockRecord {
	return LockRecord{Name: g.Name, Token: g.Token, Session: g.Session, ID: g.ID,
		TTL: Instant(g.TTL), Label: g.Label, Principal: g.Principal}
}

func (r LockRecord) apply(s *State) error {
	held, isHeld := s.locks[r.Name]
	switch {
	case (r.Session == "") == r.ID.IsZero():
		return contradictionError("lock %q with %d has not one holder", r.Name, r.Token)
	case isHeld && (held.Token != r.Token || !held.grant().HasSameHolder(r.grant())):
		return contradictionError("lock %q is granted with %d, and held with %d", r.Name, r.Token,
			held.Token)
	case !isHeld && r.Token <= s.lastToken:
		return contradictionError("lock %q is granted with %d after %d", r.Name, r.Token,
			s.lastToken)
	}
	if s.locks == nil {
		s.locks = map[string]LockRecord{}
	}
	s.locks[r.Name] = r
	s.lastToken = max(s.lastToken, r.Token)
	return nil
}

func (r UnlockRecord) apply(s *State) error {
	if held, ok := s.locks[r.Name]; !ok || held.Token != r.Token {
		return contradictionError("lock %q is released with %d, and held with %d", r.Name, r.Token,
			held.Token)
	}
	delete(s.locks, r.Name)
	return nil
}

func (r TokenRecord) apply(s *State) error {
	if r.Last < s.lastToken {
		return contradictionError("the last token is %d after %d", r.Last, s.lastToken)
	}
	s.lastToken = r.Last
	return nil
}

// Locks lists the locks that are held, in the order of their tokens.
func (s *State) Locks() []LockRecord {
	return slices.SortedFunc(maps.Values(s.locks), func(a, b LockRecord) int {
		return cmp.Compare(a.Token, b.Token)
	})
}

// yieldLocks yields the lock records of a snapshot. A log that never had a lock gets no such
// record, so versions without locks can still read it.
func (s *State) yieldLocks(yield func(Record) bool) bool {
	return yieldAll(s.Locks(), yield) && (s.lastToken == 0 || yield(TokenRecord{Last: s.lastToken}))
}
