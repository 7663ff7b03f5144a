package txlog

import (
	"fmt"
	"slices"
)

// CheckFiles returns an error if the directory was replaced, or lacks a file that the next [Open]
// needs. Appends do not detect that, because writes to a deleted file succeed.
func (l *Log) CheckFiles() error {
	for _, name := range l.neededFiles() {
		info, err := l.opts.FS.Stat(l.dir.path(name))
		// A snapshot may have made the file obsolete in the meantime.
		if err != nil && slices.Contains(l.neededFiles(), name) {
			return fmt.Errorf("txlog: a file of the open log is missing: %w", err)
		}
		if name == lockName && info.Inode != l.lockInode {
			return fmt.Errorf("txlog: the files of the open log in %s were replaced", l.opts.Dir)
		}
	}
	return nil
}

// neededFiles omits the files that are older than the newest snapshot.
func (l *Log) neededFiles() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	names, from := []string{metaName, lockName}, l.lastSnapshotLocked()
	if len(l.mu.snaps) > 0 {
		names = append(names, snapshotName(from))
	}
	for _, s := range l.mu.segs {
		if s.endLSN() > from {
			names = append(names, segmentName(s.num))
		}
	}
	return names
}
