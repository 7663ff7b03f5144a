package coordinator

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

var benchOutcomes = flag.Int("outcomes", 172_800_000,
	"how many committed transactions BenchmarkOutcomes retains")

// BenchmarkOutcomes is a coordinator that retains the outcomes of a day at 2,000 transactions a
// second, none of which had an idempotency key.
func BenchmarkOutcomes(b *testing.B) {
	dir := filepath.Join(b.TempDir(), "log")
	if _, err := Init(vfs.OS(), dir); err != nil {
		b.Fatal(err)
	}
	before := residentMB(b)
	fillOutcomes(b, dir, txn.Seq(*benchOutcomes))
	snapshot := snapshotOnce(b, dir)
	b.Run("restart", func(b *testing.B) {
		memory := 0.0
		for b.Loop() {
			c := openInstant(b, dir)
			b.StopTimer()
			memory = residentMB(b) - before
			if r, err := c.Outcome(b.Context(), txn.NewID(c.LogID(), 1)); err != nil ||
				r.Outcome != txn.OutcomeCommitted {
				b.Fatalf("the first transaction of the log: %+v, %v", r, err)
			}
			if err := c.Close(); err != nil {
				b.Fatal(err)
			}
			b.StartTimer()
		}
		b.ReportMetric(memory, "resident-MB")
		b.ReportMetric(snapshot, "snapshot-MB")
	})
	b.Run("transactions", func(b *testing.B) {
		c := openInstant(b, dir)
		defer c.Close()
		start := c.log.LSN()
		defer reportProcessor(b)()
		b.ResetTimer()
		fromMany(b, b.N, func(int64) error {
			return oneTransaction(b.Context(), c, txn.AckApplied)
		})
		b.ReportMetric(float64(c.log.LSN()-start)/float64(b.N), "log-B/op")
	})
}

// fillOutcomes writes a log that says of n transactions that they have committed.
func fillOutcomes(b *testing.B, dir string, n txn.Seq) {
	b.Helper()
	durable := latestPersisted{wake: make(chan struct{}, 1)}
	log, err := txlog.Open(txlog.Options{Dir: dir, OnPersisted: durable.set})
	if err != nil {
		b.Fatal(err)
	}
	write := func(r protocol.Record) {
		index, err := log.Append([]txlog.Record{record.Encode(nil, r)}, true)
		for err == nil && durable.get().Index < index {
			<-durable.wake
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	write(protocol.RangeRecord{Low: 1, High: n + 64})
	const run = 1 << 15
	for first := txn.Seq(0); first < n; first += 8 * run {
		bits := bytes.Repeat([]byte{255}, int(min(run, (n-first+7)/8)))
		if first == 0 {
			bits[0] = 254
		}
		write(protocol.OutcomesRecord{First: first, Bits: bits})
	}
	if err := log.Close(); err != nil {
		b.Fatal(err)
	}
}

// snapshotOnce has a coordinator write a snapshot of its log, and returns the size of the largest
// one in millions of bytes.
func snapshotOnce(b *testing.B, dir string) (size float64) {
	b.Helper()
	// It begins when a record is durable, and Close waits for its end.
	if err := openInstantWith(b, dir, 1<<20).Close(); err != nil {
		b.Fatal(err)
	}
	found, err := filepath.Glob(filepath.Join(dir, "snap-*.gvl"))
	if err != nil || len(found) == 0 {
		b.Fatalf("snapshots %q, %v", found, err)
	}
	for _, name := range found {
		info, err := os.Stat(name)
		if err != nil {
			b.Fatal(err)
		}
		size = max(size, float64(info.Size())/1e6)
	}
	return size
}
