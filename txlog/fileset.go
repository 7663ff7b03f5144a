package txlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// The file names in a log's directory. Temporary files may be replaced or removed at any time.
const (
	metaName       = "meta"
	metaTmp        = "meta.tmp"
	lockName       = "LOCK"
	initMarkerName = "INIT"
	segmentTmp     = "segment.tmp"
	reserveName    = "snap.reserve"
	reserveTmp     = "snap.reserve.tmp"
	adoptingName   = "ADOPTING"
	movedName      = "MOVED"
)

// segmentName and snapshotName have a fixed width, so the names sort in numeric order.
func segmentName(num uint64) string { return fmt.Sprintf("log-%016x.seg", num) }

func snapshotName(lsn uint64) string { return fmt.Sprintf("snap-%016x.gvl", lsn) }

// parseName reads the number in a name of the form prefix, 16 hexadecimal digits, suffix.
func parseName(name, prefix, suffix string) (uint64, bool) {
	digits, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return 0, false
	}
	if digits, ok = strings.CutSuffix(digits, suffix); !ok || len(digits) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 16, 64)
	return n, err == nil
}

func parseSegmentName(name string) (uint64, bool) { return parseName(name, "log-", ".seg") }

func parseSnapshotName(name string) (uint64, bool) { return parseName(name, "snap-", ".gvl") }

// isLogFile reports whether name is a segment, a snapshot, a key table or the meta file.
func isLogFile(name string) bool {
	_, seg := parseSegmentName(name)
	_, snap := parseSnapshotName(name)
	_, keys := keytable.ParseName(name)
	return seg || snap || keys || name == metaName
}

// isScratch reports whether name is a temporary file or the snapshot reserve.
func isScratch(name string) bool {
	return slices.Contains([]string{metaTmp, segmentTmp, reserveName, reserveTmp, keytable.Scratch},
		name)
}

// segment is an open segment. Its header has been checked.
type segment struct {
	segmentHeader
	name string
	file vfs.File
	// sum is the header's checksum, which starts the checksum chain of the frames.
	sum uint32
}

// firstLSN is the LSN of the segment's first frame.
func (s *segment) firstLSN() uint64 { return s.base + headerSize }

func (s *segment) corruptionAt(off int64, err error) *CorruptionError {
	return &CorruptionError{File: s.name, Offset: off, LSN: s.base + uint64(off), Err: err}
}

// openSegment opens a segment and checks that its header, name and size agree. The caller owns the
// file.
func openSegment(
	fsys vfs.FS, dir string, num uint64, id txn.LogID, mode vfs.Mode,
) (*segment, error) {
	name := segmentName(num)
	file, err := fsys.Open(filepath.Join(dir, name), mode)
	if err != nil {
		return nil, fmt.Errorf("txlog: open %s: %w", name, err)
	}
	s := &segment{name: name, file: file}
	if err := s.readHeader(num, id); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return s, nil
}

// readHeader checks the header against the file's name, its size and the log id. This rejects a
// file that was renamed, truncated or copied from another log, even if its checksum is valid.
func (s *segment) readHeader(num uint64, id txn.LogID) error {
	b := make([]byte, headerSize)
	if err := readFull(s.file, b, 0); err != nil {
		return s.headerError(err)
	}
	header, sum, err := decodeSegmentHeader(b)
	if err != nil {
		return s.corruptionAt(0, err)
	}
	s.segmentHeader, s.sum = header, sum
	info, err := s.file.Stat()
	switch {
	case err != nil:
		return fmt.Errorf("txlog: stat %s: %w", s.name, err)
	case header.id != id:
		return s.corruptionAt(8, errForeign)
	case header.num != num:
		return s.corruptionAt(16, fmt.Errorf("file is segment %d", header.num))
	case info.Size != header.size:
		return s.corruptionAt(0, fmt.Errorf("%w: must be %d bytes (got %d)", errSize, header.size,
			info.Size))
	}
	return nil
}

