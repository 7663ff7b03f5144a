package txlog

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

var errSnapLSN = errors.New("no frame begins at this snapshot's LSN")

// Report is the result of [Verify].
type Report struct {
	Info
	// Faults lists the damage that no crash explains, in the order found, up to MaxFaults. A log
	// without faults opens.
	Faults []*CorruptionError
	// Past lists faults in old segments that Open does not read. They affect only [Dump], and count
	// towards MaxFaults.
	Past []*CorruptionError
	// Checked is the number of bytes that were read.
	Checked int64
}

// MaxFaults is the maximum number of faults in a [Report].
const MaxFaults = 100

// Verify reads every byte of a log, including old segments and space that is not written yet, and
// reports everything that no crash explains. It changes nothing and can run while the log is in
// use. If progress is not nil, it is called repeatedly with the bytes read and their total. The
// error says why Verify could not finish; faults of the log are in the Report, not in the error.
func (s Source) Verify(progress func(done, total int64)) (rep Report, err error) {
	files, err := openFileSet(s.FS, s.Dir, vfs.ReadOnly)
	if bad, ok := errors.AsType[*CorruptionError](err); ok {
		return Report{Faults: []*CorruptionError{bad}}, nil
	}
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, files.close()) }()
	v := &verifier{files: files, live: !s.Still, progress: progress,
		frameStarts: make(map[uint64]bool)}
	err = v.run()
	rep = Report{Info: v.info, Faults: v.faults, Past: v.past, Checked: v.done}
	return rep, err
}

// Verify is [Source.Verify] for a log that may be in use.
func Verify(fsys vfs.FS, dir string, progress func(done, total int64)) (Report, error) {
	return Source{FS: fsys, Dir: dir}.Verify(progress)
}

// verifier checks each snapshot and then scans all segments. It continues after a fault.
type verifier struct {
	files *fileSet
	// live is set if the log may be in use, so an invalid tail is read again.
	live        bool
	info        Info
	faults      []*CorruptionError
	past        []*CorruptionError
	progress    func(done, total int64)
	done, total int64
	// intact lists the valid snapshots, newest first. frameStarts marks the snapshot LSNs at which
	// a frame starts.
	intact      []snapshotFile
	frameStarts map[uint64]bool
}

// run checks the snapshots first, because the intact snapshots determine which segments are needed.
func (v *verifier) run() error {
	if err := v.computeTotal(); err != nil {
		return err
	}
	for _, bad := range v.files.bad {
		v.addFault(bad)
	}
	// start is the LSN of the older intact snapshot. The log must have no gap from there on.
	start := uint64(headerSize)
	for i := len(v.files.snaps) - 1; i >= 0; i-- {
		s := v.files.snaps[i]
		_, err := readSnapshot(s, v.files.meta.id, v.reportProgress, nil)
		if err != nil {
			if err := v.recordCorruption(err); err != nil {
				return err
			}
			continue
		}
		if v.intact = append(v.intact, s); len(v.intact) <= 2 {
			start = s.lsn
		}
	}
	if len(v.intact) == 0 {
		if err := v.recordCorruption(
			(&replayer{files: v.files}).checkSnapshotOptional(),
		); err != nil {
			return err
		}
	}
	found := len(v.faults)
	if err := v.verifySegments(start); err != nil {
		return err
	}
	v.separatePastFaults(start)
	// A damaged frame would be reported twice if a snapshot begins at it.
	if len(v.faults) <= found {
		v.checkSnapshotLSNs()
	}
	if len(v.faults) > 0 {
		return nil
	}
	// Also replay as Open does, because anything that Open would reject is a fault.
	r := &replayer{files: v.files, live: v.live}
	err := r.run()
	v.info.Snapshot = r.snap.lsn
	return v.recordCorruption(err)
}

// separatePastFaults moves the faults of segments that end before start from faults to past.
func (v *verifier) separatePastFaults(start uint64) {
	at := slices.IndexFunc(v.files.segs, func(s *segment) bool { return s.endLSN() > start })
	v.faults = slices.DeleteFunc(v.faults, func(f *CorruptionError) bool {
		num, ok := parseSegmentName(f.File)
		past := ok && at >= 0 && num < v.files.segs[at].num
		if past {
			v.past = append(v.past, f)
		}
		return past
	})
}

