// Package boltjournal stores a service's journal in bbolt. [Open] uses a separate file. [In] uses
// the service's own file, so the journal and the service's data change in one transaction.
package boltjournal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/base/disk"
	"github.com/gavel-tx/gavel/participant/service"
)

// ErrFailed is wrapped by every error of a journal after a disk failure. The last write may or may
// not be durable. Reopen the file to find out.
var ErrFailed = errors.New("boltjournal: the journal has failed and must be opened again")

// Bucket is the name of the journal's bucket. Only this package may write to it.
const Bucket = "gavel-journal"

// lockWait is how long Open waits for another process to unlock the file.
const lockWait = time.Second

// maxGroup bounds the updates of one bbolt transaction.
const maxGroup = 256

// Journal is a service.Journal in bbolt.
type Journal struct {
	db        *bbolt.DB
	joins     bool
	checkFile func() error
	// dbUpdate is db.Update, whose changes are durable on success.
	dbUpdate func(func(*bbolt.Tx) error) error

	// writeLock holds a token while a group is being written.
	writeLock chan struct{}
	// syncMu blocks readers until a write is durable. bbolt makes a commit visible before it has
	// synced the meta page.
	syncMu sync.RWMutex

	mu     sync.Mutex
	queue  []*update
	failed error
}

var _ service.Journal = (*Journal)(nil)

type update struct {
	ctx  context.Context
	f    func(context.Context, service.Tx) error
	done chan error
}

// Open opens or creates a journal in a separate file. The directory must exist. The service's
// changes are not part of the journal's transactions. On return the file and its directory entry
// are durable. Only one process can have the file open.
//
// On Windows, the directory cannot be synced, and the error wraps [errors.ErrUnsupported].
func Open(path string) (*Journal, error) {
	if runtime.GOOS == "windows" {
		return nil, fmt.Errorf("boltjournal: open %s: %w: a journal file cannot be made durable "+
			"on Windows; use pgjournal", path, errors.ErrUnsupported)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: lockWait, FreelistType: bbolt.FreelistMapType,
	})
	if err != nil {
		return nil, fmt.Errorf("boltjournal: open %s: %w", path, err)
	}
	j, err := newJournal(db)
	if err == nil {
		err = disk.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("boltjournal: open %s: %w", path, err), db.Close())
	}
	return j, nil
}

// In stores the journal in the service's own database. The caller owns db, and Close does not close
// it. The caller must ensure that the file's directory entry is durable and that no other process
// can open the file. The service's methods get the journal's transaction from [Tx].
func In(db *bbolt.DB) (*Journal, error) {
	if db.NoSync || db.IsReadOnly() {
		return nil, errors.New("boltjournal: the file must be opened for writing, with syncs")
	}
	j, err := newJournal(db)
	if err != nil {
		return nil, fmt.Errorf("boltjournal: begin a journal in %s: %w", db.Path(), err)
	}
	j.joins = true
	return j, nil
}

func newJournal(db *bbolt.DB) (*Journal, error) {
	checkFile, err := disk.TrackFile(db.Path())
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists([]byte(Bucket))
		return err
	})
	return &Journal{db: db, dbUpdate: db.Update, writeLock: make(chan struct{}, 1),
		checkFile: checkFile}, err
}

// CheckDurability implements service.DurabilityChecker.
func (j *Journal) CheckDurability(context.Context) (problem string, _ error) {
	if err := j.checkFile(); err != nil {
		problem = err.Error()
	}
	return problem, nil
}

// Close closes the file of a journal from [Open]. It does nothing for a journal from [In].
func (j *Journal) Close() error {
	if j.joins {
		return nil
	}
	return j.db.Close()
}

// Joins implements service.Journal.
func (j *Journal) Joins() bool { return j.joins }

type txKey struct{}

// Tx returns the journal's transaction from the context of a service method. It returns nil unless
// the journal was created by [In].
func Tx(ctx context.Context) *bbolt.Tx {
	tx, _ := ctx.Value(txKey{}).(*bbolt.Tx)
	return tx
}

func (j *Journal) err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failed
}

