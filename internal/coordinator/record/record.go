// Package record encodes and decodes the records of the coordinator's log.
//
// A record is a type number and a body. Numbers are unsigned varints, strings are length-prefixed,
// and identities and positions have a fixed size. There is no padding, and no field may be omitted.
// A changed layout gets a new type number. A reader rejects a log with an unknown type, because
// skipping the record could turn a commit into a presumed abort.
//
//	 1 OPEN       epoch, host, pid, version, wall clock
//	 2 RANGE      low, high
//	 3 RESOURCE   rm, name, kind, identity, position
//	 4 INTENT     id, label, key, n × {branch, rm, evidence}
//	 5 COMMIT     id, plan, label, key, n × {branch, rm, evidence}
//	 6 ABORT      id
//	 7 END        n × id
//	 8 PART       reserved
//	 9 HEURISTIC  id, branch, rm, what, wrote, reason
//	10 LOCK       name, token, session, id?, ttl, label, principal
//	11 UNLOCK     name, token
//	12 TOKEN      last                        (snapshots)
//	13            reserved (settings)
//	14 ONE_PHASE  id, label, key, branch, rm, evidence
//	15 OUTCOMES   first, bits            (snapshots)
//	16 KEY        key hash, body hash, id  (snapshots)
//	17 ADOPTED    log, epoch, lsn             (snapshots)
//	18 HOLE       from, to
//	19 MARK       uptime, next
//	20 DELEGATE   id, label, key, n × {branch, rm, evidence}
//	21 TABLE      number, keys, last          (snapshots)
//	22 KEPT       id, n × {branch, rm, state, reason}
//	23 OPERATOR   id, action, principal, reason, wall clock, next, before, after
//	24 RESOLVE    id, order, n × {branch, rm, evidence, against}, principal, reason, wall clock,
//	              before
//	25 AUDIT      number, wall clock, action, principal, name, reason, id, resource, before, after
//	26 HISTORY    rm, timeline, n × position, n × {position, fork, unread, n × id},
//	              n × {id, position}
//	32–34         reserved (replication)
package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// The type numbers. They are part of the log's format.
const (
	TypeOpen      = 1
	TypeRange     = 2
	TypeResource  = 3
	TypeIntent    = 4
	TypeCommit    = 5
	TypeAbort     = 6
	TypeEnd       = 7
	TypeHeuristic = 9
	TypeLock      = 10
	TypeUnlock    = 11
	TypeToken     = 12
	TypeOnePhase  = 14
	TypeOutcomes  = 15
	TypeKey       = 16
	TypeAdopted   = 17
	TypeHole      = 18
	TypeMark      = 19
	TypeDelegate  = 20
	TypeTable     = 21
	TypeKept      = 22
	TypeOperator  = 23
	TypeResolve   = 24
	TypeAudit     = 25
	TypeHistory   = 26
)

// ErrMalformed is wrapped by the error of Decode if the body is not a valid encoding.
var ErrMalformed = errors.New("record: malformed")

// ErrUnknownType is wrapped by the error of Decode if this version does not know the type number.
var ErrUnknownType = errors.New("record: unknown type; a newer version wrote this log")

