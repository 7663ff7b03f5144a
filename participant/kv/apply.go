package kv

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ErrBelowMinimum is returned by Apply if the result of OpAdd would be below Op.Minimum. The call
// changes no data, and the branch will vote No.
var ErrBelowMinimum = errors.New("kv: the sum would be below the minimum")

// ErrNotNumber is returned by Apply if OpAdd finds a value that is not a decimal int64, or if the
// sum overflows. The call changes no data, and the branch will vote No.
var ErrNotNumber = errors.New("kv: not a 64-bit integer")

// OpKind is the type of an operation.
type OpKind uint8

// The kinds of operations. The zero OpKind is invalid.
const (
	// OpRead reads a key. The branch votes no if the key changes before it is prepared.
	OpRead OpKind = iota + 1
	// OpPut writes Value.
	OpPut
	// OpDelete removes a key. A missing key is not an error.
	OpDelete
	// OpAdd adds Delta to a decimal number. A missing key counts as 0.
	OpAdd
)

// Op is one operation within a branch.
type Op struct {
	Kind  OpKind
	Key   []byte
	Value []byte
	Delta int64
	// Minimum, if not nil, is the lowest result that OpAdd accepts.
	Minimum *int64
}

// Entry is a key and its value. Found reports whether the key exists.
type Entry struct {
	Key, Value []byte
	Found      bool
}

