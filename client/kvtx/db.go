package kvtx

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

// Store runs the operations of branches. An in-process kv.Store implements it.
type Store interface {
	// Apply runs ops in the named branch: see [kv.Store.Apply].
	Apply(ctx context.Context, name txn.Name, sequence uint64, ops []kv.Op) ([]kv.Entry, error)
}

// DB is a store that takes part in transactions. It is safe for concurrent use.
type DB struct {
	resource string
	store    Store
}

// New returns a DB that uses store. Resource is the store's name at the coordinator. The caller
// still owns the store.
func New(resource string, store Store) *DB { return &DB{resource: resource, store: store} }

// Resource is the name under which the store is registered.
func (db *DB) Resource() string { return db.resource }

// AddToRead implements client.ReadOption. The read always fails with client.ErrNoSnapshot.
func (db *DB) AddToRead(p *client.ReadPlan) {
	p.Database(db.resource, func(context.Context, client.ReadOptions) (client.ReadBranch, error) {
		return nil, fmt.Errorf("%w: kvtx: %s: a store has no snapshots that can be compared with "+
			"those of databases; read in an InTx, whose reads are serializable",
			client.ErrNoSnapshot, db.resource)
	})
}

// Get reads a key in the transaction of ctx. For a missing key, found is false and err is nil.
func (db *DB) Get(ctx context.Context, key string) (value []byte, found bool, err error) {
	e, err := db.applyOne(ctx, kv.Op{Kind: kv.OpRead, Key: []byte(key)})
	return e.Value, e.Found, err
}

// Put writes a key, in the transaction of ctx.
func (db *DB) Put(ctx context.Context, key string, value []byte) error {
	_, err := db.applyOne(ctx, kv.Op{Kind: kv.OpPut, Key: []byte(key), Value: value})
	return err
}

// Delete removes a key in the transaction of ctx. A missing key is not an error.
func (db *DB) Delete(ctx context.Context, key string) error {
	_, err := db.applyOne(ctx, kv.Op{Kind: kv.OpDelete, Key: []byte(key)})
	return err
}

// Bound is a condition of [DB.Add].
type Bound func(*kv.Op)

// AtLeast refuses a sum below n: the error of Add wraps kv.ErrBelowMinimum, and the transaction can
// only roll back.
func AtLeast(n int64) Bound { return func(op *kv.Op) { op.Minimum = &n } }

