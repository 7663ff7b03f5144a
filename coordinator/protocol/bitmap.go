package protocol

import (
	"encoding/binary"
	mathbits "math/bits"
	"slices"
	"sort"

	"github.com/gavel-tx/gavel/txn"
)

// bitmap is a set of sequences at or above first, so an ended transaction costs one bit. Every
// epoch skips a large range of sequences, so the bits are stored in separate runs.
type bitmap struct {
	first txn.Seq
	runs  []run // ascending, without overlap
}

// run holds at most runWords words. Bit 0 of words[0] stands for base, a multiple of 64.
type run struct {
	base  txn.Seq
	words []uint64
	// shared means that a frozen bitmap uses the same words, so they must be copied before a write.
	shared bool
}

// runWords is the maximum length of a run: 32 KiB, half the maximum size of a record.
const runWords = 4096

// freeze returns a copy-on-write snapshot of b.
func (b *bitmap) freeze() bitmap {
	for i := range b.runs {
		b.runs[i].shared = true
	}
	return bitmap{b.first, slices.Clone(b.runs)}
}

func (r *run) copyIfShared() {
	if r.shared {
		r.words, r.shared = slices.Clone(r.words), false
	}
}

// indexBefore is the number of runs that begin at or below q.
func (b *bitmap) indexBefore(q txn.Seq) int {
	// Sequences arrive mostly in order, so q is nearly always in the last run.
	if n := len(b.runs); n > 0 && b.runs[n-1].base <= q {
		return n
	}
	return sort.Search(len(b.runs), func(i int) bool { return b.runs[i].base > q })
}

func (b *bitmap) set(q txn.Seq) { b.add(q&^63, 1<<(q%64)) }

// add adds the sequences of a word whose bit 0 stands for q, a multiple of 64.
func (b *bitmap) add(q txn.Seq, word uint64) {
	at := b.indexBefore(q)
	if at == 0 || (q-b.runs[at-1].base)/64 >= runWords {
		b.runs = slices.Insert(b.runs, at, run{base: q})
		at++
	}
	r := &b.runs[at-1]
	r.copyIfShared()
	i := int((q - r.base) / 64)
	for len(r.words) <= i {
		r.words = append(r.words, 0)
	}
	r.words[i] |= word
}

func (b *bitmap) has(q txn.Seq) bool {
	at := b.indexBefore(q)
	if q < b.first || at == 0 {
		return false
	}
	r := b.runs[at-1]
	i := (q - r.base) / 64
	return i < txn.Seq(len(r.words)) && r.words[i]>>(q%64)&1 == 1
}

func (b *bitmap) dropBelow(q txn.Seq) {
	if q <= b.first {
		return
	}
	b.first = q
	b.runs = slices.DeleteFunc(b.runs, func(r run) bool {
		return r.base+64*txn.Seq(len(r.words)) <= q
	})
	if len(b.runs) == 0 || b.runs[0].base >= q {
		return
	}
	r := &b.runs[0]
	n := (q - r.base) / 64
	r.base, r.words, r.shared = r.base+64*n, slices.Clone(r.words[n:]), false
	r.words[0] &= ^uint64(0) << (q % 64)
}

func (b *bitmap) yieldRecords(yield func(Record) bool) bool {
	for _, r := range b.runs {
		bits := make([]byte, 0, len(r.words)*8)
		any := uint64(0)
		for _, w := range r.words {
			any |= w
			bits = binary.LittleEndian.AppendUint64(bits, w)
		}
		if any != 0 && !yield(OutcomesRecord{First: r.base, Bits: bits}) {
			return false
		}
	}
	return true
}

func (r OutcomesRecord) apply(s *State) error {
	if r.First%64 != 0 {
		return contradictionError("outcomes from %d on, which is no multiple of 64", r.First)
	}
	for q, bits := r.First, r.Bits; len(bits) > 0; q += 64 {
		var b [8]byte
		bits = bits[copy(b[:], bits):]
		word := binary.LittleEndian.Uint64(b[:])
		if word == 0 {
			continue
		}
		first := q + txn.Seq(mathbits.TrailingZeros64(word))
		last := q + 63 - txn.Seq(mathbits.LeadingZeros64(word))
		if first < s.Low || last >= s.High {
			return contradictionError("outcomes of %d to %d outside [%d, %d)", first, last, s.Low,
				s.High)
		}
		s.committed.add(q, word)
	}
	return nil
}
