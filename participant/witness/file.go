package witness

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gavel-tx/gavel/participant/internal/fence"
	"github.com/gavel-tx/gavel/txn"
)

// File is a witness in a file. It only helps if the file is on another disk than the log, and is
// not restored together with it.
type File struct{ path string }

// In returns the witness in a directory. [File.Hello] makes its file there, but never the
// directory: if the disk is not mounted, that must be noticed.
func In(dir string) *File { return &File{path: filepath.Join(dir, "gavel-witness")} }

// Hello implements participant.Greeter. When it returns nil, the epoch and the position of the
// fence are durable in the file. It wraps participant.ErrFenced if a newer epoch of the log was
// here, and participant.ErrRegression if the log had come further than the fence says. The context
// is not used.
//
// Several processes may use the file at once. If they write in the same moment, the later one wins,
// and the other one is refused the next time.
func (w *File) Hello(_ context.Context, f txn.Fence) error {
	seen, isNew, err := w.compare(f)
	if err != nil || !isNew {
		return err
	}
	seen[f.Log] = txn.Fence{Log: f.Log, Epoch: f.Epoch, LSN: f.LSN}
	if err := fence.Write(w.path, seen); err != nil {
		return fmt.Errorf("witness: write %s: %w", w.path, err)
	}
	return nil
}

// compare returns the contents of the file, and reports whether f is further. The errors are those
// of Hello.
func (w *File) compare(f txn.Fence) (seen map[txn.LogID]txn.Fence, isNew bool, err error) {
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

// Used reports whether a coordinator has shown a log to the witness. A log that is missing then is
// lost, or its disk is not mounted.
func (w *File) Used() (bool, error) {
	seen, err := fence.Read(w.path)
	if err != nil {
		return false, fmt.Errorf("witness: read %s: %w", w.path, err)
	}
	return len(seen) > 0, nil
}
