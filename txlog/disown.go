package txlog

import (
	"fmt"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// Disown durably marks the directory as a copy. Open then rejects the directory with a *CopyError,
// but the log can still be read and adopted. Use Disown if a participant or witness has seen more
// of the log than the directory holds, as happens after restoring a volume snapshot. Otherwise each
// start would extend the log until the loss could no longer be detected. The log stays open.
func (l *Log) Disown() error {
	old, _, err := findMeta(l.opts.FS, l.opts.Dir)
	if err == nil {
		// The replacement is a new file, so the inode stored in it no longer matches.
		err = l.dir.writeAtomically(metaName, metaTmp, func(vfs.Info) []byte {
			return old.encode()
		})
	}
	if err != nil {
		return fmt.Errorf("disown the log: %w", err)
	}
	return nil
}
