package txlog

import (
	"errors"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Info describes a log that was read.
type Info struct {
	ID      txn.LogID
	Created time.Time
	// Epoch is the last epoch that was started; 0 if the log was never opened.
	Epoch txn.Epoch
	// Copy reports whether the directory is a copy. Its records are valid, but the original may
	// hold later records.
	Copy bool
	// Tail is the end of the log. Durable is the end of the part that the log's own frames confirm
	// as durable. Frames between them were written, but the log does not show whether they were
	// acknowledged.
	Tail, Durable uint64
	// Torn reports whether an interrupted or still running write has left TornBytes after Tail.
	Torn      bool
	TornBytes int64
	// Clean reports whether the log was closed, and not opened since then.
	Clean bool
	// Snapshot is the LSN of the snapshot that was read, 0 if there is none. Damaged has the errors
	// of newer snapshots that could not be read.
	Snapshot uint64
	Damaged  []error
	// Segments and Snapshots count the files on disk. Bytes is the total size of the segments.
	Segments, Snapshots int
	Bytes               int64
	// Tables is the number of files with idempotency keys, and TableBytes their size, which Bytes
	// does not include.
	Tables     int
	TableBytes int64
	// Frames and Records count what was read.
	Frames, Records uint64
}

// FrameInfo describes one frame.
type FrameInfo struct {
	// Segment is the name of the file, and Offset the byte position in it.
	Segment string
	Offset  int64
	LSN     uint64
	// Bytes is the length of the frame on disk, and Payload the length of its records.
	Bytes, Payload int
	Records        int
	Kind           Kind
	Epoch          txn.Epoch
	// Time is when the frame was written, by the writer's clock.
	Time time.Time
	// Synced is the LSN below which everything was durable when the frame was written.
	Synced uint64
}

func (f frame) toInfo() FrameInfo {
	return FrameInfo{
		Segment: f.seg.name, Offset: f.off, LSN: f.lsn, Synced: f.synced,
		Bytes: f.frameSize(), Payload: f.frameHeader.payload, Records: f.count,
		Kind: f.kind, Epoch: f.epoch, Time: time.Unix(0, f.clock).UTC(),
	}
}

// Source reads a log without opening it.
type Source struct {
	// FS holds the log in Dir.
	FS  vfs.FS
	Dir string
	// Still declares that no process is writing to the log, so an incomplete write at the end is
	// final. Otherwise an incomplete write is reread for about 50 ms. Defaults to false.
	Still bool
}

// Read calls fn with the records that Open would replay, and changes nothing. It takes no lock and
// can run while the log is in use: it then reads up to an end that was current at some moment of
// the call. It also reads copies, and reports that in Info.Copy. It returns ErrMoved or an error of
// Open, but never a LockedError or CopyError.
func (s Source) Read(fn func(Entry) error) (Info, error) {
	return s.runReplayer(replayer{onEntry: fn})
}

// Stat is Read without the records.
func (s Source) Stat() (Info, error) { return s.runReplayer(replayer{}) }

// Dump is Read for tools: it also visits frames below the snapshot that still exist.
func (s Source) Dump(v Visitor) (Info, error) {
	r := replayer{all: true, onEntry: v.Entry}
	if v.Frame != nil {
		r.onFrame = func(f frame) error { return v.Frame(f.toInfo()) }
	}
	return s.runReplayer(r)
}

// Read is [Source.Read] for a log that may be in use.
func Read(fsys vfs.FS, dir string, fn func(Entry) error) (Info, error) {
	return Source{FS: fsys, Dir: dir}.Read(fn)
}

// Stat is [Source.Stat] for a log that may be in use.
func Stat(fsys vfs.FS, dir string) (Info, error) { return Source{FS: fsys, Dir: dir}.Stat() }

// Dump is [Source.Dump] for a log that may be in use.
func Dump(fsys vfs.FS, dir string, v Visitor) (Info, error) {
	return Source{FS: fsys, Dir: dir}.Dump(v)
}

// Visitor has the functions that Dump calls. Each may be nil.
type Visitor struct {
	// Frame is called for each frame, before its records.
	Frame func(FrameInfo) error
	// Entry is called for each record.
	Entry func(Entry) error
}

// runReplayer runs r on the log. After an error, info describes the part that was read.
func (s Source) runReplayer(r replayer) (info Info, err error) {
	files, err := openFileSet(s.FS, s.Dir, vfs.ReadOnly)
	if err != nil {
		return Info{}, err
	}
	defer func() { err = errors.Join(err, files.close()) }()
	r.files, r.live = files, !s.Still
	if err := r.run(); err != nil {
		return r.buildInfo(), err
	}
	return r.buildInfo(), nil
}

// buildInfo describes the part of the log that was read.
func (r *replayer) buildInfo() Info {
	info := Info{
		ID: r.files.meta.id, Created: r.files.meta.created, Copy: r.files.isCopy,
		Epoch: r.snap.epoch, Snapshot: r.snap.lsn, Damaged: r.damaged,
		Segments: len(r.files.segs), Snapshots: len(r.files.snaps),
		Tables: r.files.tables, TableBytes: r.files.tableBytes,
	}
	for _, s := range r.files.segs {
		info.Bytes += s.size
	}
	if s := r.scan; s != nil {
		info.Epoch = max(info.Epoch, s.epoch)
		info.Frames, info.Records, info.Durable = s.frames, s.records, s.durable
		info.Clean = s.last.seg != nil && s.last.kind == KindClose
	}
	if t := r.tail; t.seg != nil {
		info.Tail, info.Torn, info.TornBytes = t.lsn(), t.isTorn(), t.dirtyEnd-t.off
	}
	return info
}
