package txlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Version is the format version of the files that this package writes.
const Version = 1

// Limits of the log. Each is checked when data is written and when it is read.
const (
	// MaxRecord is the maximum length of one record's data, in bytes.
	MaxRecord = 64 << 10
	// MaxFrame is the maximum length of one frame, in bytes. In small segments, the segment limits
	// it further.
	MaxFrame = 1 << 20
	// DefaultSegmentSize, MinSegmentSize and MaxSegmentSize are sizes of a segment, in bytes. The
	// smallest ones are for simulations: below 128 KiB, a record of MaxRecord bytes may not fit
	// into a frame.
	DefaultSegmentSize = 64 << 20
	MinSegmentSize     = 16 << 10
	MaxSegmentSize     = 1 << 30
)

const (
	sectorSize = vfs.SectorSize
	metaSize   = sectorSize
	// headerSize is the size of a segment's header. Frames start after it.
	headerSize = 4096
	// tailReserve is the space that ordinary frames leave free at the end of a segment. One sector
	// is for the seal. The rest is for open and close frames, which must fit even if no next
	// segment can be created.
	tailReserve = 4096
)

const (
	metaMagic = "GVLMETA\n"
	segMagic  = "GVLSEG\x01\x00"
)

// checksum is CRC-32C. It detects every burst error of up to 32 bits and, at the sizes used here,
// every error of up to three bits. CPUs compute it at about the speed of memory.
func checksum(p []byte) uint32 { return updateChecksum(0, p) }

// updateChecksum extends the checksum sum with p.
func updateChecksum(sum uint32, p []byte) uint32 {
	return crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), p)
}

var (
	errMagic    = errors.New("wrong magic")
	errChecksum = errors.New("wrong checksum")
	errSize     = errors.New("wrong size")
	errForeign  = errors.New("belongs to another log")
)

// meta is the file that makes a directory a log. It is written once.
//
//	0  8 magic "GVLMETA\n"     8  4 format version       12 4 flags (1: created from a snapshot)
//	16 8 log id               24 8 created, unix ns       32 8 inode of this file
//	40 8 its birth, s         48 4 its birth, ns          52 .. zero       508 4 crc32c of 0..507
type meta struct {
	id      txn.LogID
	created time.Time
	// inode and birth identify the meta file itself. In a copy of the directory they differ from
	// the values that the file system reports, which is how a copy is detected.
	inode uint64
	birth time.Time
	// fromSnapshot is set if the log was created from a snapshot. It must then always have one.
	fromSnapshot bool
}

const flagFromSnapshot = 1

func (m meta) encode() []byte {
	b := make([]byte, metaSize)
	copy(b, metaMagic)
	le := binary.LittleEndian
	le.PutUint32(b[8:], Version)
	if m.fromSnapshot {
		le.PutUint32(b[12:], flagFromSnapshot)
	}
	le.PutUint64(b[16:], uint64(m.id))
	le.PutUint64(b[24:], uint64(m.created.UnixNano()))
	le.PutUint64(b[32:], m.inode)
	if !m.birth.IsZero() {
		le.PutUint64(b[40:], uint64(m.birth.Unix()))
		le.PutUint32(b[48:], uint32(m.birth.Nanosecond()))
	}
	le.PutUint32(b[metaSize-4:], checksum(b[:metaSize-4]))
	return b
}

// decodeMeta verifies the checksum before the version, so a flipped bit is reported as corruption
// and not as a newer format.
func decodeMeta(b []byte) (meta, error) {
	le := binary.LittleEndian
	switch {
	case len(b) != metaSize:
		return meta{}, fmt.Errorf("%w: must be %d bytes (got %d)", errSize, metaSize, len(b))
	case string(b[:8]) != metaMagic:
		return meta{}, errMagic
	case le.Uint32(b[metaSize-4:]) != checksum(b[:metaSize-4]):
		return meta{}, errChecksum
	case le.Uint32(b[8:]) != Version:
		return meta{}, &VersionError{Found: le.Uint32(b[8:])}
	}
	m := meta{
		id:           txn.LogID(le.Uint64(b[16:])),
		created:      time.Unix(0, int64(le.Uint64(b[24:]))).UTC(),
		inode:        le.Uint64(b[32:]),
		fromSnapshot: le.Uint32(b[12:])&flagFromSnapshot != 0,
	}
	if s, ns := le.Uint64(b[40:]), le.Uint32(b[48:]); s != 0 || ns != 0 {
		m.birth = time.Unix(int64(s), int64(ns)).UTC()
	}
	return m, nil
}

// isCopy reports whether m was originally written to a file other than the one that info describes.
// Support for birth times depends on the kernel and the mount, so they are compared only if both
// are known.
func (m meta) isCopy(info vfs.Info) bool {
	known := !m.birth.IsZero() && !info.Birth.IsZero()
	return m.inode != info.Inode || known && !m.birth.Equal(info.Birth)
}

// segmentHeader is the first 4096 bytes of a segment, durable before the segment has its name.
//
//	0  8 magic "GVLSEG\x01\x00"   8  8 log id          16 8 segment number    24 8 base LSN
//	32 4 segment size             36 4 sector size     40 8 created, unix ns  48 .. zero
//	4092 4 crc32c of 0..4091
type segmentHeader struct {
	id      txn.LogID
	num     uint64
	base    uint64
	size    int64
	created time.Time
}

// endLSN returns the first LSN after the segment, which is the base of the next segment.
func (h segmentHeader) endLSN() uint64 { return h.base + uint64(h.size) }

func (h segmentHeader) encode() []byte {
	b := make([]byte, headerSize)
	copy(b, segMagic)
	le := binary.LittleEndian
	le.PutUint64(b[8:], uint64(h.id))
	le.PutUint64(b[16:], h.num)
	le.PutUint64(b[24:], h.base)
	le.PutUint32(b[32:], uint32(h.size))
	le.PutUint32(b[36:], sectorSize)
	le.PutUint64(b[40:], uint64(h.created.UnixNano()))
	le.PutUint32(b[headerSize-4:], checksum(b[:headerSize-4]))
	return b
}

// decodeSegmentHeader returns the header and its checksum, which starts the checksum chain of the
// segment's frames.
func decodeSegmentHeader(b []byte) (segmentHeader, uint32, error) {
	le := binary.LittleEndian
	sum := le.Uint32(b[headerSize-4:])
	switch {
	case string(b[:8]) != segMagic:
		return segmentHeader{}, 0, errMagic
	case sum != checksum(b[:headerSize-4]):
		return segmentHeader{}, 0, errChecksum
	case le.Uint32(b[36:]) != sectorSize:
		return segmentHeader{}, 0, fmt.Errorf("%w: sectors of %d", errSize, le.Uint32(b[36:]))
	}
	return segmentHeader{
		id:      txn.LogID(le.Uint64(b[8:])),
		num:     le.Uint64(b[16:]),
		base:    le.Uint64(b[24:]),
		size:    int64(le.Uint32(b[32:])),
		created: time.Unix(0, int64(le.Uint64(b[40:]))).UTC(),
	}, sum, nil
}

func checkSegmentSize(size int64) error {
	if size < MinSegmentSize || size > MaxSegmentSize || size%headerSize != 0 {
		return fmt.Errorf("txlog: segment size must be a multiple of %d from %d to %d bytes (got "+
			"%d)", headerSize, MinSegmentSize, MaxSegmentSize, size)
	}
	return nil
}

// maxFrame is the largest frame that segments of this size hold.
func maxFrame(segmentSize int64) int {
	return int(min(MaxFrame, segmentSize-headerSize-tailReserve))
}