// checkSnapshotLSNs checks that the newest two intact snapshots start at a frame or at the end of
// the log. Older snapshots are left over from a crash during their removal, and are ignored.
func (v *verifier) checkSnapshotLSNs() {
	for _, s := range v.intact[:min(2, len(v.intact))] {
		if !v.frameStarts[s.lsn] && s.lsn != v.info.Tail {
			v.addFault(&CorruptionError{File: s.name, Offset: 16, Err: errSnapLSN})
		}
	}
}

// computeTotal sums the sizes of the files to read.
func (v *verifier) computeTotal() error {
	for _, s := range v.files.snaps {
		info, err := s.file.Stat()
		if err != nil {
			return err
		}
		v.total += info.Size
	}
	for _, s := range v.files.segs {
		v.total += s.size
	}
	return nil
}

// reportProgress caps the reported count at the total, because some bytes are read twice.
func (v *verifier) reportProgress(n int) {
	v.done += int64(n)
	if v.progress != nil {
		v.progress(min(v.done, v.total), v.total)
	}
}

// addFault records a fault, unless it is a duplicate.
func (v *verifier) addFault(bad *CorruptionError) {
	for _, f := range v.faults {
		if f.File == bad.File && f.Offset == bad.Offset {
			return
		}
	}
	if len(v.faults) < MaxFaults {
		v.faults = append(v.faults, bad)
	}
}

// recordCorruption records a *CorruptionError as a fault and returns any other error.
func (v *verifier) recordCorruption(err error) error {
	if bad, ok := errors.AsType[*CorruptionError](err); ok {
		v.addFault(bad)
		return nil
	}
	return err
}

// verifySegments scans each run of consecutive segments. A gap at or above start is a fault. A gap
// below start results from the removal of obsolete segments.
func (v *verifier) verifySegments(start uint64) error {
	if _, err := v.files.segmentsFrom(start); err != nil {
		if err := v.recordCorruption(err); err != nil {
			return err
		}
	}
	segs := v.files.segs
	for len(segs) > 0 {
		n := 1
		for n < len(segs) && segs[n].num == segs[n-1].num+1 && segs[n].base == segs[n-1].endLSN() {
			n++
		}
		last := n == len(segs)
		if err := v.verifyRun(segs[:n], last); err != nil {
			return err
		}
		segs = segs[n:]
	}
	return nil
}

// verifyRun checks one run of segments. After a fault it continues at the next readable frame. The
// last run ends at the log's tail; an earlier run ends at a gap, which is already handled.
func (v *verifier) verifyRun(segs []*segment, last bool) error {
	r := &replayer{files: v.files, live: v.live, onFrame: v.markFrameStart}
	r.scan = newScanner(v.files.meta.id, segs)
	r.scan.buf.onRead = v.reportProgress
	if last && v.live {
		r.scan.openNext = v.files.openNewSegment
	}
	for len(v.faults) < MaxFaults {
		err := r.scanFrames()
		if err == nil {
			break
		}
		bad, ok := errors.AsType[*CorruptionError](err)
		if !ok {
			return err
		}
		if last || !errors.Is(bad, errMissing) {
			v.addFault(bad)
		}
		if found, err := r.scan.skipToValidFrame(); err != nil || !found {
			return v.recordCorruption(err)
		}
	}
	v.info = r.buildInfo()
	return nil
}

// markFrameStart records that a frame starts at the LSN of an intact snapshot.
func (v *verifier) markFrameStart(f frame) error {
	for _, s := range v.intact {
		if s.lsn == f.lsn {
			v.frameStarts[f.lsn] = true
		}
	}
	return nil
}

// skipToValidFrame advances to the next valid frame header, to read the rest of a damaged log. It
// does not check that frame's link to its predecessor.
func (s *scanner) skipToValidFrame() (found bool, err error) {
	if s.sealed && s.cur+1 == len(s.segs) {
		return false, nil
	}
	for from := s.off + sectorSize; ; from = headerSize {
		err := s.forEachWrittenSector(s.currentSegment(), from, func(
			off int64, sector []byte,
		) error {
			h, err := parseFrameHeader(sector)
			if err != nil || h.id != s.id || h.lsn != s.currentSegment().base+uint64(off) {
				return nil
			}
			s.off, s.prevSum, s.prevLen, s.epoch = off, h.prevSum, h.prevLen, 0
			return fs.SkipAll
		})
		if err != nil {
			return errors.Is(err, fs.SkipAll), ignoreSkip(err)
		}
		if s.cur+1 == len(s.segs) {
			return false, nil
		}
		s.enterSegment(s.cur + 1)
	}
}

// ignoreSkip drops fs.SkipAll, which stops an iteration over sectors early.
func ignoreSkip(err error) error {
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	return err
}
