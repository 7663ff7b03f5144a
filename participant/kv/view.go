package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/txn"
)

// view wraps a bbolt transaction. Methods that write need a writable transaction. Returned byte
// slices are valid until the transaction ends.
type view struct {
	tx *bbolt.Tx
	// reserved is the number of bytes that branches have reserved in this transaction.
	reserved *int64
}

func viewOf(tx *bbolt.Tx) view { return view{tx: tx, reserved: new(int64)} }

func (v view) bucket(name string) *bbolt.Bucket { return v.tx.Bucket([]byte(name)) }

// position returns the history counter. There is one timeline, because a store is never promoted.
func (v view) position() txn.Position {
	return txn.Position{Timeline: 1, LSN: v.bucket("meta").Sequence()}
}

// nextPosition increments the history counter and returns the new value.
func (v view) nextPosition() (uint64, error) { return v.bucket("meta").NextSequence() }

// countEntries returns the size of a bucket that keeps its entry count in its bbolt sequence.
func (v view) countEntries(bucket string) int { return int(v.bucket(bucket).Sequence()) }

// putCounted writes an entry, and increments the bucket's entry count if the key is new.
func (v view) putCounted(bucket, key string, value []byte) error {
	b := v.bucket(bucket)
	if b.Get([]byte(key)) == nil {
		if err := b.SetSequence(b.Sequence() + 1); err != nil {
			return err
		}
	}
	return b.Put([]byte(key), value)
}

// deleteCounted deletes an entry, if it exists, and decrements the bucket's entry count.
func (v view) deleteCounted(bucket, key string) error {
	b := v.bucket(bucket)
	if b.Get([]byte(key)) == nil {
		return nil
	}
	if err := b.SetSequence(b.Sequence() - 1); err != nil {
		return err
	}
	return b.Delete([]byte(key))
}

// fenceOf returns the newest fence seen from a log, or the zero Fence.
func (v view) fenceOf(log txn.LogID) (txn.Fence, error) {
	b := v.bucket("fences").Get(binary.BigEndian.AppendUint64(nil, uint64(log)))
	if b == nil {
		return txn.Fence{}, nil
	}
	if len(b) != 12 {
		return txn.Fence{}, fmt.Errorf("the fence of log %s is damaged", log)
	}
	return txn.Fence{
		Log: log, Epoch: txn.Epoch(binary.BigEndian.Uint32(b)), LSN: binary.BigEndian.Uint64(b[4:]),
	}, nil
}

// checkFence validates f. It returns the fence to store and whether the epoch is new. The error for
// an outdated fence wraps participant.ErrFenced or participant.ErrRegression.
func (v view) checkFence(f txn.Fence, hello bool) (next txn.Fence, raised bool, err error) {
	seen, err := v.fenceOf(f.Log)
	if err != nil {
		return txn.Fence{}, false, err
	}
	if next, err = fence.Judge(seen, f, hello); err != nil {
		return txn.Fence{}, false, err
	}
	if seen == (txn.Fence{}) && v.bucket("fences").Stats().KeyN >= MaxLogs {
		return txn.Fence{}, false, txn.Refusef(txn.ReasonOverloaded, "fence.log_id",
			"the store already knows %d logs, which is the limit; use another store for this "+
				"coordinator", MaxLogs)
	}
	return next, next.Epoch != seen.Epoch, nil
}

func (v view) storeFence(f txn.Fence) error {
	value := binary.BigEndian.AppendUint32(nil, uint32(f.Epoch))
	value = binary.BigEndian.AppendUint64(value, f.LSN)
	return v.bucket("fences").Put(binary.BigEndian.AppendUint64(nil, uint64(f.Log)), value)
}

// readValue returns a committed value and its version. Version 0 means that the key does not exist.
func (v view) readValue(key string) (version uint64, value []byte, err error) {
	b := v.bucket("data").Get([]byte(key))
	switch {
	case b == nil:
		return 0, nil, nil
	case len(b) < versionLen:
		return 0, nil, fmt.Errorf("the value of key %.64q is damaged", key)
	}
	return binary.BigEndian.Uint64(b), b[versionLen:], nil
}

// versionLen is the length of the version that precedes each stored value.
const versionLen = 8

// applyWrite stores a committed write with the given version.
func (v view) applyWrite(w write, version uint64) error {
	if w.deleted {
		return v.bucket("data").Delete([]byte(w.key))
	}
	value := binary.BigEndian.AppendUint64(make([]byte, 0, versionLen+len(w.value)), version)
	return v.bucket("data").Put([]byte(w.key), append(value, w.value...))
}

// The two kinds of locks.
const (
	lockShared    = 's'
	lockExclusive = 'x'
)

// lockKey returns a key for the locks bucket. All locks on one data key sort together.
func lockKey(key, name string) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(len(key)))
	return append(append(b, key...), name...)
}

// findBlocker returns the name of another branch that holds a conflicting lock on key, or "".
func (v view) findBlocker(key, name string, mode byte) string {
	prefix := lockKey(key, "")
	c := v.bucket("locks").Cursor()
	for k, held := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, held = c.Next() {
		holder := string(k[len(prefix):])
		conflict := mode == lockExclusive || held[0] == lockExclusive
		if holder != name && conflict {
			return holder
		}
	}
	return ""
}

// lockKeys takes all locks of a prepared branch.
func (v view) lockKeys(name string, r record) error {
	for _, key := range r.reads {
		if err := v.bucket("locks").Put(lockKey(key, name), []byte{lockShared}); err != nil {
			return err
		}
	}
	// Exclusive locks come last, so they overwrite the shared lock of a key that was also read.
	for _, w := range r.writes {
		if err := v.bucket("locks").Put(lockKey(w.key, name), []byte{lockExclusive}); err != nil {
			return err
		}
	}
	return nil
}

func (v view) unlockKeys(name string, r record) error {
	var errs []error
	for _, key := range r.reads {
		errs = append(errs, v.bucket("locks").Delete(lockKey(key, name)))
	}
	for _, w := range r.writes {
		errs = append(errs, v.bucket("locks").Delete(lockKey(w.key, name)))
	}
	return errors.Join(errs...)
}

// loadPrepared returns the record of a prepared branch, and whether it exists.
func (v view) loadPrepared(name string) (record, bool, error) {
	b := v.bucket("prepared").Get([]byte(name))
	if b == nil {
		return record{}, false, nil
	}
	r, err := decodeRecord(b)
	if err != nil {
		return record{}, false, fmt.Errorf("prepared branch %s: %w", name, err)
	}
	return r, true, nil
}
