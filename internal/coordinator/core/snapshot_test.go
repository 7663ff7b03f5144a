package core

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// oneDay is how many transactions 2,000 a second are in the default retention.
const oneDay = 172_800_000

// dayState is what a log says that has committed n transactions, the last ones with a key each, and
// then a hundred of which no branch has ended.
func dayState(t testing.TB, n txn.Seq, keys int) *protocol.State {
	t.Helper()
	s := protocol.NewState(7)
	apply := func(r protocol.Record) {
		if err := s.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	apply(protocol.RangeRecord{Low: 1, High: n + 100})
	apply(protocol.ResourceRecord{RM: 1, Name: "away"})
	for i := range txn.Seq(100) {
		apply(protocol.CommitRecord{ID: txn.NewID(7, n+i), Plan: txn.PlanClassic,
			Branches: []protocol.CommitBranch{{Branch: 1, RM: 1}}})
	}
	full := bytes.Repeat([]byte{255}, 1<<15)
	for q := txn.Seq(0); q < n; q += txn.Seq(len(full)) * 8 {
		bits := full[:min(len(full), int(n-q)/8)]
		if q == 0 {
			bits = append([]byte{254}, full[1:]...)
		}
		apply(protocol.OutcomesRecord{First: q, Bits: bits})
	}
	for i := range keys {
		k := protocol.KeyRecord{ID: txn.NewID(7, n-txn.Seq(keys-i))}
		binary.LittleEndian.PutUint64(k.Key.Hash[:], uint64(i+1))
		apply(k)
	}
	return s
}

// TestSnapshotCostsTheLoopLittle: the loop does not go through what is retained when a snapshot
// begins, and an outcome takes a bit in it.
func TestSnapshotCostsTheLoopLittle(t *testing.T) {
	const outcomes, keys = 1 << 20, 10_000
	d := startDriver(t, 1, dayState(t, outcomes, keys), straight)
	d.run()
	d.log.grown = 1 << 30
	var last *Snapshot
	allocated := testing.AllocsPerRun(10, func() {
		d.core.maybeSnapshot(d.log.LSN())
		last, d.core.out.Snapshot = d.core.out.Snapshot, nil
		d.core.Snapshotted(nil)
	})
	if allocated > 50 {
		t.Errorf("%v allocations for a snapshot of %d keys", allocated, keys)
	}
	size := map[uint8]int{}
	for r := range last.Records {
		size[r.Type] += len(r.Data)
	}
	if n := size[record.TypeOutcomes]; n < outcomes/8 || n > outcomes/8*101/100 {
		t.Errorf("%d bytes for %d outcomes", n, outcomes)
	}
	if n := size[record.TypeKey]; n < keys*32 || n > keys*50 {
		t.Errorf("%d bytes for %d keys", n, keys)
	}
}

// BenchmarkSnapshot is for how long a coordinator stands still when it begins a snapshot of a day's
// outcomes, and when it gives its keys to a table, and how long another goroutine writes. Each is
// the shortest of all rounds: the others were interrupted.
func BenchmarkSnapshot(b *testing.B) {
	for _, n := range []txn.Seq{1 << 20, oneDay} {
		b.Run(fmt.Sprintf("outcomes=%d", n), func(b *testing.B) {
			start := time.Now()
			state := dayState(b, n, 1<<18-1)
			read := time.Since(start)
			m := newBenchLoopOf(b, 2, state)
			m.core.cfg.SnapshotEvery = 0
			size, stall, keys, write := 0, time.Hour, time.Hour, time.Hour
			for b.Loop() {
				start := time.Now()
				m.core.maybeSnapshot(m.log.LSN())
				stall = min(stall, time.Since(start))
				w, err := m.core.Work()
				if err != nil || w.Snapshot == nil {
					b.Fatalf("%+v, %v", w, err)
				}
				start, size = time.Now(), 0
				for r := range w.Snapshot.Records {
					size += len(r.Data)
				}
				write = min(write, time.Since(start))
				m.core.Snapshotted(nil)
				start = time.Now()
				move := m.core.machine.MoveKeys(1, false)
				keys = min(keys, time.Since(start))
				m.core.machine.Step(protocol.Moved{Move: move, Failed: true})
			}
			b.ReportMetric(read.Seconds()*1e3, "read-ms")
			b.ReportMetric(stall.Seconds()*1e3, "stall-ms")
			b.ReportMetric(keys.Seconds()*1e3, "keys-ms")
			b.ReportMetric(write.Seconds()*1e3, "write-ms")
			b.ReportMetric(float64(size)/1e6, "MB")
		})
	}
}

// BenchmarkListing is for how long a coordinator stands still when it receives a listing of 10,000
// prepared branches of running transactions, before it evaluates them in parts.
func BenchmarkListing(b *testing.B) {
	m := newBenchLoop(b, 2)
	listing := participant.Listing{Identity: txn.Identity{System: 'a', Database: 1},
		Position: txn.Position{Timeline: 1, LSN: 100}, Limit: 1 << 20}
	for _, r := range m.begin(10_000, 2) {
		listing.Branches = append(listing.Branches, participant.Listed{Ours: true,
			Name: r.Begun.Branches[0].Name, Age: time.Minute,
			Evidence: txn.Evidence{Identity: listing.Identity, XID: 9}})
	}
	pause, now := time.Hour, protocol.Instant(0)
	for b.Loop() {
		now += 1e9
		m.core.Tick(now)
		for m.core.Next() <= now {
			w, err := m.core.Work()
			if err != nil {
				b.Fatal(err)
			}
			for _, call := range w.Calls {
				answer := m.driver.answer(call)
				if call.What == List && call.Resource == m.names[0] {
					answer.Listing = listing
				}
				start := time.Now()
				m.core.Answered(call, answer)
				if len(answer.Listing.Branches) > 0 {
					pause = min(pause, time.Since(start))
				}
			}
		}
	}
	b.ReportMetric(pause.Seconds()*1e3, "pause-ms")
}