// Get reads the committed values of at most [MaxOps] keys from one snapshot, outside of any branch.
func (s *Store) Get(ctx context.Context, keys [][]byte) ([]Entry, error) {
	if len(keys) > MaxOps {
		return nil, invalidArgument("keys", "must have at most %d keys (got %d)", MaxOps, len(keys))
	}
	entries := make([]Entry, len(keys))
	err := s.view(ctx, func(v view) error {
		for i, key := range keys {
			if err := checkKey(fmt.Sprintf("keys[%d]", i), key); err != nil {
				return err
			}
			version, value, err := v.readValue(string(key))
			if err != nil {
				return fmt.Errorf("kv: get: %w", err)
			}
			entries[i] = Entry{Key: key, Value: value, Found: version != 0}
		}
		// The values point into the memory-mapped file and must be copied before the view ends.
		entries = cloneEntries(entries)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return entries, nil
}

// Apply atomically runs operations in the named branch. For each operation it returns the entry as
// the branch sees it afterwards. sequence numbers the calls of a branch from 1. A retry of the
// latest call returns the original result. Nothing is durable until the branch is prepared.
//
// An error is a *txn.Refusal, ErrBranchLost, ErrBelowMinimum or ErrNotNumber, and makes the branch
// vote No. An application that ignores the error would otherwise commit a part of its work.
func (s *Store) Apply(
	ctx context.Context, name txn.Name, sequence uint64, ops []Op,
) ([]Entry, error) {
	if err := checkOps(sequence, ops); err != nil {
		s.failBranch(name, err)
		return nil, err
	}
	b, err := s.branchForCall(ctx, name, sequence)
	if err != nil {
		return nil, err
	}
	var answer []Entry
	err = s.view(ctx, func(v view) (err error) {
		if err := v.checkAcceptsWork(name.String()); err != nil {
			s.branches.drop(name)
			return err
		}
		answer, err = b.applyCall(v, sequence, ops)
		return err
	})
	return answer, err
}

// branchForCall returns the branch of an Apply call, and creates it for the first call. The caller
// must check for a stored outcome afterwards. That check sees an earlier outcome, and a later
// outcome evicts the branch, so a finished branch never stays in memory.
func (s *Store) branchForCall(
	ctx context.Context, name txn.Name, sequence uint64,
) (*branch, error) {
	if sequence > 1 {
		return s.branches.getOrCreate(name, 0, false)
	}
	var f txn.Fence
	var h horizon
	err := s.view(ctx, func(v view) (err error) {
		if f, err = v.fenceOf(name.Log); err == nil {
			h, err = v.horizonOf(name.Log)
		}
		return wrapError(err)
	})
	if err != nil {
		return nil, err
	}
	// A branch whose outcome was evicted is indistinguishable from a new branch. Do not create it:
	// a delayed duplicate of its calls would commit the work twice.
	return s.branches.getOrCreate(name, f.Epoch, name.Seq > h.dropped)
}

// failBranch makes the named branch vote No after an invalid request, if the branch exists.
func (s *Store) failBranch(name txn.Name, why error) {
	if b, _ := s.branches.find(name); b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.failLocked(why)
	}
}

func (b *branch) failLocked(why error) {
	if !b.closed {
		b.closeWithVote(participant.Vote{
			Vote: txn.VoteNo, Reason: fmt.Sprintf("an earlier call of the branch failed: %v", why),
		})
	}
}

// applyCall runs one Apply call. A failed operation makes the branch vote No.
func (b *branch) applyCall(v view, sequence uint64, ops []Op) ([]Entry, error) {
	// The writer also takes b.mu inside a bbolt transaction. There is no deadlock: the writer waits
	// for readers only to remap the file during its commit, and holds no branch lock at that point.
	b.mu.Lock()
	defer b.mu.Unlock()
	var err error
	switch {
	case b.closed:
		return nil, fmt.Errorf("%w: the branch is prepared, rolled back, or has failed",
			ErrBranchLost)
	case sequence == b.sequence:
		return cloneEntries(b.lastResult), nil
	case sequence < b.sequence:
		// This is a delayed duplicate of an older call. The client no longer waits for it.
		return nil, fmt.Errorf("%w: call %d comes after call %d", ErrBranchLost, sequence,
			b.sequence)
	case sequence > b.sequence+1:
		err = fmt.Errorf("%w: call %d follows call %d", ErrBranchLost, sequence, b.sequence)
	}
	var answer []Entry
	if err == nil {
		answer, err = b.runOps(v, sequence, ops)
	}
	if err != nil {
		b.failLocked(err)
	}
	return answer, err
}

// checkAcceptsWork returns ErrBranchLost if the branch is already prepared or finished.
func (v view) checkAcceptsWork(name string) error {
	e, err := v.loadOutcome(name)
	if err != nil {
		return fmt.Errorf("kv: apply: %w", err)
	}
	if e.outcome != outcomeNone || v.bucket("prepared").Get([]byte(name)) != nil {
		return fmt.Errorf("%w: the branch is prepared or finished", ErrBranchLost)
	}
	return nil
}

// runOps works on copies of the read and write sets, and keeps them only if all ops succeed.
func (b *branch) runOps(v view, sequence uint64, ops []Op) ([]Entry, error) {
	r := runner{
		view: v, reads: maps.Clone(b.reads), writes: maps.Clone(b.writes), bytes: b.bytes,
	}
	answer := make([]Entry, len(ops))
	for i, op := range ops {
		entry, err := r.runOp(op)
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
		answer[i] = entry
	}
	if err := b.reserveMemory(r.bytes + sizeOf(answer)); err != nil {
		return nil, err
	}
	b.reads, b.writes, b.bytes = r.reads, r.writes, r.bytes
	b.sequence, b.lastResult = sequence, cloneEntries(answer)
	return answer, nil
}

// runner carries out one call's operations.
type runner struct {
	view   view
	reads  map[string]uint64
	writes map[string]write
	bytes  int
}

func (r *runner) runOp(op Op) (Entry, error) {
	key := string(op.Key)
	switch op.Kind {
	case OpRead:
		value, found, err := r.readKey(key)
		return Entry{Key: slices.Clone(op.Key), Value: value, Found: found}, err
	case OpPut:
		return r.writeKey(write{key: key, value: slices.Clone(op.Value)})
	case OpDelete:
		return r.writeKey(write{key: key, deleted: true})
	default: // OpAdd: checkOps lets no other kind through.
		return r.addDelta(key, op)
	}
}

// readKey returns the branch's own write, or else the committed value, whose version it records.
func (r *runner) readKey(key string) ([]byte, bool, error) {
	if w, ok := r.writes[key]; ok {
		return slices.Clone(w.value), !w.deleted, nil
	}
	version, value, err := r.view.readValue(key)
	if err != nil {
		return nil, false, fmt.Errorf("kv: apply: %w", err)
	}
	// Keep the first version. A later version would hide a change between two reads.
	if _, seen := r.reads[key]; !seen {
		if err := r.addBytes(len(key)); err != nil {
			return nil, false, err
		}
		r.reads[key] = version
	}
	return slices.Clone(value), version != 0, nil
}

func (r *runner) writeKey(w write) (Entry, error) {
	if err := r.addBytes(len(w.key) + len(w.value)); err != nil {
		return Entry{}, err
	}
	if old, ok := r.writes[w.key]; ok {
		r.bytes -= len(old.key) + len(old.value)
	}
	r.writes[w.key] = w
	return Entry{Key: []byte(w.key), Value: slices.Clone(w.value), Found: !w.deleted}, nil
}

func (r *runner) addDelta(key string, op Op) (Entry, error) {
	value, found, err := r.readKey(key)
	if err != nil {
		return Entry{}, err
	}
	var old int64
	if found {
		if old, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return Entry{}, fmt.Errorf("%w: key %.64q holds %.32q", ErrNotNumber, key, value)
		}
	}
	over := op.Delta > 0 && old > math.MaxInt64-op.Delta
	under := op.Delta < 0 && old < math.MinInt64-op.Delta
	if over || under {
		return Entry{}, fmt.Errorf("%w: %d and %d, key %.64q", ErrNotNumber, old, op.Delta, key)
	}
	sum := old + op.Delta
	if op.Minimum != nil && sum < *op.Minimum {
		return Entry{}, fmt.Errorf("%w: key %.64q would be %d, and the minimum is %d",
			ErrBelowMinimum, key, sum, *op.Minimum)
	}
	return r.writeKey(write{key: key, value: strconv.AppendInt(nil, sum, 10)})
}

