package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// directory is the [Store] of a log in files.
type directory struct{ coordinator.Directory }

// Dump implements [Store].
func (d directory) Dump(_ context.Context, v txlog.Visitor) error {
	_, err := txlog.Dump(d.FS, d.Dir, v)
	return err
}

// Stat implements [Store].
func (d directory) Stat(context.Context) (txlog.Info, string, error) {
	info, err := txlog.Stat(d.FS, d.Dir)
	return info, "", err
}

// Verify implements [Store].
func (d directory) Verify(ctx context.Context, progress func(_, _ int64)) (txlog.Report, error) {
	if _, err := os.Stat(d.Dir); errors.Is(err, fs.ErrNotExist) {
		return txlog.Report{}, fmt.Errorf("%w: %s does not exist", txlog.ErrNotALog, d.Dir)
	}
	rep, err := txlog.Verify(d.FS, d.Dir, progress)
	if err == nil && len(rep.Faults) == 0 {
		err = verifyKeys(ctx, d.Directory, &rep, progress)
	}
	return rep, err
}

// Sync implements [Store]. Participants remember the highest position that they were shown. If a
// power failure took that tail away, they would refuse the log's next epoch.
func (d directory) Sync(context.Context, txlog.Info) (bool, error) {
	if err := syncLogFiles(d.FS, d.Dir); err != nil {
		return false, err
	}
	return IsLocked(d.Dir)
}

func syncLogFiles(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, err := fsys.Stat(path)
		if err != nil || info.Dir {
			// A segment that was freed meanwhile is not part of the tail.
			continue
		}
		f, err := fsys.Open(path, vfs.ReadOnly)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return fmt.Errorf("make %s durable: %w", name, err)
		}
	}
	return nil
}

// Configure implements [Store].
func (d directory) Configure(_ context.Context, cfg *coordinator.Config) error {
	cfg.Dir = d.Dir
	return nil
}

// Site implements [Store].
func (d directory) Site(context.Context, bool) (Site, error) { return Site{d.Directory, d}, nil }

// Create implements coordinator.Creator.
func (d directory) Create(_ context.Context, id txn.LogID, _ time.Time) error {
	return txlog.Init(d.FS, d.Dir, id, txlog.InitOptions{})
}

// PrepareTarget implements [Store].
func (d directory) PrepareTarget() (string, error) {
	dir, err := filepath.Abs(d.Dir)
	if err != nil {
		return "", err
	}
	host, err := os.Hostname()
	return host + ":" + dir, errors.Join(err, MakeParents(d.FS, dir))
}

// AsidePlace implements [Store].
func (directory) AsidePlace(name string) string { return name }

// Close implements [Store].
func (directory) Close() error { return nil }

// MakeParents makes what is missing above dir, durably: a log whose directory can vanish in a power
// failure is not there. The log makes dir itself.
func MakeParents(fsys vfs.FS, dir string) error {
	parent := filepath.Dir(dir)
	if _, err := fsys.Stat(parent); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := MakeParents(fsys, parent); err != nil {
		return err
	}
	if err := fsys.Mkdir(parent); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(parent))
}
