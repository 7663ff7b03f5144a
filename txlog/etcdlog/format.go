package etcdlog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Version is the format version of the keys and values.
const Version = 1

// identity is the value of the id key.
type identity struct {
	Format  uint32    `json:"format"`
	Log     txn.LogID `json:"log"`
	Created time.Time `json:"created"`
	// First is the LSN of the first frame.
	First uint64 `json:"first"`
	// Cluster is the id of the etcd cluster that the log was created in. A restore changes the id.
	Cluster uint64 `json:"cluster"`
}

// owner is the value of the owner key.
type owner struct {
	Epoch   txn.Epoch `json:"epoch"`
	Nonce   string    `json:"nonce"`
	Address string    `json:"address,omitempty"`
	Kind    string    `json:"kind,omitempty"`
	// Making is the id of the log that is being moved here. New is set instead while a new log is
	// being built, because that log has no id until it is complete.
	Making txn.LogID `json:"making,omitzero"`
	New    bool      `json:"new,omitzero"`
}

// snapshotRef is the value of the snap key.
type snapshotRef struct {
	LSN    uint64    `json:"lsn"`
	Name   string    `json:"name"`
	Chunks int       `json:"chunks"`
	Epoch  txn.Epoch `json:"epoch"`
}

// encodeJSON encodes one of the values above, deterministically.
func encodeJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("etcdlog: " + err.Error())
	}
	return b
}

// frame is one group commit, or one chunk of a snapshot.
//
//	0 4 magic "GVE1"    4 4 crc32c of the rest     8 8 log id     16 8 LSN
//	24 4 epoch         28 4 record count              32 4 chunk     36   records
//
// A record is its type, its flags, the length of its data as an uvarint, and the data.
type frame struct {
	log     txn.LogID
	lsn     uint64
	epoch   txn.Epoch
	count   int
	chunk   int
	records []byte
}

const (
	frameMagic      = "GVE1"
	frameHeaderSize = 36
	// maxValue is the maximum size of a frame. By default etcd rejects requests above 1.5 MiB.
	maxValue = 1 << 20
	// maxPayload is the maximum total size of a frame's records.
	maxPayload = maxValue - frameHeaderSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (f frame) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, frameHeaderSize, frameHeaderSize+len(f.records))
	copy(b, frameMagic)
	le.PutUint64(b[8:], uint64(f.log))
	le.PutUint64(b[16:], f.lsn)
	le.PutUint32(b[24:], uint32(f.epoch))
	le.PutUint32(b[28:], uint32(f.count))
	le.PutUint32(b[32:], uint32(f.chunk))
	b = append(b, f.records...)
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

var (
	errFrame   = errors.New("not a whole frame")
	errRecords = errors.New("the records do not fill their frame")
)

func decodeFrame(b []byte) (frame, error) {
	le := binary.LittleEndian
	if len(b) < frameHeaderSize || string(b[:4]) != frameMagic ||
		le.Uint32(b[4:]) != crc32.Checksum(b[8:], castagnoli) {
		return frame{}, errFrame
	}
	f := frame{
		log: txn.LogID(le.Uint64(b[8:])), lsn: le.Uint64(b[16:]),
		epoch: txn.Epoch(le.Uint32(b[24:])), count: int(le.Uint32(b[28:])),
		chunk: int(le.Uint32(b[32:])), records: b[frameHeaderSize:],
	}
	// Validate all records before the first is delivered, so a frame is never partly replayed.
	return f, f.forEachRecord(func(txlog.Record) error { return nil })
}

// recordSize returns an upper bound for the encoded size of r.
func recordSize(r txlog.Record) int { return 2 + 3 + len(r.Data) }

func appendRecord(b []byte, r txlog.Record) []byte {
	b = append(b, r.Type, r.Flags)
	b = binary.AppendUvarint(b, uint64(len(r.Data)))
	return append(b, r.Data...)
}

func (f frame) forEachRecord(fn func(txlog.Record) error) error {
	b := f.records
	for range f.count {
		if len(b) < 3 {
			return errRecords
		}
		size, n := binary.Uvarint(b[2:])
		if n <= 0 || size > txlog.MaxRecord || uint64(len(b)-2-n) < size {
			return errRecords
		}
		end := 2 + n + int(size)
		if err := fn(txlog.Record{Type: b[0], Flags: b[1], Data: b[2+n : end : end]}); err != nil {
			return err
		}
		b = b[end:]
	}
	if len(b) != 0 {
		return errRecords
	}
	return nil
}

// keyspace is the prefix of a log. Its methods build the log's keys.
type keyspace string

func (k keyspace) idKey() string    { return string(k) + "/id" }
func (k keyspace) ownerKey() string { return string(k) + "/owner" }
func (k keyspace) snapKey() string  { return string(k) + "/snap" }
func (k keyspace) aliveKey() string { return string(k) + "/alive" }
func (k keyspace) voidKey() string  { return string(k) + "/void" }
func (k keyspace) asideKey() string { return string(k) + "/aside" }
func (k keyspace) probeKey() string { return string(k) + "/probe" }

func (k keyspace) frameKey(lsn uint64) string { return fmt.Sprintf("%s/f/%016x", string(k), lsn) }

// framesEnd sorts after all frame keys, and chunksStart before all chunk keys.
func (k keyspace) framesEnd() string   { return string(k) + "/f0" }
func (k keyspace) chunksStart() string { return string(k) + "/s/" }
func (k keyspace) chunksEnd() string   { return string(k) + "/s0" }

// parseLSN extracts the LSN from a frame key.
func (k keyspace) parseLSN(key string) (uint64, error) {
	return strconv.ParseUint(key[len(k)+len("/f/"):], 16, 64)
}

func (k keyspace) chunkPrefix(m snapshotRef) string {
	return fmt.Sprintf("%s%016x/%s/", k.chunksStart(), m.LSN, m.Name)
}

func (k keyspace) chunkKey(m snapshotRef, n int) string {
	return fmt.Sprintf("%s%08x", k.chunkPrefix(m), n)
}