func (r *runner) addBytes(n int) error {
	if r.bytes += n; r.bytes > MaxBranchBytes {
		return invalidArgument("operations",
			"the keys and values of a branch must be at most %d bytes",
			MaxBranchBytes)
	}
	return nil
}

// sizeOf returns the total size of the keys and values, in bytes.
func sizeOf(entries []Entry) int {
	n := 0
	for _, e := range entries {
		n += len(e.Key) + len(e.Value)
	}
	return n
}

func cloneEntries(in []Entry) []Entry {
	out := make([]Entry, len(in))
	for i, e := range in {
		out[i] = Entry{Key: slices.Clone(e.Key), Value: slices.Clone(e.Value), Found: e.Found}
	}
	return out
}

func invalidArgument(field, format string, args ...any) error {
	return txn.Refusef(txn.ReasonInvalid, field, format, args...)
}

func checkOps(sequence uint64, ops []Op) error {
	if sequence == 0 {
		return invalidArgument("sequence", "must be at least 1 (got 0)")
	}
	if len(ops) == 0 || len(ops) > MaxOps {
		return invalidArgument("operations", "must have 1 to %d entries (got %d)", MaxOps, len(ops))
	}
	for i, op := range ops {
		field := fmt.Sprintf("operations[%d]", i)
		if op.Kind < OpRead || op.Kind > OpAdd {
			return invalidArgument(field, "must be one of read, put, delete and add")
		}
		if err := checkKey(field, op.Key); err != nil {
			return err
		}
		if len(op.Value) > MaxValueLen {
			return invalidArgument(field, "value must be at most %d bytes (got %d)", MaxValueLen,
				len(op.Value))
		}
	}
	return nil
}

func checkKey(field string, key []byte) error {
	if len(key) == 0 || len(key) > MaxKeyLen {
		return invalidArgument(field, "key must be 1 to %d bytes (got %d)", MaxKeyLen, len(key))
	}
	return nil
}
