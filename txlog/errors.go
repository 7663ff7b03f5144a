package txlog

import (
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
)

// Errors of the log. What they mean for records:
//
//   - ErrTooLarge, ErrBacklog, ErrClosed: the records of that call were not written.
//   - ErrFailed: it is not known which unreported records are durable. Treat them as neither
//     written nor absent until the log was opened again.
var (
	// ErrNotALog is wrapped if a directory, or another location, holds no log or does not exist.
	ErrNotALog = errors.New("txlog: there is no log")
	// ErrExists is wrapped if a log would be created where there is a log, or a part of one.
	ErrExists = errors.New("txlog: there is already a log, or a part of one")
	// ErrVersion is matched by a [*VersionError].
	ErrVersion = errors.New("txlog: unknown format version")
	// ErrFailed is wrapped by all errors after a write or a sync has failed. The log must be
	// reopened.
	ErrFailed = errors.New("txlog: the log failed and must be opened again")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("txlog: the log is closed")
	// ErrBacklog is returned by Append while too many bytes wait to be written. Try again later.
	ErrBacklog = errors.New("txlog: too many records are waiting to be written")
	// ErrTooLarge is wrapped if a record, or the records of one Append, exceed their limit.
	ErrTooLarge = errors.New("txlog: record or append too large")
	// ErrNoSpace is wrapped by Open, Close and Snapshot if the disk is full. Snapshot may be
	// retried.
	ErrNoSpace = errors.New("txlog: no space left for the log")
	// ErrBadSnapshot is wrapped if a snapshot cannot begin at the requested LSN.
	ErrBadSnapshot = errors.New("txlog: no snapshot can begin at this LSN")
	// ErrDeposed is wrapped, together with ErrFailed, if another process owns the log now. All
	// acknowledged records are durable, and the new owner has them.
	ErrDeposed = errors.New("txlog: another process has taken the log over")
	// ErrMoved is returned by the reading functions if a running log freed segments faster than
	// they were read. Read again.
	ErrMoved = errors.New("txlog: the log changed while it was read")
)

// CorruptionError reports stored bytes that this package did not write and that no crash explains.
// Nothing was changed. The readable records do not show what the damaged ones held.
type CorruptionError struct {
	// File is the file's name in the log's directory, and Offset is the byte position in the file.
	File   string
	Offset int64
	// LSN is the position in the log, if File is a segment.
	LSN uint64
	// Err describes the damage.
	Err error
}

// Error returns the file, the offset, and the LSN if there is one.
func (e *CorruptionError) Error() string {
	if e.LSN != 0 {
		return fmt.Sprintf("txlog: %s is damaged at byte %d (LSN %d): %v",
			e.File, e.Offset, e.LSN, e.Err)
	}
	return fmt.Sprintf("txlog: %s is damaged at byte %d: %v", e.File, e.Offset, e.Err)
}

// Unwrap returns Err.
func (e *CorruptionError) Unwrap() error { return e.Err }

// LockedError reports that another process, or another part of this one, has the log open.
type LockedError struct {
	Dir string
	// Host and PID identify the holder. They are empty and zero if they are not known.
	Host string
	PID  int
}

// Error names the process that has the log open, if that is known.
func (e *LockedError) Error() string {
	if e.PID == 0 {
		return fmt.Sprintf("txlog: %s is in use by another process", e.Dir)
	}
	return fmt.Sprintf("txlog: %s is in use by process %d on host %s", e.Dir, e.PID, e.Host)
}

// AwayError reports that a location holds no log because the log was moved or is being adopted. It
// matches ErrNotALog.
type AwayError struct {
	Dir string
	// To is the log's new location. If To is empty, an adoption was interrupted.
	To string
	// Done reports whether the log is known to have arrived. Otherwise the move was interrupted.
	Done bool
}

// Error returns the log's new location, or how to finish the interrupted operation.
func (e *AwayError) Error() string {
	switch {
	case e.To == "":
		return fmt.Sprintf("txlog: the adoption of %s was interrupted; run `gavel log adopt %s` "+
			"to finish it", e.Dir, shell.Join(e.Dir))
	case e.Done:
		return fmt.Sprintf("txlog: the log in %s was moved to %s", e.Dir, e.To)
	}
	return fmt.Sprintf("txlog: the move of the log in %s to %s was interrupted; run the same "+
		"`gavel log move` again to finish it", e.Dir, e.To)
}

// Is matches ErrNotALog.
func (e *AwayError) Is(target error) bool { return target == ErrNotALog }

// CopyError reports that the directory is a copy of a log and not the log itself. Its records are
// valid, but the original may hold later records. So the copy must not be continued under the same
// log id.
type CopyError struct {
	Dir string
}

// Error says what the copy may lack, and how to give it its own identity.
func (e *CopyError) Error() string {
	return fmt.Sprintf("txlog: %s is a copy of a log (restored, or moved between file systems) "+
		"and may lack decisions of the original; use the original, or run `gavel log adopt %s` "+
		"to give the copy its own log id", e.Dir, shell.Join(e.Dir))
}

// VersionError reports that a newer program wrote the log. It matches ErrVersion.
type VersionError struct {
	Found uint32
}

// Error returns which version wrote the log and which one this program supports.
func (e *VersionError) Error() string {
	return fmt.Sprintf("txlog: the log has format version %d; this program knows version %d",
		e.Found, Version)
}

// Is matches ErrVersion.
func (e *VersionError) Is(target error) bool { return target == ErrVersion }

// noLogError wraps ErrNotALog with the reason and the command that creates a log.
func noLogError(dir, why string) error {
	return fmt.Errorf("%w: %s %s; if none was ever kept there, `gavel log init %s` creates one",
		ErrNotALog, dir, why, shell.Join(dir))
}
