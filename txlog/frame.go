package txlog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// Record is one entry of the log. The log does not interpret its type, flags or data.
type Record struct {
	Type  uint8
	Flags uint8
	// Data is at most MaxRecord bytes.
	Data []byte
}

// Kind is the purpose of a frame.
type Kind uint8

const (
	// KindData holds records.
	KindData Kind = iota
	// KindEmpty confirms that all earlier frames are durable. It is written when the log is idle.
	KindEmpty
	// KindSeal ends a segment; the log continues in the next one.
	KindSeal
	// KindOpen is the first frame of an epoch.
	KindOpen
	// KindClose is the last frame of an epoch that was closed cleanly.
	KindClose
	kindEnd
)

// String returns the name of the kind.
func (k Kind) String() string {
	names := [...]string{"data", "empty", "seal", "open", "close"}
	if int(k) >= len(names) {
		return fmt.Sprintf("kind(%d)", uint8(k))
	}
	return names[k]
}

const (
	frameMagic      = "GVF1"
	frameHeaderSize = 64
	// firstSectorPayload and sectorPayload are the payload capacities of a frame's first sector and
	// of each later sector, in bytes.
	firstSectorPayload = sectorSize - frameHeaderSize
	sectorPayload      = sectorSize - 1
	// sectorStamp is the first byte of each sector of a frame, except the first sector, which
	// starts with the magic. The stamp has four bits set, so no written sector is all zero, even
	// after a bit flip. It also prevents payload from being mistaken for a frame header.
	sectorStamp = 0xA5
	// maxCount bounds the records of a frame; the field has 24 bits.
	maxCount = 1<<24 - 1
	// recordOverhead is the maximum size of a record's type, flags and length.
	recordOverhead = 2 + 3
)

// frameHeader starts a frame, the unit that is written, made durable and replayed as a whole.
//
//	0  4 magic "GVF1"       4  4 crc32c of 8..63       8  8 log id        16 8 LSN of this frame
//	24 4 payload length    28 4 crc32c of all after the header, stamps and padding included
//	32 4 header crc32c of the frame before, or of the segment's header    36 4 its length
//	40 8 synced LSN: everything below was durable when this frame was written
//	48 3 record count      51 1 kind     52 4 epoch      56 8 wall clock, unix ns, monotonic
type frameHeader struct {
	sum        uint32
	id         txn.LogID
	lsn        uint64
	payload    int
	payloadSum uint32
	prevSum    uint32
	prevLen    uint32
	synced     uint64
	count      int
	kind       Kind
	epoch      txn.Epoch
	clock      int64
}

var (
	errFrameHead = errors.New("no frame header here")
	errFrameBody = errors.New("complete frame with a wrong checksum")
	errRecords   = errors.New("records end before their frame does")
)

// frameLen returns the size of a frame with this payload, including header, stamps and padding.
func frameLen(payload int) int {
	if payload <= firstSectorPayload {
		return sectorSize
	}
	return sectorSize + (payload-firstSectorPayload+sectorPayload-1)/sectorPayload*sectorSize
}

// maxPayload is the largest payload of a frame of n bytes.
func maxPayload(n int) int { return firstSectorPayload + (n/sectorSize-1)*sectorPayload }

// frameSize returns the size of the frame on disk. The size is derived and not stored, so it cannot
// contradict the payload length.
func (h frameHeader) frameSize() int { return frameLen(h.payload) }

// encodeTo writes the header to b and returns its checksum.
func (h frameHeader) encodeTo(b []byte) uint32 {
	le := binary.LittleEndian
	copy(b, frameMagic)
	le.PutUint64(b[8:], uint64(h.id))
	le.PutUint64(b[16:], h.lsn)
	le.PutUint32(b[24:], uint32(h.payload))
	le.PutUint32(b[28:], h.payloadSum)
	le.PutUint32(b[32:], h.prevSum)
	le.PutUint32(b[36:], h.prevLen)
	le.PutUint64(b[40:], h.synced)
	le.PutUint32(b[48:], uint32(h.count)|uint32(h.kind)<<24)
	le.PutUint32(b[52:], uint32(h.epoch))
	le.PutUint64(b[56:], uint64(h.clock))
	sum := checksum(b[8:frameHeaderSize])
	le.PutUint32(b[4:], sum)
	return sum
}

// parseFrameHeader decodes a header. It verifies only the magic and the checksum.
func parseFrameHeader(b []byte) (frameHeader, error) {
	le := binary.LittleEndian
	sum := le.Uint32(b[4:])
	if string(b[:4]) != frameMagic || sum != checksum(b[8:frameHeaderSize]) {
		return frameHeader{}, errFrameHead
	}
	word := le.Uint32(b[48:])
	return frameHeader{
		sum:        sum,
		id:         txn.LogID(le.Uint64(b[8:])),
		lsn:        le.Uint64(b[16:]),
		payload:    int(le.Uint32(b[24:])),
		payloadSum: le.Uint32(b[28:]),
		prevSum:    le.Uint32(b[32:]),
		prevLen:    le.Uint32(b[36:]),
		synced:     le.Uint64(b[40:]),
		count:      int(word & maxCount),
		kind:       Kind(word >> 24),
		epoch:      txn.Epoch(le.Uint32(b[52:])),
		clock:      int64(le.Uint64(b[56:])),
	}, nil
}

