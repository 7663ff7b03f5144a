package kv

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/gavel-tx/gavel/internal/base/disk"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Limits of a single operation and of a branch.
const (
	// MaxKeyLen bounds a key, in bytes. An empty key is refused.
	MaxKeyLen = 1024
	// MaxValueLen bounds a value, in bytes.
	MaxValueLen = 64 << 10
	// MaxOps bounds the operations of one Apply, and the keys of one Get.
	MaxOps = 256
	// MaxBranchBytes bounds the keys and values of one branch together.
	MaxBranchBytes = 1 << 20
)

// ErrFailed is wrapped by every error of a store after a disk failure. The last write may or may
// not be durable. Reopen the store to find out.
var ErrFailed = errors.New("kv: the store has failed and must be opened again")

// ErrClosed is returned by calls of a closed store.
var ErrClosed = errors.New("kv: the store is closed")

// Config describes a store.
type Config struct {
	// Dir holds the file kv.db. It is created if it does not exist. Only one process can have the
	// store open.
	Dir string
	// MaxPrepared bounds the prepared branches. Beyond it branches vote no. Defaults to 10,000.
	MaxPrepared int
	// MaxBranches bounds the branches that are not prepared yet. Defaults to 10,000.
	MaxBranches int
	// MaxWorkingBytes bounds the total memory for the keys, values and latest results of unprepared
	// branches. Apply fails beyond the limit. Defaults to 256 MiB.
	MaxWorkingBytes int
	// MaxBytes bounds the size of the file, excluding free pages. Beyond the limit, branches that
	// would enlarge the store vote No. A commit is never rejected, so the file can exceed the limit
	// by the writes of one group commit plus the writes of all prepared branches. Defaults to 4
	// GiB.
	MaxBytes int64
	// MaxFinished bounds the finished branches whose outcome is stored. Defaults to 100,000.
	MaxFinished int
	// MaxRefused bounds the stored rollbacks of unprepared branches. Defaults to 10,000.
	MaxRefused int
	// RefusedAge is how long the rollback of an unprepared branch is stored. It should exceed the
	// longest timeout of a transaction. Defaults to 24 h.
	RefusedAge time.Duration
	// IdleAfter is the idle time after which an unprepared branch is dropped. Defaults to 10 min.
	IdleAfter time.Duration
	// LockWait is how long Open waits for another process to unlock the file. Defaults to 1 s.
	LockWait time.Duration
	// Now is the clock. It affects only retention and reported ages. Defaults to time.Now.
	Now func() time.Time
}