// headerError reports a short file as corruption. A read error is not corruption, because the same
// file may be readable later or on another machine.
func (s *segment) headerError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return s.corruptionAt(0, fmt.Errorf("%w: %w", errSize, err))
	}
	return fmt.Errorf("txlog: read %s: %w", s.name, err)
}

// readFull reads all of b; a file that is too short is io.ErrUnexpectedEOF.
func readFull(f io.ReaderAt, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// readMeta reads the meta file. isCopy means that dir is a copy of a log, not the original.
func readMeta(fsys vfs.FS, dir string) (m meta, isCopy bool, err error) {
	f, err := fsys.Open(filepath.Join(dir, metaName), vfs.ReadOnly)
	if err != nil {
		return meta{}, false, fmt.Errorf("txlog: open meta: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return meta{}, false, fmt.Errorf("txlog: stat meta: %w", err)
	}
	b := make([]byte, min(info.Size, metaSize+1))
	if err := readFull(f, b, 0); err != nil {
		return meta{}, false, fmt.Errorf("txlog: read meta: %w", err)
	}
	m, err = decodeMeta(b)
	if errors.Is(err, ErrVersion) {
		return meta{}, false, err
	}
	if err != nil {
		return meta{}, false, &CorruptionError{File: metaName, Err: err}
	}
	return m, m.isCopy(info), nil
}

// findMeta reads the meta file. If the file is missing, the error distinguishes a directory without
// a log from a damaged log.
func findMeta(fsys vfs.FS, dir string) (meta, bool, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return meta{}, false, noLogError(dir, "does not exist")
	}
	if err != nil {
		return meta{}, false, fmt.Errorf("txlog: list %s: %w", dir, err)
	}
	if slices.Contains(names, metaName) {
		return readMeta(fsys, dir)
	}
	switch {
	case slices.Contains(names, movedName):
		d, err := logDir{fs: fsys, dir: dir}.readMoveMarker()
		if err == nil {
			err = d.openError(dir)
		}
		return meta{}, false, err
	case slices.Contains(names, adoptingName):
		return meta{}, false, &AwayError{Dir: dir}
	case slices.Contains(names, initMarkerName):
		return meta{}, false, noLogError(dir, "holds a log whose creation was interrupted")
	case slices.ContainsFunc(names, isLogFile):
		return meta{}, false, &CorruptionError{File: metaName, Err: fs.ErrNotExist}
	}
	return meta{}, false, noLogError(dir, "is empty")
}

// snapshotFile is an open snapshot whose content has not been verified.
type snapshotFile struct {
	lsn  uint64
	name string
	file vfs.File
}

// fileSet holds all files of a log open, so they stay readable even if a running log removes or
// replaces them.
type fileSet struct {
	fs     vfs.FS
	dir    string
	meta   meta
	isCopy bool
	// segs is sorted by number and snaps by LSN, both ascending. segs may have gaps.
	segs  []*segment
	snaps []snapshotFile
	// bad has an error for each segment whose header is damaged.
	bad []*CorruptionError
	// tables is the number of files with idempotency keys, and tableBytes is their total size.
	tables     int
	tableBytes int64
}

// maxRelists bounds how often a live directory is listed again because a file vanished between
// listing and opening.
const maxRelists = 16

// openFileSet opens the files of a log. A segment with a damaged header is put in bad and not in
// segs.
func openFileSet(fsys vfs.FS, dir string, mode vfs.Mode) (*fileSet, error) {
	m, isCopy, err := findMeta(fsys, dir)
	if err != nil {
		return nil, err
	}
	files := &fileSet{fs: fsys, dir: dir, meta: m, isCopy: isCopy}
	for range maxRelists {
		err := files.openFiles(mode)
		if err == nil {
			return files, nil
		}
		if cerr := files.close(); cerr != nil || !errors.Is(err, fs.ErrNotExist) {
			return nil, errors.Join(err, cerr)
		}
	}
	return nil, ErrMoved
}

// openFiles opens all listed files before replay starts. A running log may remove a name at any
// time, but an open file stays readable.
func (files *fileSet) openFiles(mode vfs.Mode) error {
	names, err := files.fs.List(files.dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", files.dir, err)
	}
	for _, name := range names {
		if num, ok := parseSegmentName(name); ok {
			err = files.addSegment(num, mode)
		} else if lsn, ok := parseSnapshotName(name); ok {
			err = files.addSnapshot(lsn, name)
		} else if _, ok := keytable.ParseName(name); ok {
			err = files.addTable(name)
		}
		if err != nil {
			return err
		}
	}
	slices.SortFunc(files.segs, func(a, b *segment) int { return cmp.Compare(a.num, b.num) })
	slices.SortFunc(files.snaps, func(a, b snapshotFile) int { return cmp.Compare(a.lsn, b.lsn) })
	return nil
}

// addSegment records a damaged segment in bad instead of failing. Whether the damage matters
// depends on the newest intact snapshot, and Verify must continue in any case.
func (files *fileSet) addSegment(num uint64, mode vfs.Mode) error {
	s, err := openSegment(files.fs, files.dir, num, files.meta.id, mode)
	if bad, ok := errors.AsType[*CorruptionError](err); ok {
		files.bad = append(files.bad, bad)
		return nil
	}
	if err == nil {
		files.segs = append(files.segs, s)
	}
	return err
}

// addSnapshot opens a snapshot for reading; it is checked when it is used.
func (files *fileSet) addSnapshot(lsn uint64, name string) error {
	f, err := files.fs.Open(filepath.Join(files.dir, name), vfs.ReadOnly)
	if err != nil {
		return fmt.Errorf("txlog: open %s: %w", name, err)
	}
	files.snaps = append(files.snaps, snapshotFile{lsn: lsn, name: name, file: f})
	return nil
}

// addTable only counts the file. Package keytable is responsible for its content.
func (files *fileSet) addTable(name string) error {
	info, err := files.fs.Stat(files.path(name))
	if err != nil {
		return fmt.Errorf("txlog: stat %s: %w", name, err)
	}
	files.tables++
	files.tableBytes += info.Size
	return nil
}

// close closes all files and empties the set.
func (files *fileSet) close() error {
	var errs []error
	for _, s := range files.segs {
		errs = append(errs, s.file.Close())
	}
	for _, s := range files.snaps {
		errs = append(errs, s.file.Close())
	}
	files.segs, files.snaps, files.bad, files.tables, files.tableBytes = nil, nil, nil, 0, 0
	return errors.Join(errs...)
}

// segmentsFrom returns the segments that hold the log from lsn on. A missing or damaged segment is
// an error, because its records are unknown.
func (files *fileSet) segmentsFrom(lsn uint64) ([]*segment, error) {
	i := slices.IndexFunc(files.segs, func(s *segment) bool {
		return s.base <= lsn && lsn < s.endLSN()
	})
	if i < 0 {
		return nil, files.gapError(lsn)
	}
	segs := files.segs[i:]
	for j := 1; j < len(segs); j++ {
		prev, s := segs[j-1], segs[j]
		if s.num != prev.num+1 {
			return nil, files.gapError(prev.endLSN())
		}
		if s.base != prev.endLSN() {
			return nil, s.corruptionAt(24, fmt.Errorf("base LSN %d, not %d", s.base, prev.endLSN()))
		}
	}
	for _, bad := range files.bad {
		if num, ok := parseSegmentName(bad.File); ok && num >= segs[0].num {
			return nil, bad
		}
	}
	return segs, nil
}

// gapError returns the error for a missing segment. A damaged segment header takes precedence,
// because it may explain the gap.
func (files *fileSet) gapError(lsn uint64) error {
	if len(files.bad) > 0 {
		return files.bad[0]
	}
	return &CorruptionError{File: "log-*.seg", LSN: lsn, Err: errMissing}
}

var errMissing = errors.New("the segment with this LSN is missing")
