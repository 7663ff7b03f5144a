package checkup

import (
	"fmt"
	"path/filepath"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// DiskFullEffect is what a full disk does to a coordinator.
const DiskFullEffect = "no new transaction can begin until the disk has room for the next " +
	"segment; running ones are finished"

// DiskFullFix is what to do about it.
const DiskFullFix = "free space on the disk of %s; the coordinator then accepts new transactions " +
	"without a restart"

// fullDiskDivisor is the part of a segment below which a disk counts as full. A log that has its
// next segment already can go on with less than a whole one.
const fullDiskDivisor = 16

// CheckDiskSpace reports a disk with so little left that the log may soon take nothing new. dir
// is empty for a log on another machine.
func CheckDiskSpace(dir string, info txlog.Info, left int64) []Finding {
	segment := info.Bytes / int64(max(info.Segments, 1))
	level := participant.LevelWarn
	switch {
	case left >= segment:
		return nil
	case left < segment/fullDiskDivisor:
		level = participant.LevelFail
	}
	what := fmt.Sprintf("the log's disk has %s left, and a segment needs %s: %s",
		ui.FormatSize(left), ui.FormatSize(segment), DiskFullEffect)
	fix := fmt.Sprintf(DiskFullFix, "the log")
	if dir != "" {
		fix = ui.ShellJoin("df", "-h", dir) + "  # " + fix
	}
	return []Finding{FromCheck("log", participant.Check{Level: level, What: what, Fix: fix})}
}

// CheckCopyOnWrite warns of a log that cannot take the space for its writes ahead of them. The
// newest segment counts: those that older versions made on btrfs are replaced as the log goes on.
func CheckCopyOnWrite(dir string) []Finding {
	segments, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	if err != nil || len(segments) == 0 {
		return nil
	}
	system, err := vfs.CopiesOnWrite(segments[len(segments)-1])
	if err != nil || system == "" {
		return nil
	}
	return []Finding{Warn("log", "reserve space on the file system of "+dir+", or move the log to "+
		"ext4 or XFS", "the log is on %s, which needs new space for every write: if the disk "+
		"fills up, the coordinator stops, and cannot start until there is room", system)}
}