// recordTypes maps each type number to its name and an empty record.
var recordTypes = [...]struct {
	name   string
	record protocol.Record
}{
	TypeOpen:      {"OPEN", protocol.OpenRecord{}},
	TypeRange:     {"RANGE", protocol.RangeRecord{}},
	TypeResource:  {"RESOURCE", protocol.ResourceRecord{}},
	TypeIntent:    {"INTENT", protocol.IntentRecord{}},
	TypeCommit:    {"COMMIT", protocol.CommitRecord{}},
	TypeAbort:     {"ABORT", protocol.AbortRecord{}},
	TypeEnd:       {"END", protocol.EndRecord{}},
	TypeHeuristic: {"HEURISTIC", protocol.HeuristicRecord{}},
	TypeLock:      {"LOCK", protocol.LockRecord{}},
	TypeUnlock:    {"UNLOCK", protocol.UnlockRecord{}},
	TypeToken:     {"TOKEN", protocol.TokenRecord{}},
	TypeOnePhase:  {"ONE_PHASE", protocol.OnePhaseRecord{}},
	TypeOutcomes:  {"OUTCOMES", protocol.OutcomesRecord{}},
	TypeKey:       {"KEY", protocol.KeyRecord{}},
	TypeAdopted:   {"ADOPTED", protocol.AdoptedRecord{}},
	TypeHole:      {"HOLE", protocol.HoleRecord{}},
	TypeMark:      {"MARK", protocol.MarkRecord{}},
	TypeDelegate:  {"DELEGATE", protocol.DelegateRecord{}},
	TypeTable:     {"TABLE", protocol.TableRecord{}},
	TypeKept:      {"KEPT", protocol.KeptRecord{Branches: []protocol.KeptBranch{}}},
	TypeOperator:  {"OPERATOR", protocol.OperatorRecord{}},
	TypeResolve:   {"RESOLVE", protocol.ResolveRecord{}},
	TypeAudit:     {"AUDIT", protocol.AuditRecord{}},
	TypeHistory:   {"HISTORY", protocol.HistoryRecord{}},
}

// Name returns the name of a type number, such as COMMIT, or TYPE_n for an unknown number.
func Name(t uint8) string {
	if int(t) < len(recordTypes) && recordTypes[t].record != nil {
		return recordTypes[t].name
	}
	return fmt.Sprintf("TYPE_%d", t)
}

// Encode appends the body of r to buf. The Data of the result is the whole extended buffer.
func Encode(buf []byte, r protocol.Record) txlog.Record {
	c := codec{buf: buf}
	c.codeRecord(r)
	return txlog.Record{Type: c.recordType, Data: c.buf}
}

// Decode decodes a log record. It accepts only encodings that Encode can produce. It does not
// retain rec.Data, and allocates at most a small multiple of its length.
func Decode(rec txlog.Record) (protocol.Record, error) {
	if int(rec.Type) >= len(recordTypes) || recordTypes[rec.Type].record == nil {
		return nil, fmt.Errorf("%w: number %d", ErrUnknownType, rec.Type)
	}
	c := codec{buf: rec.Data, isDecoding: true}
	c.codeRecord(recordTypes[rec.Type].record)
	if c.isMalformed || len(c.buf) != 0 {
		return nil, fmt.Errorf("%w: %s of %d bytes", ErrMalformed, Name(rec.Type), len(rec.Data))
	}
	return c.record, nil
}

// codec encodes or decodes a record body, so each layout is written only once. Each code function
// takes a pointer to a field: it appends the field when encoding, and sets the field when decoding.
// Encoding does not modify the record, which other goroutines may be reading. After the first
// decoding error, isMalformed stays set and all later fields are zero.
type codec struct {
	buf                     []byte
	isDecoding, isMalformed bool
	// recordType is the type number of the record. record is the result of decoding.
	recordType uint8
	record     protocol.Record
}

// finishRecord stores the type number and the decoded record. Call it after the last field.
func finishRecord[R protocol.Record](c *codec, recordType uint8, r *R) {
	if c.recordType = recordType; c.isDecoding {
		c.record = *r
	}
}

