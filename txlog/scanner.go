package txlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// frame is a valid frame and its location.
type frame struct {
	frameHeader
	seg     *segment
	off     int64
	payload []byte
}

// endLSN returns the first LSN after the frame.
func (f frame) endLSN() uint64 { return f.lsn + uint64(f.frameSize()) }

// readBuffer is a read-ahead buffer for segments.
type readBuffer struct {
	buf    []byte
	seg    *segment
	off    int64
	n      int64
	onRead func(n int)
}

const maxReadBuffer = 2 * MaxFrame

// bytesAt returns n bytes of seg at off, valid until the next call.
func (w *readBuffer) bytesAt(seg *segment, off int64, n int) ([]byte, error) {
	if w.seg != seg || off < w.off || off+int64(n) > w.off+w.n {
		if err := w.fillFrom(seg, off); err != nil {
			return nil, err
		}
	}
	at := off - w.off
	return w.buf[at : at+int64(n)], nil
}

// fillFrom fills the buffer, starting at off. The segment's size was verified, so a short read is a
// disk error and not the end of the log.
func (w *readBuffer) fillFrom(seg *segment, off int64) error {
	size := min(maxReadBuffer, seg.size-off)
	if int64(len(w.buf)) < size {
		w.buf = make([]byte, min(maxReadBuffer, seg.size))
	}
	w.reset()
	if err := readFull(seg.file, w.buf[:size], off); err != nil {
		return fmt.Errorf("txlog: read %s at %d: %w", seg.name, off, err)
	}
	w.seg, w.off, w.n = seg, off, size
	if w.onRead != nil {
		w.onRead(int(size))
	}
	return nil
}

// reset makes the next bytesAt read from the file.
func (w *readBuffer) reset() { w.seg, w.n = nil, 0 }

// scanner walks the frames of consecutive segments.
type scanner struct {
	id   txn.LogID
	segs []*segment
	// cur and off are the current position: an index into segs and an offset in that segment.
	cur int
	off int64
	// sealed is set if the last frame was a seal, so the next frame is in the next segment.
	sealed bool
	// prevSum and prevLen identify the predecessor that the next frame must refer to.
	prevSum, prevLen uint32
	// epoch is the epoch of the last frame, 0 before the first frame.
	epoch txn.Epoch
	// durable is the highest synced LSN of any frame read.
	durable uint64
	// last is the last valid frame; its seg is nil before the first one.
	last    frame
	frames  uint64
	records uint64
	buf     readBuffer
	payload []byte
	// frameErr is the reason why there is no valid frame at the current position.
	frameErr error
	// openNext, set for a running log, opens a segment created after the directory was listed.
	openNext func(num uint64) (*segment, error)
	// resumes counts how often a running log has grown while its tail was classified.
	resumes int
}

// newScanner begins at the first frame of the first segment.
func newScanner(id txn.LogID, segs []*segment) *scanner {
	s := &scanner{id: id, segs: slices.Clip(segs)}
	s.enterSegment(0)
	return s
}

// enterSegment moves to the start of segment i. The checksum chain restarts at the segment's
// header, so each segment can be verified independently.
func (s *scanner) enterSegment(i int) {
	s.cur, s.off, s.sealed = i, headerSize, false
	s.prevSum, s.prevLen = s.segs[i].sum, headerSize
}

func (s *scanner) currentSegment() *segment { return s.segs[s.cur] }

// lsn returns the current position.
func (s *scanner) lsn() uint64 { return s.currentSegment().base + uint64(s.off) }

// nextFrame returns the frame at the current position and advances. If there is no valid frame, ok
// is false, the position is unchanged, and the caller must use classifyTail. The payload is valid
// until the next call.
func (s *scanner) nextFrame() (f frame, ok bool, err error) {
	if s.sealed {
		if err := s.nextSegment(); err != nil {
			return frame{}, false, err
		}
	}
	f, err = s.peekFrame()
	if err != nil || s.frameErr != nil {
		return frame{}, false, err
	}
	// The position changes only here, so the reader of a running log can retry an invalid frame.
	s.off += int64(f.frameSize())
	s.prevSum, s.prevLen = f.sum, uint32(f.frameSize())
	s.epoch, s.durable = f.epoch, max(s.durable, f.synced)
	s.sealed = f.kind == KindSeal
	s.frames++
	s.records += uint64(f.count)
	s.last = f
	return f, true, nil
}

