// Package record is the one place that knows both a protocol record and its bytes.
//
// A record is a type number and a body. Inside a body, numbers are unsigned varints, strings are a
// length and bytes, and the words of evidence have a fixed size; there is no padding and no
// optional field. What changes gets a new type number: a reader that meets a number it does not
// know refuses the log rather than presume an abort over what it cannot read.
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

// ErrMalformed is wrapped by Decode's errors about a body that Encode never wrote.
var ErrMalformed = errors.New("record: malformed")

// ErrUnknownType is wrapped by Decode's error about a type number that this version does not know.
var ErrUnknownType = errors.New("record: unknown type; a newer version wrote this log")

// kinds are the types by their numbers: the word for each, and the record that it stands for.
var kinds = [...]struct {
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

// Name is the word for a type number, for tools.
func Name(t uint8) string {
	if int(t) < len(kinds) && kinds[t].record != nil {
		return kinds[t].name
	}
	return fmt.Sprintf("TYPE_%d", t)
}

// Encode appends the body of r to buf and returns the record of the log over it.
func Encode(buf []byte, r protocol.Record) txlog.Record {
	c := coder{b: buf}
	c.transaction(r)
	return txlog.Record{Type: c.kind, Data: c.b}
}

// Decode reads a record of the log. It accepts exactly what Encode writes, keeps nothing of
// rec.Data, and allocates no more than a small multiple of its length.
func Decode(rec txlog.Record) (protocol.Record, error) {
	if int(rec.Type) >= len(kinds) || kinds[rec.Type].record == nil {
		return nil, fmt.Errorf("%w: number %d", ErrUnknownType, rec.Type)
	}
	c := coder{b: rec.Data, reads: true}
	c.transaction(kinds[rec.Type].record)
	if c.bad || len(c.b) != 0 {
		return nil, fmt.Errorf("%w: %s of %d bytes", ErrMalformed, Name(rec.Type), len(rec.Data))
	}
	return c.record, nil
}

// coder writes the body of a record or, if it reads, takes one apart: whatever a method is given is
// written, or replaced by what was. So each field stands here once, in the order of the bytes. What
// is written is not changed: others may read it at the same time.
// After the first fault all that is read is zero, and bad stays set.
type coder struct {
	b          []byte
	reads, bad bool
	// kind is the type of the record that was coded, and record is one that was read.
	kind   uint8
	record protocol.Record
}

// end comes after the last field.
func end[R protocol.Record](c *coder, kind uint8, r *R) {
	if c.kind = kind; c.reads {
		c.record = *r
	}
}

// transaction codes a record about transactions. To be read, it comes empty.
func (c *coder) transaction(r protocol.Record) {
	switch r := r.(type) {
	case protocol.CommitRecord:
		c.id(&r.ID)
		num(c, &r.Plan, txn.PlanDelegate).label(&r.Label, &r.Principal)
		c.key(&r.Key).branches(&r.Branches)
		end(c, TypeCommit, &r)
	case protocol.OnePhaseRecord:
		c.id(&r.ID).label(&r.Label, &r.Principal).key(&r.Key).branch(&r.Branch)
		end(c, TypeOnePhase, &r)
	case protocol.IntentRecord:
		c.id(&r.ID).label(&r.Label, &r.Principal).key(&r.Key).branches(&r.Branches)
		end(c, TypeIntent, &r)
	case protocol.DelegateRecord:
		c.id(&r.ID).label(&r.Label, &r.Principal).key(&r.Key).branches(&r.Branches)
		end(c, TypeDelegate, &r)
	case protocol.AbortRecord:
		c.id(&r.ID)
		end(c, TypeAbort, &r)
	case protocol.EndRecord:
		list(c, &r.IDs, len(txn.ID{}), math.MaxInt, func(id *txn.ID) { c.id(id) })
		end(c, TypeEnd, &r)
	case protocol.HeuristicRecord:
		c.id(&r.ID).place(&r.Branch, &r.RM)
		num(c, &r.What, txn.BranchHeuristicHazard)
		num(c, &r.Wrote, math.MaxUint64).str(&r.Reason)
		end(c, TypeHeuristic, &r)
	case protocol.KeptRecord:
		c.id(&r.ID)
		list(c, &r.Branches, 4, math.MaxInt, func(b *protocol.KeptBranch) {
			c.place(&b.Branch, &b.RM)
			num(c, &b.State, txn.BranchHeuristicHazard).str(&b.Reason)
		})
		end(c, TypeKept, &r)
	case protocol.OperatorRecord:
		c.id(&r.ID)
		num(c, &r.Action, math.MaxUint8).str(&r.Principal).str(&r.Reason)
		num(c, &r.Wall, math.MaxInt64).seq(&r.Next)
		num(c, &r.Before, txn.StateClosed)
		num(c, &r.After, txn.StateClosed)
		end(c, TypeOperator, &r)
	case protocol.ResolveRecord:
		c.id(&r.ID)
		num(c, &r.Order, protocol.OrderRollback)
		list(c, &r.Branches, 2, math.MaxInt, c.ordered)
		c.str(&r.Principal).str(&r.Reason)
		num(c, &r.Wall, math.MaxInt64)
		num(c, &r.Before, txn.StateClosed)
		end(c, TypeResolve, &r)
	default:
		c.other(r)
	}
}

// other codes a record about the log itself, or what a snapshot has of many transactions.
func (c *coder) other(r protocol.Record) {
	switch r := r.(type) {
	case protocol.OpenRecord:
		num(c, &r.Epoch, math.MaxUint32).str(&r.Host)
		num(c, &r.PID, 1<<31).str(&r.Version)
		num(c, &r.Wall, math.MaxInt64)
		end(c, TypeOpen, &r)
	case protocol.RangeRecord:
		c.seq(&r.Low).seq(&r.High)
		end(c, TypeRange, &r)
	case protocol.ResourceRecord:
		num(c, &r.RM, math.MaxUint16).str(&r.Name).str(&r.Kind)
		c.identity(&r.Identity).position(&r.Position)
		end(c, TypeResource, &r)
	case protocol.MarkRecord:
		num(c, &r.Uptime, math.MaxInt64).seq(&r.Next)
		end(c, TypeMark, &r)
	case protocol.OutcomesRecord:
		bits := string(r.Bits)
		c.seq(&r.First).str(&bits)
		r.Bits = []byte(bits)
		end(c, TypeOutcomes, &r)
	case protocol.KeyRecord:
		c.fixed(r.Key.Hash[:]).fixed(r.Key.Body[:]).id(&r.ID)
		end(c, TypeKey, &r)
	case protocol.TableRecord:
		num(c, &r.Number, math.MaxUint64)
		num(c, &r.Keys, math.MaxInt64).seq(&r.Last)
		end(c, TypeTable, &r)
	case protocol.HoleRecord:
		c.seq(&r.From).seq(&r.To)
		end(c, TypeHole, &r)
	case protocol.AuditRecord:
		num(c, &r.Number, math.MaxUint64)
		num(c, &r.Wall, math.MaxInt64)
		num(c, &r.Action, math.MaxUint8)
		c.str(&r.By.Principal).str(&r.By.Name).str(&r.By.Reason).subject(&r.ID).str(&r.Resource)
		c.str(&r.Before).str(&r.After)
		end(c, TypeAudit, &r)
	case protocol.AdoptedRecord:
		num(c, &r.Log, txn.MaxLogID)
		num(c, &r.Epoch, math.MaxUint32)
		num(c, &r.LSN, math.MaxUint64)
		end(c, TypeAdopted, &r)
	case protocol.HistoryRecord:
		num(c, &r.RM, math.MaxUint16)
		num(c, &r.Timeline, math.MaxUint32)
		list(c, &r.Committed, 12, protocol.MaxTimelines, func(p *txn.Position) { c.position(p) })
		list(c, &r.Losses, 12, protocol.MaxTimelines, func(l *protocol.Loss) {
			num(c.position(&l.Committed), &l.Fork, math.MaxUint64).str(&l.Unread)
			list(c, &l.IDs, len(txn.ID{}), protocol.MaxLostIDs, func(id *txn.ID) { c.id(id) })
		})
		list(c, &r.Last, len(txn.ID{})+12, protocol.MaxLast, func(last *protocol.CommitAt) {
			c.id(&last.ID).position(&last.At)
		})
		end(c, TypeHistory, &r)
	default:
		c.lock(r)
	}
}

// lock codes a record about named locks.
func (c *coder) lock(r protocol.Record) {
	switch r := r.(type) {
	case protocol.LockRecord:
		num(c.str(&r.Name), &r.Token, math.MaxInt64).str(&r.Session).subject(&r.ID)
		num(c, &r.TTL, math.MaxInt64).str(&r.Label).str(&r.Principal)
		end(c, TypeLock, &r)
	case protocol.UnlockRecord:
		num(c.str(&r.Name), &r.Token, math.MaxInt64)
		end(c, TypeUnlock, &r)
	case protocol.TokenRecord:
		num(c, &r.Last, math.MaxInt64)
		end(c, TypeToken, &r)
	default:
		panic(fmt.Sprintf("record: no encoding for %T", r))
	}
}

type integer interface {
	~int | ~int64 | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// num codes a number in its shortest form. One that is read is at most limit.
func num[T integer](c *coder, v *T, limit T) *coder {
	if !c.reads {
		c.b = binary.AppendUvarint(c.b, uint64(*v))
		return c
	}
	n, size := binary.Uvarint(c.b)
	if size <= 0 || n > uint64(limit) || size > 1 && c.b[size-1] == 0 {
		return c.fail()
	}
	c.b, *v = c.b[size:], T(n)
	return c
}

// label codes the text of a transaction. If its client is known, a zero byte and the client's name
// follow: neither text has one.
func (c *coder) label(label, principal *string) *coder {
	text := *label
	if *principal != "" {
		text += "\x00" + *principal
	}
	c.str(&text)
	of, by, told := strings.Cut(text, "\x00")
	if told && (by == "" || strings.Contains(by, "\x00")) {
		return c.fail()
	}
	*label, *principal = of, by
	return c
}

func (c *coder) seq(s *txn.Seq) *coder { return num(c, s, txn.MaxSeq) }

// place codes which branch it is, and at which resource.
func (c *coder) place(no *txn.BranchNo, rm *protocol.RM) *coder {
	return num(num(c, no, txn.MaxBranches), rm, math.MaxUint16)
}

// list codes how many entries there are, at most so many and each at least size bytes long, so that
// a lie cannot make us allocate; and each with one.
func list[T any](c *coder, all *[]T, size, most int, one func(*T)) {
	n := len(*all)
	num(c, &n, min(most, len(c.b)/size))
	if c.reads && n > 0 {
		*all = make([]T, n)
	}
	for i := range *all {
		one(&(*all)[i])
	}
}

func (c *coder) branches(all *[]protocol.CommitBranch) {
	list(c, all, 2, txn.MaxBranches, c.branch)
}

func (c *coder) branch(b *protocol.CommitBranch) {
	c.place(&b.Branch, &b.RM).evidence(&b.Evidence)
}

func (c *coder) ordered(b *protocol.OrderedBranch) {
	c.place(&b.Branch, &b.RM).evidence(&b.Evidence).flag(&b.Against)
}

func (c *coder) evidence(e *txn.Evidence) *coder {
	return num(c.identity(&e.Identity).position(&e.Position), &e.XID, math.MaxUint64)
}

// fixed codes bytes whose number is known.
func (c *coder) fixed(b []byte) *coder {
	switch {
	case !c.reads:
		c.b = append(c.b, b...)
	case len(b) > len(c.b):
		return c.fail()
	default:
		c.b = c.b[copy(b, c.b):]
	}
	return c
}

func (c *coder) str(s *string) *coder {
	n := len(*s)
	num(c, &n, len(c.b))
	switch {
	case !c.reads:
		c.b = append(c.b, *s...)
	case n > len(c.b):
		return c.fail()
	default:
		*s, c.b = string(c.b[:n]), c.b[n:]
	}
	return c
}

// id codes a transaction id. One that no coordinator can have made is a fault.
func (c *coder) id(id *txn.ID) *coder {
	if c.fixed(id[:]); c.reads && !id.Valid() {
		return c.fail()
	}
	return c
}

// subject codes whether there is a transaction, and its id.
func (c *coder) subject(id *txn.ID) *coder {
	there := !id.IsZero()
	if c.flag(&there); there {
		c.id(id)
	}
	return c
}

// key codes whether there is one, and it. One that says it is there and is not is a fault.
func (c *coder) key(k *protocol.Key) *coder {
	there := !k.IsZero()
	if c.flag(&there); there {
		c.fixed(k.Hash[:]).fixed(k.Body[:])
		c.bad = c.bad || k.IsZero()
	}
	return c
}

func (c *coder) flag(yes *bool) *coder {
	n := 0
	if *yes {
		n = 1
	}
	if num(c, &n, 1); c.reads {
		*yes = n == 1
	}
	return c
}

func (c *coder) identity(i *txn.Identity) *coder {
	var b [12]byte
	binary.LittleEndian.PutUint64(b[:], i.System)
	binary.LittleEndian.PutUint32(b[8:], i.Database)
	if c.fixed(b[:]); c.reads {
		i.System, i.Database = binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint32(b[8:])
	}
	return c
}

func (c *coder) position(p *txn.Position) *coder {
	var b [12]byte
	binary.LittleEndian.PutUint32(b[:], p.Timeline)
	binary.LittleEndian.PutUint64(b[4:], p.LSN)
	if c.fixed(b[:]); c.reads {
		p.Timeline, p.LSN = binary.LittleEndian.Uint32(b[:]), binary.LittleEndian.Uint64(b[4:])
	}
	return c
}

func (c *coder) fail() *coder {
	c.bad, c.b = true, nil
	return c
}