// batch is a frame that is being filled. Its buffer is reused, and already has the on-disk layout,
// so finishFrame copies nothing.
type batch struct {
	buf     []byte
	n       int
	payload int
	count   int
	// index is the index of the last Append in the batch. forced is set if any Append was forced.
	// appends counts the calls.
	index   uint64
	forced  bool
	appends int
}

// newBatch allocates a buffer for frames of up to size bytes.
func newBatch(size int) *batch {
	b := &batch{buf: make([]byte, size)}
	b.reset()
	return b
}

// reset empties the batch. Old bytes stay in the buffer; finishFrame zeroes the padding.
func (b *batch) reset() {
	*b = batch{buf: b.buf, n: frameHeaderSize}
}

// hasRoom reports whether the batch has room for the given number of payload bytes.
func (b *batch) hasRoom(payload int) bool { return frameLen(b.payload+payload) <= len(b.buf) }

// addRecord encodes the type, flags, length and data of r. The caller must check hasRoom first.
func (b *batch) addRecord(r Record) {
	var head [recordOverhead]byte
	head[0], head[1] = r.Type, r.Flags
	n := 2 + binary.PutUvarint(head[2:], uint64(len(r.Data)))
	b.writePayload(head[:n])
	b.writePayload(r.Data)
	b.count++
}

// writePayload appends p and inserts a stamp at the start of each sector.
func (b *batch) writePayload(p []byte) {
	b.payload += len(p)
	for len(p) > 0 {
		if b.n%sectorSize == 0 {
			b.buf[b.n] = sectorStamp
			b.n++
		}
		end := (b.n/sectorSize + 1) * sectorSize
		k := copy(b.buf[b.n:end], p)
		b.n += k
		p = p[k:]
	}
}

// finishFrame adds the header, padding and checksums. It returns the frame, which is valid until
// reset, and the header's checksum.
func (b *batch) finishFrame(h frameHeader) ([]byte, uint32) {
	h.payload, h.count = b.payload, b.count
	frame := b.buf[:frameLen(b.payload)]
	clear(frame[b.n:])
	h.payloadSum = checksum(frame[frameHeaderSize:])
	sum := h.encodeTo(frame)
	assertStamped(frame)
	return frame, sum
}

// assertStamped checks that no sector of the frame is all zero. Recovery relies on this invariant
// to distinguish a torn frame from a corrupt frame.
func assertStamped(frame []byte) {
	if string(frame[:4]) != frameMagic {
		panic("txlog: frame has no magic number")
	}
	for off := sectorSize; off < len(frame); off += sectorSize {
		if frame[off] != sectorStamp {
			panic(fmt.Sprintf("txlog: sector %d of a frame has no stamp", off/sectorSize))
		}
	}
}

// extractPayload appends the payload of a complete frame to dst, without the stamps.
func extractPayload(dst, frame []byte, payload int) []byte {
	dst = append(dst, frame[frameHeaderSize:min(sectorSize, frameHeaderSize+payload)]...)
	left := payload - firstSectorPayload
	for off := sectorSize; left > 0; off += sectorSize {
		dst = append(dst, frame[off+1:off+1+min(sectorPayload, left)]...)
		left -= sectorPayload
	}
	return dst
}

// recordSize returns the encoded size of r.
func recordSize(r Record) int {
	n, l := 3, len(r.Data)
	for ; l >= 0x80; l >>= 7 {
		n++
	}
	return n + len(r.Data)
}

// nextRecord decodes the first record of p and returns the remaining bytes.
func nextRecord(p []byte) (Record, []byte, error) {
	if len(p) < 3 {
		return Record{}, nil, errRecords
	}
	size, n := binary.Uvarint(p[2:])
	if n <= 0 || size > MaxRecord || uint64(len(p)-2-n) < size {
		return Record{}, nil, errRecords
	}
	end := 2 + n + int(size)
	return Record{Type: p[0], Flags: p[1], Data: p[2+n : end : end]}, p[end:], nil
}

// checkRecords verifies that payload holds exactly count records. It runs before the first record
// is delivered, so a frame is never partly replayed.
func checkRecords(payload []byte, count int) error {
	var err error
	for range count {
		if _, payload, err = nextRecord(payload); err != nil {
			return err
		}
	}
	if len(payload) != 0 {
		return errRecords
	}
	return nil
}
