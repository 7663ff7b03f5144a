package protocol

import (
	"crypto/sha256"
	"math"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The idempotency keys of committed transactions are retained in memory and in the log. If the log
// supports key tables, older keys move to those tables:
//
//	memory ──MoveKeys──▶ moving ──Moved──▶ a table ──all its outcomes expire──▶ deleted
//
// The driver looks up the key of a Begin in the tables, because the lookup needs I/O. Four rules
// ensure that a key commits at most once:
//
//	T1  A snapshot omits only keys whose table is durable. After a crash between the two writes,
//	    the keys exist in both places.
//	T2  Keys leave memory when the snapshot that names their table is durable, and not before.
//	T3  A Begin is accepted only if its lookup covered every table. Otherwise the caller must
//	    repeat the lookup, because the key may have moved from memory to a new table since.
//	T4  A table is kept until its newest outcome expires.

// TableBody is how many bytes of Key.Body a table keeps.
const TableBody = 8

// Looked is the result of looking up the key of a Begin in the key tables.
type Looked struct {
	// Upto is the number of the newest table at the time of the lookup, or zero if none existed.
	Upto uint64
	// Found has the zero ID if no table has the key. Only TableBody bytes of its body are set.
	Found KeyRecord
}

// Move describes the keys that a snapshot writes to a new table instead of to its own records.
type Move struct {
	Table TableRecord
	// The new table holds Keys and all keys of the Merged tables, which it replaces.
	Keys   []KeyRecord
	Merged []uint64
}

// Moved reports that the snapshot of a Move is durable or, if Failed is set, was not written.
type Moved struct {
	Move   *Move
	Failed bool
}

// keySet holds retained keys in insertion order. The elements of the order slice are never
// modified, because a frozen state shares the array.
type keySet struct {
	byHash map[[16]byte]KeyRecord
	order  []KeyRecord
}

func (s *keySet) add(k KeyRecord) {
	if s.byHash == nil {
		s.byHash = map[[16]byte]KeyRecord{}
	}
	if _, known := s.byHash[k.Key.Hash]; !known {
		s.order = append(s.order, k)
	}
	s.byHash[k.Key.Hash] = k
}

// findKey looks up a key in memory.
func (s *State) findKey(hash [16]byte) (KeyRecord, bool) {
	if k, ok := s.keys.byHash[hash]; ok {
		return k, true
	}
	k, ok := s.moving.byHash[hash]
	return k, ok && k.ID.Seq() >= s.Low
}

// Keys is the number of retained idempotency keys.
func (s *State) Keys() int {
	n := len(s.keys.order) + len(s.moving.order)
	for _, t := range s.tables {
		n += int(t.Keys)
	}
	return n
}

// Tables returns the key tables, sorted by number. The caller must not modify the slice.
func (s *State) Tables() []TableRecord { return s.tables }

func (r KeyRecord) apply(s *State) error {
	s.keys.add(r)
	return nil
}

func (r TableRecord) apply(s *State) error {
	if r.Number <= s.newestTable() || r.Keys == 0 || r.Keys > math.MaxInt64 {
		return contradictionError("table %d of %d keys after table %d", r.Number, r.Keys,
			s.newestTable())
	}
	s.tables = append(s.tables, r)
	return nil
}

// newestTable returns the highest table number, or zero.
func (s *State) newestTable() uint64 {
	if n := len(s.tables); n > 0 {
		return s.tables[n-1].Number
	}
	return 0
}

// KeysToMove reports whether there are enough keys in memory for a table.
func (m *Machine) KeysToMove() bool {
	s := m.state
	n := len(s.keys.order)
	if m.cfg.TableKeys == 0 || n < m.cfg.TableKeys {
		return false
	}
	// The keys of open and closed decisions stay in memory. Count them only if they could change
	// the result.
	if n-len(s.open)-len(s.closed) >= m.cfg.TableKeys {
		return true
	}
	for _, all := range []map[txn.ID]*Decided{s.open, s.closed} {
		for _, d := range all {
			if _, stays := s.keys.byHash[d.Commit.Key.Hash]; stays {
				n--
			}
		}
	}
	return n >= m.cfg.TableKeys
}

// mergeTables is how many small tables become a large one.
const mergeTables = 16

// MoveKeys starts moving keys from memory to a new table. The number must exceed all earlier table
// numbers. The Moved event ends the move; only one move may run at a time.
func (m *Machine) MoveKeys(number uint64, merge bool) *Move {
	s := m.state
	old := s.keys
	s.keys = keySet{}
	move := &Move{Table: TableRecord{Number: number}, Keys: make([]KeyRecord, 0, len(old.order))}
	for _, k := range old.order {
		// The snapshot contains the key of an open or closed decision anyway.
		if s.open[k.ID] != nil || s.closed[k.ID] != nil || k.ID.Log() != s.Log {
			s.keys.add(k)
			delete(old.byHash, k.Key.Hash)
			continue
		}
		move.Keys = append(move.Keys, k)
		move.Table.Last = max(move.Table.Last, k.ID.Seq())
	}
	s.moving = keySet{old.byHash, move.Keys}
	move.Table.Keys = uint64(len(move.Keys))
	first := len(s.tables)
	for first > 0 && s.tables[first-1].Keys < uint64(mergeTables/2*m.cfg.TableKeys) {
		first--
	}
	if !merge || len(s.tables)-first+1 < mergeTables {
		return move
	}
	for _, t := range s.tables[first:] {
		move.Merged = append(move.Merged, t.Number)
		move.Table.Keys += t.Keys
		move.Table.Last = max(move.Table.Last, t.Last)
	}
	return move
}

func (m *Machine) finishKeyMove(e Moved) {
	s := m.state
	if e.Failed {
		for _, k := range s.keys.order {
			s.moving.add(k)
		}
		s.keys = s.moving
	} else {
		s.tables = s.TablesAfter(e.Move)
	}
	s.moving = keySet{}
}

// TablesAfter returns the tables that will exist after move, which may be nil.
func (s *State) TablesAfter(move *Move) []TableRecord {
	if move == nil {
		return s.tables
	}
	return append(slices.DeleteFunc(slices.Clone(s.tables), func(t TableRecord) bool {
		return slices.Contains(move.Merged, t.Number)
	}), move.Table)
}

// yieldKeys yields the table and key records of a snapshot, as they will be after move.
func (s *State) yieldKeys(move *Move, yield func(Record) bool) bool {
	return yieldAll(s.TablesAfter(move), yield) &&
		(move != nil || yieldAll(s.moving.order, yield)) && yieldAll(s.keys.order, yield)
}

// dropKeys drops the keys of expired outcomes. A table is dropped only as a whole.
func (s *State) dropKeys() {
	s.tables = slices.DeleteFunc(s.tables, func(t TableRecord) bool { return t.Last < s.Low })
	gone := 0
	for _, k := range s.keys.order {
		if k.ID.Log() == s.Log && k.ID.Seq() >= s.Low {
			break
		}
		delete(s.keys.byHash, k.Key.Hash)
		gone++
	}
	s.keys.order = s.keys.order[gone:]
}

// answerRepeatedKey handles a Begin whose key was used before. If the first transaction committed,
// its result is the reply. If it is still running, the Begin waits. A rollback frees the key.
func (m *Machine) answerRepeatedKey(e Begin, key Key) (used bool, err error) {
	k, retained := m.state.findKey(key.Hash)
	switch t := m.byKey[key.Hash]; {
	case key.IsZero():
		return false, nil
	case retained:
	case t != nil:
		return true, m.awaitKey(e, key, t)
	case e.Looked.Upto < m.state.newestTable():
		m.reply(Reply{Req: e.Req, LookAgain: true})
		return true, nil
	case e.Looked.Found.ID.IsZero() || e.Looked.Found.ID.Seq() < m.state.Low:
		return false, nil
	default:
		k = e.Looked.Found
	}
	if !k.Key.matchesBody(key) {
		return true, keyReusedError()
	}
	m.reply(Reply{Req: e.Req, Begun: &txn.Begun{ID: k.ID, Existing: m.knownResult(k.ID)}})
	return true, nil
}

// matchesBody reports whether a retained key has the body hash of a request. A key from a table has
// only the first TableBody bytes of the hash.
func (k Key) matchesBody(request Key) bool {
	if [TableBody]byte(k.Body[TableBody:]) == [TableBody]byte{} {
		return [TableBody]byte(k.Body[:]) == [TableBody]byte(request.Body[:])
	}
	return k.Body == request.Body
}

// awaitKey lets a Begin wait for the transaction that has its key.
func (m *Machine) awaitKey(e Begin, key Key, t *transaction) error {
	switch {
	case t.key.Body != key.Body:
		return keyReusedError()
	case t.state == txn.StateHeuristic:
		m.reply(Reply{Req: e.Req, Begun: &txn.Begun{ID: t.id, Existing: m.buildResult(t)}})
	case len(t.keyWaiters) >= m.cfg.MaxWaiters:
		return txn.Refusef(txn.ReasonKeyBusy, "idempotency_key",
			"transaction %s has this key and still runs, and %d callers wait for it (the limit)",
			t.id, len(t.keyWaiters))
	default:
		t.keyWaiters = append(t.keyWaiters, e)
	}
	return nil
}

func keyReusedError() error {
	return txn.Refusef(txn.ReasonKeyReused, "idempotency_key",
		"the key was used before, for a request with another body or by another client")
}

// Repeats reports whether the key of a Begin belongs, or may belong, to a committed transaction.
// The reply to that Begin contains no branch to prepare.
func (m *Machine) Repeats(e Begin) bool {
	key, k := KeyOf(e.Request), e.Looked.Found
	_, ok := m.state.findKey(key.Hash)
	return !key.IsZero() && (ok || e.Looked.Upto < m.state.newestTable() ||
		!k.ID.IsZero() && k.ID.Seq() >= m.state.Low)
}

// releaseKey frees the key of the decided transaction t, and retries the Begins that wait for it.
func (m *Machine) releaseKey(t *transaction) {
	if t.key.IsZero() || m.byKey[t.key.Hash] != t {
		return
	}
	delete(m.byKey, t.key.Hash)
	m.wakeKeyWaiters(t)
}

func (m *Machine) wakeKeyWaiters(t *transaction) {
	waiting := t.keyWaiters
	t.keyWaiters = nil
	m.retryBegins(waiting)
}

// retryBegins handles Begins that had to wait, unless their deadlines have passed.
func (m *Machine) retryBegins(waited []Begin) {
	for _, e := range waited {
		if e.Until == 0 || m.now < e.Until {
			m.handleBegin(e)
		}
	}
}

// KeyOf returns the hashed idempotency key of a request. The principal is hashed with the body, not
// with the key. If a client retries a request that it first sent before the coordinator identified
// clients, the retry is therefore rejected instead of running twice.
func KeyOf(r txn.BeginRequest) Key {
	if r.Key == "" {
		return Key{}
	}
	body := r.Body
	if r.Principal != "" {
		body = slices.Concat([]byte(r.Principal), []byte{0}, body)
	}
	key, bodyHash := sha256.Sum256([]byte(r.Key)), sha256.Sum256(body)
	return Key{Hash: [16]byte(key[:16]), Body: [16]byte(bodyHash[:16])}
}

// maxKeysFactor limits the keys in memory, in multiples of TableKeys, while snapshots fail.
const maxKeysFactor = 4

// checkKeyCapacity refuses another keyed transaction if its key could not be retained.
func (m *Machine) checkKeyCapacity() error {
	s := m.state
	if n := s.Keys() + len(m.byKey); n >= m.cfg.MaxKeys {
		return txn.Refusef(txn.ReasonOverloaded, "idempotency_key",
			"%d keys are retained, and %d is the limit", n, m.cfg.MaxKeys)
	}
	limit := maxKeysFactor * m.cfg.TableKeys
	n := len(s.keys.order) + len(s.moving.order) + len(m.byKey)
	// A snapshot cannot move the keys of open decisions. Reject the request only if a snapshot can
	// free memory.
	if n >= limit && (len(s.moving.order) > 0 || m.KeysToMove()) {
		return txn.Refusef(txn.ReasonOverloaded, "idempotency_key",
			"%d keys wait for a snapshot of the log to be written, and %d is the limit", n, limit)
	}
	return nil
}