// codeRecord codes any record, and handles transaction records itself. To decode, pass an empty r.
func (c *codec) codeRecord(r protocol.Record) {
	switch r := r.(type) {
	case protocol.CommitRecord:
		c.codeID(&r.ID)
		codeUint(c, &r.Plan, txn.PlanDelegate).codeLabel(&r.Label, &r.Principal)
		c.codeKey(&r.Key).codeBranches(&r.Branches)
		finishRecord(c, TypeCommit, &r)
	case protocol.OnePhaseRecord:
		c.codeID(&r.ID).codeLabel(&r.Label, &r.Principal).codeKey(&r.Key).codeBranch(&r.Branch)
		finishRecord(c, TypeOnePhase, &r)
	case protocol.IntentRecord:
		c.codeID(&r.ID).codeLabel(&r.Label, &r.Principal).codeKey(&r.Key).codeBranches(&r.Branches)
		finishRecord(c, TypeIntent, &r)
	case protocol.DelegateRecord:
		c.codeID(&r.ID).codeLabel(&r.Label, &r.Principal).codeKey(&r.Key).codeBranches(&r.Branches)
		finishRecord(c, TypeDelegate, &r)
	case protocol.AbortRecord:
		c.codeID(&r.ID)
		finishRecord(c, TypeAbort, &r)
	case protocol.EndRecord:
		codeList(c, &r.IDs, len(txn.ID{}), math.MaxInt, func(id *txn.ID) { c.codeID(id) })
		finishRecord(c, TypeEnd, &r)
	case protocol.HeuristicRecord:
		c.codeID(&r.ID).codeBranchRef(&r.Branch, &r.RM)
		codeUint(c, &r.What, txn.BranchHeuristicHazard)
		codeUint(c, &r.Wrote, math.MaxUint64).codeString(&r.Reason)
		finishRecord(c, TypeHeuristic, &r)
	case protocol.KeptRecord:
		c.codeID(&r.ID)
		codeList(c, &r.Branches, 4, math.MaxInt, func(b *protocol.KeptBranch) {
			c.codeBranchRef(&b.Branch, &b.RM)
			codeUint(c, &b.State, txn.BranchHeuristicHazard).codeString(&b.Reason)
		})
		finishRecord(c, TypeKept, &r)
	case protocol.OperatorRecord:
		c.codeID(&r.ID)
		codeUint(c, &r.Action, math.MaxUint8).codeString(&r.Principal).codeString(&r.Reason)
		codeUint(c, &r.Wall, math.MaxInt64).codeSeq(&r.Next)
		codeUint(c, &r.Before, txn.StateClosed)
		codeUint(c, &r.After, txn.StateClosed)
		finishRecord(c, TypeOperator, &r)
	case protocol.ResolveRecord:
		c.codeID(&r.ID)
		codeUint(c, &r.Order, protocol.OrderRollback)
		codeList(c, &r.Branches, 2, math.MaxInt, c.codeOrderedBranch)
		c.codeString(&r.Principal).codeString(&r.Reason)
		codeUint(c, &r.Wall, math.MaxInt64)
		codeUint(c, &r.Before, txn.StateClosed)
		finishRecord(c, TypeResolve, &r)
	default:
		c.codeLogRecord(r)
	}
}

// codeLogRecord codes the records about the log itself, and the summary records of snapshots.
func (c *codec) codeLogRecord(r protocol.Record) {
	switch r := r.(type) {
	case protocol.OpenRecord:
		codeUint(c, &r.Epoch, math.MaxUint32).codeString(&r.Host)
		codeUint(c, &r.PID, 1<<31).codeString(&r.Version)
		codeUint(c, &r.Wall, math.MaxInt64)
		finishRecord(c, TypeOpen, &r)
	case protocol.RangeRecord:
		c.codeSeq(&r.Low).codeSeq(&r.High)
		finishRecord(c, TypeRange, &r)
	case protocol.ResourceRecord:
		codeUint(c, &r.RM, math.MaxUint16).codeString(&r.Name).codeString(&r.Kind)
		c.codeIdentity(&r.Identity).codePosition(&r.Position)
		finishRecord(c, TypeResource, &r)
	case protocol.MarkRecord:
		codeUint(c, &r.Uptime, math.MaxInt64).codeSeq(&r.Next)
		finishRecord(c, TypeMark, &r)
	case protocol.OutcomesRecord:
		bits := string(r.Bits)
		c.codeSeq(&r.First).codeString(&bits)
		r.Bits = []byte(bits)
		finishRecord(c, TypeOutcomes, &r)
	case protocol.KeyRecord:
		c.codeBytes(r.Key.Hash[:]).codeBytes(r.Key.Body[:]).codeID(&r.ID)
		finishRecord(c, TypeKey, &r)
	case protocol.TableRecord:
		codeUint(c, &r.Number, math.MaxUint64)
		codeUint(c, &r.Keys, math.MaxInt64).codeSeq(&r.Last)
		finishRecord(c, TypeTable, &r)
	case protocol.HoleRecord:
		c.codeSeq(&r.From).codeSeq(&r.To)
		finishRecord(c, TypeHole, &r)
	case protocol.AuditRecord:
		codeUint(c, &r.Number, math.MaxUint64)
		codeUint(c, &r.Wall, math.MaxInt64)
		codeUint(c, &r.Action, math.MaxUint8)
		c.codeString(&r.By.Principal).codeString(&r.By.Name).codeString(&r.By.Reason).codeOptionalID(&r.ID).codeString(&r.Resource)
		c.codeString(&r.Before).codeString(&r.After)
		finishRecord(c, TypeAudit, &r)
	case protocol.AdoptedRecord:
		codeUint(c, &r.Log, txn.MaxLogID)
		codeUint(c, &r.Epoch, math.MaxUint32)
		codeUint(c, &r.LSN, math.MaxUint64)
		finishRecord(c, TypeAdopted, &r)
	case protocol.HistoryRecord:
		codeUint(c, &r.RM, math.MaxUint16)
		codeUint(c, &r.Timeline, math.MaxUint32)
		codeList(c, &r.Committed, 12, protocol.MaxTimelines,
			func(p *txn.Position) { c.codePosition(p) })
		codeList(c, &r.Losses, 12, protocol.MaxTimelines, func(l *protocol.Loss) {
			codeUint(c.codePosition(&l.Committed), &l.Fork, math.MaxUint64).codeString(&l.Unread)
			codeList(c, &l.IDs, len(txn.ID{}), protocol.MaxLostIDs,
				func(id *txn.ID) { c.codeID(id) })
		})
		codeList(c, &r.Last, len(txn.ID{})+12, protocol.MaxLast, func(last *protocol.CommitAt) {
			c.codeID(&last.ID).codePosition(&last.At)
		})
		finishRecord(c, TypeHistory, &r)
	default:
		c.codeLockRecord(r)
	}
}