// peekFrame reads the frame at the current position, or sets frameErr.
func (s *scanner) peekFrame() (frame, error) {
	seg := s.currentSegment()
	f := frame{seg: seg, off: s.off}
	if s.frameErr = nil; s.off+sectorSize > seg.size {
		s.frameErr = errNoSeal
		return f, nil
	}
	head, err := s.buf.bytesAt(seg, s.off, sectorSize)
	if err != nil {
		return f, err
	}
	if f.frameHeader, s.frameErr = parseFrameHeader(head); s.frameErr != nil {
		return f, nil
	}
	if s.frameErr = s.checkHeader(f.frameHeader); s.frameErr != nil {
		return f, nil
	}
	raw, err := s.buf.bytesAt(seg, s.off, f.frameSize())
	if err != nil {
		return f, err
	}
	if checksum(raw[frameHeaderSize:]) != f.payloadSum {
		s.frameErr = errFrameBody
		return f, nil
	}
	s.payload = extractPayload(s.payload[:0], raw, f.frameHeader.payload)
	f.payload = s.payload
	s.frameErr = checkRecords(f.payload, f.count)
	return f, nil
}

var (
	errNoSeal           = errors.New("segment ends without a seal")
	errMisplaced        = errors.New("frame was written for another place")
	errTooLong          = errors.New("frame is longer than its segment")
	errChain            = errors.New("frame does not follow the previous one")
	errDurableFrameLost = errors.New("a later frame shows that this place was durable")
	errStray            = errors.New("bytes that no write could have left")
	errKind             = errors.New("frame has an unknown kind")
	errEpoch            = errors.New("frame has the wrong epoch")
)

// checkHeader verifies that a header with a valid checksum belongs at the current position.
func (s *scanner) checkHeader(h frameHeader) error {
	switch {
	case h.id != s.id:
		return errForeign
	case h.lsn != s.lsn():
		return errMisplaced
	case h.payload > maxPayload(MaxFrame) || s.off+int64(h.frameSize()) > s.currentSegment().size:
		return errTooLong
	case h.prevSum != s.prevSum || h.prevLen != s.prevLen || h.synced > h.lsn:
		return errChain
	case h.kind >= kindEnd:
		return errKind
	// Only an open frame changes the epoch, and it adds exactly one. Any epoch is accepted if no
	// earlier frame was read.
	case s.epoch != 0 && (h.kind == KindOpen) != (h.epoch == s.epoch+1),
		s.epoch != 0 && h.kind != KindOpen && h.epoch != s.epoch:
		return errEpoch
	}
	return nil
}

// nextSegment moves from a seal to the next segment, which was durable before the seal was written.
func (s *scanner) nextSegment() error {
	seg := s.currentSegment()
	if err := s.checkZeroFrom(seg, s.off); err != nil {
		return err
	}
	if s.cur+1 == len(s.segs) {
		if s.openNext == nil {
			return seg.corruptionAt(s.off, errMissing)
		}
		next, err := s.openNext(seg.num + 1)
		if err != nil {
			return err
		}
		s.segs = append(s.segs, next)
	}
	s.enterSegment(s.cur + 1)
	return nil
}

// checkZeroFrom checks that nothing was ever written to seg from off on.
func (s *scanner) checkZeroFrom(seg *segment, off int64) error {
	return s.forEachWrittenSector(seg, off, func(at int64, _ []byte) error {
		return seg.corruptionAt(at, errStray)
	})
}

var zeroSector [sectorSize]byte

// forEachWrittenSector calls fn for each sector from off on that is not all zero.
func (s *scanner) forEachWrittenSector(
	seg *segment, off int64, fn func(off int64, sector []byte) error,
) error {
	for ; off+sectorSize <= seg.size; off += sectorSize {
		b, err := s.buf.bytesAt(seg, off, sectorSize)
		if err != nil {
			return err
		}
		if bytes.Equal(b, zeroSector[:]) {
			continue
		}
		if err := fn(off, b); err != nil {
			return err
		}
	}
	return nil
}

// tail is where the log ends.
type tail struct {
	seg *segment
	off int64
	// dirtyEnd is the end of the bytes that a torn write left after off, or off if there are none.
	dirtyEnd int64
}

// lsn returns the position of the next frame to write.
func (t tail) lsn() uint64 { return t.seg.base + uint64(t.off) }

// isTorn reports whether any bytes follow the end of the log.
func (t tail) isTorn() bool { return t.dirtyEnd > t.off }

// maxTornBytes is how far a torn write can extend from the first lost sector: one unsynced empty
// frame, and the frame that was in flight after it.
const maxTornBytes = sectorSize + MaxFrame

