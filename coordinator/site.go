package coordinator

import (
	"cmp"
	"context"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Site is a location that can store a log. [Directory] implements it with files.
type Site interface {
	Reader
	// SetAside durably removes the log from this site, and returns a reader for its content. The
	// argument "to" names the destination of a move, and is empty if a new log replaces this log.
	// Retry after an interruption. If the move is already complete, the error is a
	// [*txlog.AwayError], and the Aside is still valid.
	SetAside(ctx context.Context, to string) (Aside, error)
	// Free checks that the site can store the log with this id, whose records take size bytes. It
	// also invalidates any old copy that the same log left at this site.
	Free(ctx context.Context, id txn.LogID, size int64) error
	// Build creates a log atomically and durably, after Free or SetAside. Retry after a failure.
	Build(ctx context.Context, id txn.LogID, first txlog.InitOptions) error
}

// Aside is a log that was set aside.
type Aside struct {
	Reader
	// Name describes the location of the old log.
	Name string
	// Done records that the log continues elsewhere, which invalidates this copy.
	Done func(context.Context) error
}

// Directory is a [Site] that stores a log in files.
type Directory struct {
	FS  vfs.FS
	Dir string
	// SegmentSize is the segment size in bytes of a log created here. Defaults to 64 MiB.
	SegmentSize int64
}

// Read implements Reader.
func (d Directory) Read(_ context.Context, fn func(txlog.Entry) error) (txlog.Info, error) {
	return txlog.Read(d.FS, d.Dir, fn)
}

// SetAside implements Site.
func (d Directory) SetAside(_ context.Context, to string) (Aside, error) {
	var aside string
	var err error
	if to == "" {
		aside, err = txlog.MoveAside(d.FS, d.Dir)
	} else {
		aside, err = txlog.MoveAway(d.FS, d.Dir, to)
	}
	if aside == "" {
		return Aside{}, err
	}
	return Aside{Reader: Directory{FS: d.FS, Dir: aside}, Name: aside,
		Done: func(context.Context) error { return txlog.MovedAway(d.FS, d.Dir) }}, err
}

// Free implements Site.
func (d Directory) Free(_ context.Context, id txn.LogID, size int64) error {
	return txlog.Free(d.FS, d.Dir, id, size+2*cmp.Or(d.SegmentSize, txlog.DefaultSegmentSize))
}

// Build implements Site.
func (d Directory) Build(_ context.Context, id txn.LogID, first txlog.InitOptions) error {
	first.SegmentSize = d.SegmentSize
	return txlog.Init(d.FS, d.Dir, id, first)
}
