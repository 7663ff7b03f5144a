package witness

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/txn"
)

// File is a witness in a file. It only helps if the file is on another disk than the log, and is
// not restored together with it.
type File struct{ path string }

// In returns the witness in a directory. [File.Hello] creates the file but never the directory, so
// an unmounted disk causes an error.
func In(dir string) *File { return &File{path: filepath.Join(dir, "gavel-witness")} }

// Hello implements participant.Greeter. When it returns nil, the epoch and position of f are
// durable in the file. The error wraps participant.ErrFenced if the file has a newer epoch, or
// participant.ErrRegression if it has a higher position. The context is not used.
//
// Several processes may share the file. If two write concurrently, the last write wins, and the
// other process is rejected on its next call.
func (w *File) Hello(_ context.Context, f txn.Fence) error {
	seen, isNew, err := w.checkFence(f)
	if err != nil || !isNew {
		return err
	}
	seen[f.Log] = txn.Fence{Log: f.Log, Epoch: f.Epoch, LSN: f.LSN}
	if err := fence.Write(w.path, seen); err != nil {
		return fmt.Errorf("witness: write %s: %w", w.path, err)
	}
	return nil
}

// checkFence reads the file, and reports whether f is ahead of it. For errors, see Hello.
func (w *File) checkFence(f txn.Fence) (seen map[txn.LogID]txn.Fence, isNew bool, err error) {
	if runtime.GOOS == "windows" {
		return nil, false, fmt.Errorf("witness: %w: %s cannot be made durable on Windows; use "+
			"the databases as witnesses", errors.ErrUnsupported, w.path)
	}
	if _, err := os.Stat(filepath.Dir(w.path)); errors.Is(err, fs.ErrNotExist) {
		return nil, false, fmt.Errorf("witness: directory %s does not exist; mount its disk, or "+
			"create the directory", filepath.Dir(w.path))
	}
	if seen, err = fence.Read(w.path); err != nil {
		return nil, false, fmt.Errorf("witness: read %s: %w; if the log is certainly the newest "+
			"copy, remove this file, and the coordinator writes a new one", w.path, err)
	}
	before := seen[f.Log]
	if err := compareFences(before, f); err != nil {
		return nil, false, fmt.Errorf("witness %s: %w", w.path, err)
	}
	return seen, f.Epoch != before.Epoch || f.LSN != before.LSN, nil
}

// Used reports whether the witness has recorded any log. If so, a missing log was lost or is on an
// unmounted disk.
func (w *File) Used() (bool, error) {
	seen, err := fence.Read(w.path)
	if err != nil {
		return false, fmt.Errorf("witness: read %s: %w", w.path, err)
	}
	return len(seen) > 0, nil
}