func (c Config) withDefaults() Config {
	c.MaxPrepared = cmp.Or(c.MaxPrepared, 10_000)
	c.MaxBranches = cmp.Or(c.MaxBranches, 10_000)
	c.MaxWorkingBytes = cmp.Or(c.MaxWorkingBytes, 256<<20)
	c.MaxBytes = cmp.Or(c.MaxBytes, 4<<30)
	c.MaxFinished = cmp.Or(c.MaxFinished, 100_000)
	c.MaxRefused = cmp.Or(c.MaxRefused, 10_000)
	c.RefusedAge = cmp.Or(c.RefusedAge, 24*time.Hour)
	c.IdleAfter = cmp.Or(c.IdleAfter, 10*time.Minute)
	c.LockWait = cmp.Or(c.LockWait, time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

// Validate reports every fault of the configuration at once.
func (c Config) Validate() error {
	var errs []error
	if c.Dir == "" {
		errs = append(errs, errors.New("kv: Dir must name the directory of the store (got an "+
			"empty string)"))
	}
	for name, n := range map[string]int64{
		"MaxPrepared": int64(c.MaxPrepared), "MaxBranches": int64(c.MaxBranches),
		"MaxWorkingBytes": int64(c.MaxWorkingBytes), "MaxBytes": c.MaxBytes,
		"MaxFinished": int64(c.MaxFinished), "MaxRefused": int64(c.MaxRefused),
		"RefusedAge": int64(c.RefusedAge), "IdleAfter": int64(c.IdleAfter),
		"LockWait": int64(c.LockWait),
	} {
		if n < 0 {
			errs = append(errs, fmt.Errorf("kv: %s must not be negative", name))
		}
	}
	return errors.Join(errs...)
}

// Store is an open store. It is a participant.Resource, OnePhaser, Describer and Closer, and safe
// for concurrent use.
type Store struct {
	cfg       Config
	db        *bbolt.DB
	identity  txn.Identity
	branches  *branches
	writer    *writer
	checkFile func() error
}

var (
	_ participant.Resource  = (*Store)(nil)
	_ participant.OnePhaser = (*Store)(nil)
	_ participant.Describer = (*Store)(nil)
	_ participant.Closer    = (*Store)(nil)
)

// The file formats. Format 1 evicted outcomes without recording a horizon.
const (
	firstFormat = 1
	format      = 2
)

// Open opens the store in cfg.Dir, or creates a store with a new identity. Prepared branches
// survive a restart; unprepared branches are lost. On return the file and its directory entry are
// durable.
//
// On Windows, a store cannot be made durable, and the error wraps [errors.ErrUnsupported].
func Open(cfg Config) (*Store, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	if err := checkSystem(runtime.GOOS, cfg.Dir); err != nil {
		return nil, fmt.Errorf("kv: open %s: %w", cfg.Dir, err)
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("kv: make %s: %w", cfg.Dir, err)
	}
	path := filepath.Join(cfg.Dir, fileName)
	db, err := openFile(path, cfg.LockWait, os.OpenFile)
	if err != nil {
		return nil, fmt.Errorf("kv: open %s: %w", path, err)
	}
	s := &Store{cfg: cfg, db: db, branches: newBranches(cfg)}
	if err := s.initFile(); err != nil {
		return nil, errors.Join(fmt.Errorf("kv: open %s: %w", path, err), db.Close())
	}
	s.writer = newWriter(db.Update)
	return s, nil
}

// initFile creates missing buckets and syncs the directory. Without the sync, a power failure could
// lose a newly created or compacted file, with all its prepared branches.
func (s *Store) initFile() (err error) {
	if s.checkFile, err = disk.TrackFile(s.db.Path()); err != nil {
		return err
	}
	if err := s.db.Update(s.makeBuckets); err != nil {
		return err
	}
	// This process holds the file lock, so the copy is left over from an interrupted compaction.
	if err := removeIfExists(filepath.Join(s.cfg.Dir, compactName)); err != nil {
		return err
	}
	if runtime.GOOS == "windows" {
		return nil // The store is disposable: see checkSystem.
	}
	for _, dir := range []string{s.cfg.Dir, filepath.Dir(filepath.Clean(s.cfg.Dir))} {
		if err := disk.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) makeBuckets(tx *bbolt.Tx) error {
	for _, name := range []string{
		"meta", "fences", "data", "prepared", "locks",
		"finished", "finished-order", "refused", "refused-order", "horizon",
	} {
		if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}
	meta := tx.Bucket([]byte("meta"))
	switch got := meta.Get([]byte("format")); {
	case got == nil:
		if err := newIdentity(meta); err != nil {
			return err
		}
	case bytes.Equal(got, []byte{firstFormat}):
		if err := upgradeFormat(viewOf(tx)); err != nil {
			return err
		}
	case len(got) != 1 || got[0] != format:
		return fmt.Errorf("the file has format %v, and this version of gavel reads format %d",
			got, format)
	}
	system := meta.Get([]byte("system"))
	if len(system) != 8 {
		return errors.New("the file has lost its identity")
	}
	s.identity = txn.Identity{System: binary.BigEndian.Uint64(system), Database: 1}
	return nil
}

// upgradeFormat converts a file from format 1. Any outcome may have been evicted, so the horizon is
// set to the maximum. The new format number locks out older versions of gavel, which would evict
// outcomes without advancing the horizon.
func upgradeFormat(v view) error {
	return errors.Join(
		v.advanceHorizon(everyLog, horizon{forgotten: txn.MaxSeq}),
		v.bucket("meta").Put([]byte("format"), []byte{format}))
}

func newIdentity(meta *bbolt.Bucket) error {
	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return err
	}
	return errors.Join(
		meta.Put([]byte("system"), id[:]), meta.Put([]byte("format"), []byte{format}))
}

// Close waits for running calls and closes the file. Prepared branches stay prepared.
func (s *Store) Close() error {
	s.writer.close()
	if err := s.db.Close(); err != nil {
		return fmt.Errorf("kv: close: %w", err)
	}
	return nil
}

// Identity returns the store's identity, which was chosen at random when the store was created.
func (s *Store) Identity() txn.Identity { return s.identity }

// Describe implements participant.Describer.
func (s *Store) Describe(ctx context.Context) (participant.Description, error) {
	d := participant.Description{
		Kind: "kv", Version: fmt.Sprintf("format %d", format), Identity: s.identity,
		Limit: s.cfg.MaxPrepared, Evidence: true,
	}
	var sizes []participant.Check
	err := s.view(ctx, func(v view) error {
		d.Position, d.Used, sizes = v.position(), v.countEntries("prepared"), s.sizeChecks(v)
		all, err := v.horizonEntry(everyLog)
		// A store upgraded from format 1 cannot prove a rollback by a missing outcome, so a lost
		// response would require manual action.
		d.OnePhase = all.forgotten < txn.MaxSeq
		return err
	})
	if err == nil {
		err = s.writer.awaitDurable(ctx)
	}
	if err != nil {
		return participant.Description{}, err
	}
	check := participant.Check{
		What: fmt.Sprintf("%d of %d branches are prepared", d.Used, d.Limit),
	}
	if 5*d.Used >= 4*d.Limit {
		check.Level = participant.LevelWarn
		check.Fix = "raise MaxPrepared, or start the coordinators whose branches are prepared here"
	}
	d.Checks = append([]participant.Check{check}, sizes...)
	if err := s.checkFile(); err != nil {
		d.Checks = append(d.Checks, participant.Check{Level: participant.LevelFail,
			What: err.Error(), Fix: "move the file back, or restore the store from a backup"})
	}
	return d, nil
}

// view runs f on a snapshot, which may include a commit that is not durable yet. Call
// [writer.awaitDurable] before returning a result that the caller will store.
func (s *Store) view(ctx context.Context, f func(view) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("kv: %w", context.Cause(ctx))
	}
	if err := s.writer.err(); err != nil {
		return err
	}
	err := s.db.View(func(tx *bbolt.Tx) error { return f(viewOf(tx)) })
	if errors.Is(err, bbolterrors.ErrDatabaseNotOpen) {
		return ErrClosed
	}
	return err
}