// Update implements service.Journal with group commit. Updates queue up during a sync, and the next
// caller to get the write lock commits the queued updates. Cancelling ctx does not cancel a queued
// update.
func (j *Journal) Update(
	ctx context.Context, f func(context.Context, service.Tx) error,
) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("boltjournal: not begun: %w", context.Cause(ctx))
	}
	u := &update{ctx: ctx, f: f, done: make(chan error, 1)}
	j.mu.Lock()
	j.queue = append(j.queue, u)
	j.mu.Unlock()
	for {
		select {
		case err := <-u.done:
			return err
		case j.writeLock <- struct{}{}:
			j.writeNextGroup()
		}
	}
}

// writeNextGroup writes one group and releases writeLock, even if a service method panics.
func (j *Journal) writeNextGroup() {
	defer func() { <-j.writeLock }()
	group, returned := j.takeGroup(), false
	defer func() {
		for _, u := range group {
			if returned {
				return
			}
			select {
			case u.done <- errPanicked:
			default: // the result was sent before the panic
			}
		}
	}()
	j.writeGroup(group)
	returned = true
}

// errPanicked is returned for updates that were rolled back because an update in their group
// panicked. It matters only if the panicking goroutine recovers.
var errPanicked = errors.New("boltjournal: a panic interrupted the transaction, which was rolled " +
	"back")

// takeGroup dequeues the next group. If the service's changes share the transaction, a group has
// one update, so a service method is never rolled back and rerun because another update failed.
func (j *Journal) takeGroup() []*update {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := min(len(j.queue), maxGroup)
	if j.joins {
		n = min(n, 1)
	}
	group := j.queue[:n:n]
	j.queue = j.queue[n:]
	return group
}

// writeGroup commits a group. If an update fails, the group is rolled back and each update is
// retried alone. If the commit fails, the contents of the disk are unknown and the journal becomes
// unusable. The exception is a full disk, which leaves the file unchanged.
func (j *Journal) writeGroup(group []*update) {
	if len(group) == 0 {
		return
	}
	applied, err := j.commitGroup(group)
	if err != nil && !applied && len(group) > 1 {
		for i := range group {
			j.writeGroup(group[i : i+1])
		}
		return
	}
	for _, u := range group {
		u.done <- err
	}
}

func (j *Journal) commitGroup(group []*update) (applied bool, err error) {
	if err := j.err(); err != nil {
		return false, err
	}
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	err = j.dbUpdate(func(tx *bbolt.Tx) error {
		for _, u := range group {
			ctx := context.WithValue(u.ctx, txKey{}, tx)
			if err := u.f(ctx, entries{tx.Bucket([]byte(Bucket))}); err != nil {
				return err
			}
		}
		applied = true
		return nil
	})
	if err != nil && applied && disk.Full(err) {
		return true, fmt.Errorf("boltjournal: the disk is full, and nothing was changed: %w", err)
	}
	if err != nil && applied {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		return true, j.failed
	}
	return applied, err
}

// View implements service.Journal.
func (j *Journal) View(ctx context.Context, f func(service.Tx) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("boltjournal: not begun: %w", context.Cause(ctx))
	}
	j.syncMu.RLock()
	defer j.syncMu.RUnlock()
	if err := j.err(); err != nil {
		return err
	}
	return j.db.View(func(tx *bbolt.Tx) error { return f(entries{tx.Bucket([]byte(Bucket))}) })
}

// entries implements service.Tx on a bbolt bucket.
type entries struct{ bucket *bbolt.Bucket }

func (e entries) Get(key []byte) ([]byte, error) { return e.bucket.Get(key), nil }

func (e entries) Put(key, value []byte) error {
	if value == nil {
		return e.bucket.Delete(key)
	}
	return e.bucket.Put(bytes.Clone(key), bytes.Clone(value))
}

func (e entries) Scan(prefix []byte, f func(key, value []byte) (bool, error)) error {
	c := e.bucket.Cursor()
	for k, v := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, v = c.Next() {
		more, err := f(k, v)
		if err != nil || !more {
			return err
		}
	}
	return nil
}
