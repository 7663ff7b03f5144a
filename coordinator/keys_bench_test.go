package coordinator

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

var benchKeys = flag.Int("keys", 2_000_000, "how many keys BenchmarkKeys has in tables")

// BenchmarkKeys is a coordinator that retains many idempotency keys. With -keys 172800000 these are
// the keys of 2,000 transactions a second for 24 hours: 6 GB, and some minutes to make them.
func BenchmarkKeys(b *testing.B) {
	dir := filepath.Join(b.TempDir(), "log")
	if _, err := Init(vfs.OS(), dir); err != nil {
		b.Fatal(err)
	}
	size, took := fillKeys(b, dir, *benchKeys)
	before := residentMB(b)
	start := time.Now()
	c := openInstant(b, dir)
	defer c.Close()
	ready := time.Since(start)
	start = time.Now()
	benchOnce(b, c, "warm", 1)
	first := time.Since(start)
	memory := residentMB(b) - before
	b.Run("new", func(b *testing.B) {
		b.ReportMetric(size/float64(*benchKeys), "disk-B/key")
		b.ReportMetric(memory*1e6/float64(*benchKeys), "memory-B/key")
		b.ReportMetric(took.Seconds()*1e9/float64(*benchKeys), "write-ns/key")
		b.ReportMetric(ready.Seconds()*1e3, "ready-ms")
		b.ReportMetric(first.Seconds()*1e3, "first-ms")
		benchLook(b, c, func(i int) string { return fmt.Sprint("new ", i) })
	})
	b.Run("used", func(b *testing.B) {
		benchLook(b, c, func(i int) string { return keyName(i * 7919 % *benchKeys) })
	})
	b.Run("transactions", func(b *testing.B) {
		defer reportProcessor(b)()
		benchOnce(b, c, fmt.Sprint(b.N), b.N)
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "txns/s")
		b.ReportMetric(residentMB(b), "resident-MB")
	})
}

func keyName(i int) string { return fmt.Sprint("order ", i) }

// fillKeys makes the tables that a coordinator would have made, and a log that names them. It
// returns their size and how long it took to write them.
func fillKeys(b *testing.B, dir string, n int) (size float64, took time.Duration) {
	b.Helper()
	durable := latestPersisted{wake: make(chan struct{}, 1)}
	log, err := txlog.Open(txlog.Options{Dir: dir, OnPersisted: durable.set})
	if err != nil {
		b.Fatal(err)
	}
	tables, _ := keytable.Open(vfs.OS(), dir, log.ID(), nil)
	const each = 1 << 18
	m := protocol.New(protocol.NewState(log.ID()), protocol.Config{TableKeys: each}, 0)
	if err := m.State().Apply(protocol.RangeRecord{Low: 1, High: txn.Seq(n + 2)}); err != nil {
		b.Fatal(err)
	}
	for first := 0; first < n; first += each {
		entries := make([]keytable.Entry, 0, each)
		for i := first; i < min(n, first+each); i++ {
			key := sha256.Sum256([]byte(keyName(i)))
			e := keytable.Entry{Key: [16]byte(key[:]), Seq: txn.Seq(i + 1)}
			binary.LittleEndian.PutUint64(e.Body[:], uint64(i))
			entries = append(entries, e)
		}
		// The machine says which tables are merged; it need not know the keys for that.
		move := m.MoveKeys(uint64(first+1), true)
		move.Table.Keys += uint64(len(entries))
		move.Table.Last = txn.Seq(first + len(entries))
		start := time.Now()
		if err := tables.Add(move.Table.Number, entries, move.Merged); err != nil {
			b.Fatal(err)
		}
		took += time.Since(start)
		m.Step(protocol.Moved{Move: move})
	}
	var numbers []uint64
	var recs []txlog.Record
	for r := range m.State().Records() {
		if t, ok := r.(protocol.TableRecord); ok {
			numbers = append(numbers, t.Number)
		}
		recs = append(recs, record.Encode(nil, r))
	}
	if err := tables.Keep(numbers, nil); err != nil {
		b.Fatal(err)
	}
	for _, n := range numbers {
		info, err := os.Stat(filepath.Join(dir, keytable.Name(n)))
		if err != nil {
			b.Fatal(err)
		}
		size += float64(info.Size())
	}
	if _, err := log.Append(recs, true); err != nil {
		b.Fatal(err)
	}
	if err := log.Close(); err != nil {
		b.Fatal(err)
	}
	b.Logf("%d keys in %d tables", n, len(numbers))
	return size, took
}

// benchLook asks the tables for keys, without a transaction.
func benchLook(b *testing.B, c *Coordinator, name func(int) string) {
	defer reportProcessor(b)()
	for i := range b.N {
		key := sha256.Sum256([]byte(name(i)))
		if _, _, err := c.keys.Find([16]byte(key[:])); err != nil {
			b.Fatal(err)
		}
	}
}

// reportProcessor measures the processor time of this process until the result is called. On a
// machine with other work on it, it says more than the time that has passed.
func reportProcessor(b *testing.B) func() {
	b.Helper()
	before := processorTime(b)
	return func() { b.ReportMetric(float64(processorTime(b)-before)/float64(b.N), "cpu-ns/op") }
}

// processorTime is what this process has used since its start.
func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// benchOnce runs n transactions with new keys, from 64 clients.
func benchOnce(b *testing.B, c *Coordinator, round string, n int) {
	b.Helper()
	fromMany(b, n, func(i int64) error {
		r := txn.BeginRequest{Key: fmt.Sprint(round, " ", i)}
		return oneOf(b.Context(), c, r, txn.AckApplied)
	})
}

// fromMany runs n transactions, 1 to n, from 64 clients.
func fromMany(b *testing.B, n int, run func(i int64) error) {
	b.Helper()
	var next atomic.Int64
	var join sync.WaitGroup
	for range min(n, 64) {
		join.Go(func() {
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				if err := run(i); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	join.Wait()
}
