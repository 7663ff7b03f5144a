package kv

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/base/disk"
)

// The files of a store. compactName exists during a compaction or after an interrupted compaction,
// and Open removes it.
const (
	fileName    = "kv.db"
	compactName = "kv.db.compact"
)

// maxCompactTxBytes bounds one transaction of a compaction, which bbolt holds in memory.
const maxCompactTxBytes = 16 << 20

// Compacted holds the file size in bytes before and after a compaction.
type Compacted struct{ Before, After int64 }

// Compact rewrites the store in dir without its free pages, which bbolt reuses but never returns to
// the file system. It needs disk space for a second copy of the used pages. If another process has
// the store open, Compact waits up to wait for the file lock. The identity, the position, the
// fences, the prepared branches and the stored outcomes are preserved.
//
//	lock kv.db ─▶ write kv.db.compact, synced ─▶ compare ─▶ rename ─▶ sync the directory ─▶ unlock
//
// A crash leaves either the old or the new file, with the same contents. On return the new file and
// its directory entry are durable.
func Compact(dir string, wait time.Duration) (Compacted, error) {
	done, err := compactFile(dir, wait, func(string) {})
	if err != nil {
		return Compacted{}, fmt.Errorf("kv: compact %s: %w", dir, err)
	}
	return done, nil
}

// compactFile implements Compact. It calls step after each completed stage.
func compactFile(dir string, wait time.Duration, step func(string)) (done Compacted, err error) {
	if runtime.GOOS == "windows" {
		return done, errWindows
	}
	path := filepath.Join(dir, fileName)
	if _, err := os.Stat(path); err != nil {
		return done, err // bbolt would create a missing file
	}
	old, err := openFile(path, wait, os.OpenFile)
	if err != nil {
		return done, err
	}
	// Hold the file lock until the end, so a waiting process cannot start to use the old file.
	defer func() { err = errors.Join(err, old.Close()) }()
	step("locked")
	if err := old.View(checkStoreFile); err != nil {
		return done, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return done, err
	}
	next := filepath.Join(dir, compactName)
	if err := writeCompact(next, old, info, step); err != nil {
		return done, errors.Join(err, removeIfExists(next))
	}
	after, err := os.Stat(next)
	if err != nil {
		return done, err
	}
	if err := os.Rename(next, path); err != nil {
		return done, errors.Join(err, removeIfExists(next))
	}
	step("renamed")
	if err := disk.SyncDir(dir); err != nil {
		return done, err
	}
	step("synced")
	return Compacted{Before: info.Size(), After: after.Size()}, nil
}

// writeCompact creates the copy and verifies it, so a damaged page cannot silently lose data.
func writeCompact(path string, old *bbolt.DB, info fs.FileInfo, step func(string)) (err error) {
	if err := removeIfExists(path); err != nil {
		return err
	}
	// bbolt syncs every transaction, so the copy needs no final sync.
	db, err := bbolt.Open(path, info.Mode().Perm(), &bbolt.Options{
		FreelistType: bbolt.FreelistMapType,
	})
	if err != nil {
		return err
	}
	step("made")
	err = bbolt.Compact(db, old, maxCompactTxBytes)
	if err == nil {
		step("copied")
		err = compareFiles(old, db)
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	step("compared")
	return copyOwner(path, info)
}

// checkStoreFile returns an error unless the file is a kv store of a supported format.
func checkStoreFile(tx *bbolt.Tx) error {
	meta := tx.Bucket([]byte("meta"))
	if meta == nil || len(meta.Get([]byte("system"))) != 8 {
		return errors.New("the file is not a kv store, or has lost its identity")
	}
	switch got := meta.Get([]byte("format")); {
	case bytes.Equal(got, []byte{firstFormat}), bytes.Equal(got, []byte{format}):
		return nil
	default:
		return fmt.Errorf("the file has format %v, and this version of gavel reads format %d",
			got, format)
	}
}

var errDiffers = errors.New(
	"the copy differs from the file, so the file may be damaged; nothing was changed",
)

// compareFiles returns errDiffers unless both files have the same contents.
func compareFiles(a, b *bbolt.DB) error {
	return a.View(func(ta *bbolt.Tx) error {
		return b.View(func(tb *bbolt.Tx) error {
			n := 0
			err := tb.ForEach(func([]byte, *bbolt.Bucket) error { n++; return nil })
			if err != nil {
				return err
			}
			err = ta.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
				n--
				return sameBucket(bucket, tb.Bucket(name))
			})
			if err == nil && n != 0 {
				err = errDiffers
			}
			return err
		})
	})
}

func sameBucket(a, b *bbolt.Bucket) error {
	if b == nil || a.Sequence() != b.Sequence() {
		return errDiffers
	}
	ca, cb := a.Cursor(), b.Cursor()
	ka, va := ca.First()
	kb, vb := cb.First()
	for ka != nil && bytes.Equal(ka, kb) && bytes.Equal(va, vb) {
		ka, va = ca.Next()
		kb, vb = cb.Next()
	}
	if ka != nil || kb != nil {
		return errDiffers
	}
	return nil
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// maxReopen bounds the attempts of openFile when the file is replaced during the wait for its lock.
const maxReopen = 8

// openFile opens and locks a store's file, and verifies that path still refers to the locked file.
// A compaction may have replaced the file while this process waited for the lock. Writes to the old
// file would be lost.
func openFile(
	path string, wait time.Duration, open func(string, int, os.FileMode) (*os.File, error),
) (*bbolt.DB, error) {
	for range maxReopen {
		var file *os.File
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout: wait, FreelistType: bbolt.FreelistMapType,
			OpenFile: func(name string, flag int, mode os.FileMode) (f *os.File, err error) {
				f, err = open(name, flag, mode)
				file = f
				return f, err
			},
		})
		if err != nil {
			return nil, err
		}
		locked, err := file.Stat()
		named, err2 := os.Stat(path)
		if err == nil && err2 == nil && os.SameFile(locked, named) {
			return db, nil
		}
		if errors.Is(err2, fs.ErrNotExist) {
			err2 = nil // the next attempt creates the file
		}
		if err := errors.Join(err, err2, db.Close()); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("the file was replaced repeatedly while it was opened")
}