func (c *codec) codeLockRecord(r protocol.Record) {
	switch r := r.(type) {
	case protocol.LockRecord:
		codeUint(c.codeString(&r.Name), &r.Token, math.MaxInt64).codeString(&r.Session).
			codeOptionalID(&r.ID)
		codeUint(c, &r.TTL, math.MaxInt64).codeString(&r.Label).codeString(&r.Principal)
		finishRecord(c, TypeLock, &r)
	case protocol.UnlockRecord:
		codeUint(c.codeString(&r.Name), &r.Token, math.MaxInt64)
		finishRecord(c, TypeUnlock, &r)
	case protocol.TokenRecord:
		codeUint(c, &r.Last, math.MaxInt64)
		finishRecord(c, TypeToken, &r)
	default:
		panic(fmt.Sprintf("record: no encoding for %T", r))
	}
}

type integer interface {
	~int | ~int64 | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// codeUint codes a varint. Decoding rejects a non-minimal encoding and a value above limit.
func codeUint[T integer](c *codec, v *T, limit T) *codec {
	if !c.isDecoding {
		c.buf = binary.AppendUvarint(c.buf, uint64(*v))
		return c
	}
	n, size := binary.Uvarint(c.buf)
	if size <= 0 || n > uint64(limit) || size > 1 && c.buf[size-1] == 0 {
		return c.fail()
	}
	c.buf, *v = c.buf[size:], T(n)
	return c
}

// codeLabel codes the label and the principal as one string. A non-empty principal follows a zero
// byte, which neither text may contain.
func (c *codec) codeLabel(label, principal *string) *codec {
	text := *label
	if *principal != "" {
		text += "\x00" + *principal
	}
	c.codeString(&text)
	labelPart, principalPart, hasPrincipal := strings.Cut(text, "\x00")
	if hasPrincipal && (principalPart == "" || strings.Contains(principalPart, "\x00")) {
		return c.fail()
	}
	*label, *principal = labelPart, principalPart
	return c
}

func (c *codec) codeSeq(s *txn.Seq) *codec { return codeUint(c, s, txn.MaxSeq) }

func (c *codec) codeBranchRef(no *txn.BranchNo, rm *protocol.RM) *codec {
	return codeUint(codeUint(c, no, txn.MaxBranches), rm, math.MaxUint16)
}

// codeList codes a count and then each entry. Decoding limits the count to maxCount, and to the
// entries of minSize bytes that fit the input, so a corrupt count cannot cause a large allocation.
func codeList[T any](c *codec, entries *[]T, minSize, maxCount int, codeEntry func(*T)) {
	n := len(*entries)
	codeUint(c, &n, min(maxCount, len(c.buf)/minSize))
	if c.isDecoding && n > 0 {
		*entries = make([]T, n)
	}
	for i := range *entries {
		codeEntry(&(*entries)[i])
	}
}

func (c *codec) codeBranches(all *[]protocol.CommitBranch) {
	codeList(c, all, 2, txn.MaxBranches, c.codeBranch)
}

func (c *codec) codeBranch(b *protocol.CommitBranch) {
	c.codeBranchRef(&b.Branch, &b.RM).codeEvidence(&b.Evidence)
}

func (c *codec) codeOrderedBranch(b *protocol.OrderedBranch) {
	c.codeBranchRef(&b.Branch, &b.RM).codeEvidence(&b.Evidence).codeBool(&b.Against)
}

func (c *codec) codeEvidence(e *txn.Evidence) *codec {
	return codeUint(c.codeIdentity(&e.Identity).codePosition(&e.Position), &e.XID, math.MaxUint64)
}

// codeBytes codes len(b) bytes without a length prefix.
func (c *codec) codeBytes(b []byte) *codec {
	switch {
	case !c.isDecoding:
		c.buf = append(c.buf, b...)
	case len(b) > len(c.buf):
		return c.fail()
	default:
		c.buf = c.buf[copy(b, c.buf):]
	}
	return c
}

func (c *codec) codeString(s *string) *codec {
	n := len(*s)
	codeUint(c, &n, len(c.buf))
	switch {
	case !c.isDecoding:
		c.buf = append(c.buf, *s...)
	case n > len(c.buf):
		return c.fail()
	default:
		*s, c.buf = string(c.buf[:n]), c.buf[n:]
	}
	return c
}

// codeID codes a transaction id. Decoding rejects an invalid id.
func (c *codec) codeID(id *txn.ID) *codec {
	if c.codeBytes(id[:]); c.isDecoding && !id.Valid() {
		return c.fail()
	}
	return c
}

// codeOptionalID codes a presence flag, followed by the id unless the id is zero.
func (c *codec) codeOptionalID(id *txn.ID) *codec {
	isPresent := !id.IsZero()
	if c.codeBool(&isPresent); isPresent {
		c.codeID(id)
	}
	return c
}

// codeKey codes a presence flag and the key. A key that is present but zero is malformed.
func (c *codec) codeKey(k *protocol.Key) *codec {
	isPresent := !k.IsZero()
	if c.codeBool(&isPresent); isPresent {
		c.codeBytes(k.Hash[:]).codeBytes(k.Body[:])
		c.isMalformed = c.isMalformed || k.IsZero()
	}
	return c
}

func (c *codec) codeBool(value *bool) *codec {
	n := 0
	if *value {
		n = 1
	}
	if codeUint(c, &n, 1); c.isDecoding {
		*value = n == 1
	}
	return c
}

func (c *codec) codeIdentity(i *txn.Identity) *codec {
	var b [12]byte
	binary.LittleEndian.PutUint64(b[:], i.System)
	binary.LittleEndian.PutUint32(b[8:], i.Database)
	if c.codeBytes(b[:]); c.isDecoding {
		i.System, i.Database = binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint32(b[8:])
	}
	return c
}

func (c *codec) codePosition(p *txn.Position) *codec {
	var b [12]byte
	binary.LittleEndian.PutUint32(b[:], p.Timeline)
	binary.LittleEndian.PutUint64(b[4:], p.LSN)
	if c.codeBytes(b[:]); c.isDecoding {
		p.Timeline, p.LSN = binary.LittleEndian.Uint32(b[:]), binary.LittleEndian.Uint64(b[4:])
	}
	return c
}

func (c *codec) fail() *codec {
	c.isMalformed, c.buf = true, nil
	return c
}