// Add adds delta to the 64-bit decimal integer at key, in the transaction of ctx, and returns the
// sum. A missing key counts as 0.
func (db *DB) Add(ctx context.Context, key string, delta int64, bounds ...Bound) (int64, error) {
	op := kv.Op{Kind: kv.OpAdd, Key: []byte(key), Delta: delta}
	for _, b := range bounds {
		b(&op)
	}
	e, err := db.applyOne(ctx, op)
	if err != nil {
		return 0, err
	}
	sum, err := strconv.ParseInt(string(e.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("kvtx: %s: the sum: %w", db.resource, err)
	}
	return sum, nil
}

func (db *DB) applyOne(ctx context.Context, op kv.Op) (kv.Entry, error) {
	entries, err := db.Apply(ctx, op)
	if err != nil {
		return kv.Entry{}, err
	}
	return entries[0], nil
}

// Apply runs up to kv.MaxOps operations atomically in the transaction of ctx. It returns the
// resulting entry for each operation. After an error the transaction can only roll back.
func (db *DB) Apply(ctx context.Context, ops ...kv.Op) ([]kv.Entry, error) {
	b, err := branches.Join[*branch](ctx, db.resource, db.openBranch)
	if err != nil {
		return nil, err
	}
	return b.applyInOrder(ctx, ops)
}

func (db *DB) openBranch(ctx context.Context, o client.OpenOptions) (client.Branch, error) {
	name, err := client.NameFrom(ctx, db.resource)
	if err != nil {
		return nil, fmt.Errorf("kvtx: %s: begin a branch: %w", db.resource, err)
	}
	return &branch{db: db, name: name, barrier: o.Barrier, semaphore: make(chan struct{}, 1)}, nil
}

// branch is a transaction's branch at a store.
type branch struct {
	db      *DB
	name    txn.Name
	barrier *client.Barrier
	// endedCalls counts the calls of the store that have returned.
	endedCalls atomic.Uint64

	// semaphore has capacity one and guards the fields below.
	semaphore chan struct{}
	// sequence is the number of the last call.
	sequence uint64
	closed   bool
	failure  *failure
}

var (
	errPanic        = errors.New("a panic interrupted a call")
	errStillRunning = errors.New("a call was still running when the function of InTx returned")
)

// Progress implements client.IsolatedBranch. A running call exposes no results, so isBusy is false.
func (b *branch) Progress() (calls uint64, isBusy bool) { return b.endedCalls.Load(), false }

// applyInOrder serializes calls, because the store accepts them only in sequence order.
func (b *branch) applyInOrder(ctx context.Context, ops []kv.Op) ([]kv.Entry, error) {
	if err := b.barrier.Await(ctx); err != nil {
		return nil, err
	}
	select {
	case b.semaphore <- struct{}{}:
	case <-ctx.Done():
		err := &failure{b.db.resource, context.Cause(ctx)}
		client.Fail(ctx, err) // b.failure cannot be set without the semaphore.
		return nil, err
	}
	defer func() { <-b.semaphore }()
	switch {
	case b.closed:
		return nil, client.ErrFinished
	case b.failure != nil:
		return nil, b.failure
	}
	b.sequence++
	// This failure remains if Apply panics.
	b.failure = &failure{b.db.resource, errPanic}
	entries, err := b.db.store.Apply(ctx, b.name, b.sequence, ops)
	b.endedCalls.Add(1)
	if err == nil && len(entries) != len(ops) {
		err = fmt.Errorf("%d answers to %d operations", len(entries), len(ops))
	}
	if err != nil {
		b.failure.err = err
		return nil, b.failure
	}
	b.failure = nil
	return entries, nil
}

// close rejects further operations and returns the branch's failure, if any. It waits for a running
// call until ctx ends.
func (b *branch) close(ctx context.Context) *failure {
	select {
	case b.semaphore <- struct{}{}:
	case <-ctx.Done():
		return &failure{b.db.resource, errStillRunning}
	}
	defer func() { <-b.semaphore }()
	b.closed = true
	return b.failure
}

// failure wraps a store error. If the store has lost the branch's work, the SQLSTATE is the same as
// for a conflict, because a retry may succeed.
type failure struct {
	resource string
	err      error
}

func (f *failure) Error() string { return fmt.Sprintf("kvtx: %s: %v", f.resource, f.err) }

func (f *failure) Unwrap() error { return f.err }

// SQLState returns 40001 if the transaction can be retried, the code of a violated check constraint
// for a sum below its minimum, and "" otherwise.
func (f *failure) SQLState() string {
	switch {
	case errors.Is(f.err, kv.ErrBranchLost):
		return "40001"
	case errors.Is(f.err, kv.ErrBelowMinimum):
		return "23514"
	}
	return ""
}

func (f *failure) toReview() client.Review {
	return client.Review{Finding: client.FoundFailed, Reason: f.Error(), Err: f,
		SQLState: f.SQLState()}
}

// Review implements client.Branch.
func (b *branch) Review(ctx context.Context) client.Review {
	if f := b.close(ctx); f != nil {
		return f.toReview()
	}
	return client.Review{Finding: client.FoundWriter, Elsewhere: true}
}

// Failure implements client.FailingBranch.
func (b *branch) Failure() client.Review {
	f := &failure{b.db.resource, errStillRunning}
	select {
	case b.semaphore <- struct{}{}:
		f = b.failure
		<-b.semaphore
	default:
	}
	if f == nil {
		return client.Review{Finding: client.FoundWriter, Elsewhere: true}
	}
	return f.toReview()
}

// Prepare implements client.Branch. The coordinator asks the store for the vote.
func (b *branch) Prepare(ctx context.Context, _ txn.Name) client.Ending {
	return b.leaveToCoordinator(ctx)
}

// Finish implements client.Branch. The coordinator notifies the store.
func (b *branch) Finish(ctx context.Context, _ bool) client.Ending {
	return b.leaveToCoordinator(ctx)
}

func (b *branch) leaveToCoordinator(ctx context.Context) client.Ending {
	_ = b.close(ctx)
	return client.Ending{Reason: "its store keeps the work, and the coordinator asks there"}
}