// classifyTail decides whether p, the first position without a valid frame, is the end of the log
// or corruption. No other function makes this decision:
//
//	@1 a valid header, at or after p, whose LSN differs from its position       corruption
//	@2 a frame after p that confirms p as durable (synced LSN > p)              corruption
//	@3 a header more than one sector (one lost empty frame) after p             corruption
//	@4 any data beyond maxTornBytes, or in a later segment (which is written
//	   only after the seal is durable)                                          corruption
//	@5 a sector that is not zero, not a valid header and not stamped            corruption
//	@6 the sector at p is all zero                                              end of the log
//	@7 the expected header at p, and a sector of its frame is zero              torn write: end
//	@8 the expected header at p, no zero sector, but the frame is invalid       corruption
//
// A crash can cause only @6 and @7: one frame is in flight at a time, it overwrites zeros, and no
// sector of a frame is zero. Bytes after the end were never acknowledged, and are zeroed before the
// log is used.
func (s *scanner) classifyTail() (tail, error) {
	seg := s.currentSegment()
	t := tail{seg: seg, off: s.off, dirtyEnd: s.off}
	if errors.Is(s.frameErr, errNoSeal) {
		return t, seg.corruptionAt(s.off-sectorSize, errNoSeal)
	}
	err := s.forEachWrittenSector(seg, s.off, func(off int64, sector []byte) error {
		t.dirtyEnd = off + sectorSize
		return s.checkTailSector(off, sector)
	})
	if err != nil {
		return t, err
	}
	for _, later := range s.segs[s.cur+1:] {
		if err := s.checkZeroFrom(later, headerSize); err != nil {
			return t, err
		}
	}
	return t, s.checkTornFrame()
}

// checkTailSector applies @1 to @5 to a non-zero sector. checkTornFrame handles the sector at p.
func (s *scanner) checkTailSector(off int64, sector []byte) error {
	seg := s.currentSegment()
	switch {
	case off == s.off:
		return nil
	case off-s.off >= maxTornBytes:
		return seg.corruptionAt(off, errStray)
	case sector[0] == sectorStamp:
		return nil
	}
	// A header lies in one sector, which is written atomically: a crash leaves it valid or zero.
	h, err := parseFrameHeader(sector)
	switch {
	case err != nil:
		return seg.corruptionAt(off, errStray)
	case h.id != s.id:
		return seg.corruptionAt(off, errForeign)
	case h.lsn != seg.base+uint64(off):
		return seg.corruptionAt(off, errMisplaced)
	case h.synced > s.lsn():
		return seg.corruptionAt(s.off, errDurableFrameLost)
	case off-s.off > sectorSize:
		return seg.corruptionAt(off, errStray)
	}
	return nil
}

// checkTornFrame applies @6 to @8, and applies @1 and @5 to the sector at p.
func (s *scanner) checkTornFrame() error {
	seg := s.currentSegment()
	head, err := s.buf.bytesAt(seg, s.off, sectorSize)
	if err != nil || bytes.Equal(head, zeroSector[:]) {
		return err
	}
	h, err := parseFrameHeader(head)
	if err == nil {
		err = s.checkHeader(h)
	}
	if err != nil {
		return seg.corruptionAt(s.off, err)
	}
	raw, err := s.buf.bytesAt(seg, s.off, h.frameSize())
	if err != nil {
		return err
	}
	for off := 0; off < len(raw); off += sectorSize {
		if bytes.Equal(raw[off:off+sectorSize], zeroSector[:]) {
			return nil
		}
	}
	return seg.corruptionAt(s.off, s.frameErr)
}

// The reader of a running log may see a write in progress. It retries a few times before it reports
// corruption.
const (
	liveTailAttempts   = 10
	liveTailRetryDelay = 5 * time.Millisecond
)

// maxResumes bounds how often a reader follows a running log. Classifying the tail reads all unused
// space, and a busy log always grows in that time. The frames that existed when the read began
// precede the first tail.
const maxResumes = 3

// classifyLiveTail is classifyTail with retries, for a running log. resumed reports whether the
// caller must continue with a frame that has appeared at the current position.
func (s *scanner) classifyLiveTail() (t tail, resumed bool, err error) {
	for range liveTailAttempts {
		t, err = s.classifyTail()
		_, corrupt := errors.AsType[*CorruptionError](err)
		if !corrupt && (err != nil || !t.isTorn()) {
			return t, false, err
		}
		time.Sleep(liveTailRetryDelay)
		s.buf.reset()
		if _, perr := s.peekFrame(); perr != nil || s.frameErr == nil {
			s.resumes++
			t.dirtyEnd = t.off
			return t, s.resumes <= maxResumes, perr
		}
	}
	return t, false, err
}

// openNewSegment opens a segment that was created after the directory was listed.
func (files *fileSet) openNewSegment(num uint64) (*segment, error) {
	seg, err := openSegment(files.fs, files.dir, num, files.meta.id, vfs.ReadOnly)
	if err == nil {
		files.segs = append(files.segs, seg)
		return seg, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	prev := segmentName(num - 1)
	if _, serr := files.fs.Stat(files.path(prev)); errors.Is(serr, fs.ErrNotExist) {
		return nil, ErrMoved
	}
	return nil, &CorruptionError{File: segmentName(num), Err: errMissing}
}
