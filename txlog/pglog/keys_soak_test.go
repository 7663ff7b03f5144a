//go:build soak

package pglog_test

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

var (
	keysDuration  = flag.Duration("keys.duration", time.Minute, "how long TestKeysLevelOff runs")
	keysRetention = flag.Duration("keys.retention", 12*time.Second, "its retention")
	keysRate      = flag.Int("keys.rate", 2000, "its new keys a second")
	keysRetained  = flag.Int("keys.retained", 4<<20, "the keys of TestTakeoverWithMillionsOfKeys")
)

// defaultKeysInMemory is that of a coordinator on a log in PostgreSQL.
const defaultKeysInMemory = 1 << 16

// keyLoad commits new keys at a fixed rate, and repeats every hundredth within its retention.
type keyLoad struct {
	owner           keyOwner
	start           time.Time
	next, committed atomic.Int64
}

func (l *keyLoad) runClient(ctx context.Context) {
	lag := int(keysRetention.Seconds()) * *keysRate / 2
	for {
		n := int(l.next.Add(1))
		due := l.start.Add(time.Duration(n) * time.Second / time.Duration(*keysRate))
		if !pause.For(ctx, time.Until(due)) {
			return
		}
		err := l.run(ctx, n, false)
		if err == nil && n%100 == 0 && n > lag {
			err = l.run(ctx, n-lag, true)
		}
		if err != nil {
			if ctx.Err() == nil {
				l.owner.t.Error(err)
			}
			return
		}
		l.committed.Add(1)
	}
}

func (l *keyLoad) run(ctx context.Context, n int, isRepeated bool) error {
	b, err := l.owner.Begin(ctx, keyRequest(n))
	if err != nil || isRepeated != (b.Existing != nil) {
		return fmt.Errorf("key %d, repeated %v: %+v, %w", n, isRepeated, b, err)
	}
	r, err := l.owner.Commit(ctx, txn.CommitRequest{ID: b.ID, Ack: txn.AckApplied})
	if err != nil || r.Outcome != txn.OutcomeCommitted {
		return fmt.Errorf("commit with key %d: %+v, %w", n, r, err)
	}
	return nil
}

// TestKeysLevelOff leaves out the first two retentions, and compares the halves of the rest. In
// five retentions, a size that grows steadily is 1.5 times as large in the second half.
func TestKeysLevelOff(t *testing.T) {
	const samples, clients, maxGrowth = 120, 256, 1.25
	if *keysDuration < 5**keysRetention || *keysRetention < 5*time.Second {
		t.Fatal("-keys.retention must be at least 5s, and -keys.duration five times as long")
	}
	// A shorter retention than two minutes shortens the other periods in proportion.
	scale := min(1, keysRetention.Minutes()/2)
	db := newKeyDB(t, startKeyServer(t, map[string]string{
		"autovacuum_naptime": fmt.Sprintf("%.0fs", 60*scale)}))
	cfg := coordinator.Config{Retention: *keysRetention,
		KeysInMemory: int(defaultKeysInMemory * scale)}
	load := &keyLoad{owner: db.takeOver(cfg), start: time.Now()}
	ctx, stop := context.WithCancel(t.Context())
	var join sync.WaitGroup
	defer join.Wait()
	defer stop()
	for range clients {
		join.Go(func() { load.runClient(ctx) })
	}
	var sizes [][3]float64
	for i := 1; i <= samples && !t.Failed(); i++ {
		pause.For(ctx, time.Until(load.start.Add(*keysDuration*time.Duration(i)/samples)))
		sizes = append(sizes, measureKeySizes(db))
		if k, err := load.owner.Keys(ctx); i%6 == 0 {
			db.must(err)
			s, elapsed := sizes[i-1], time.Since(load.start).Seconds()
			t.Logf("%4.0f s  %5.0f keys/s  %8d retained  heap %5.1f MB  keys %5.1f MB  "+
				"all tables %5.1f MB", elapsed, float64(load.committed.Load())/elapsed, k.Retained,
				s[0], s[1], s[2])
		}
	}
	if rate := float64(load.committed.Load()) / time.Since(load.start).Seconds(); t.Failed() ||
		rate < 0.98*float64(*keysRate) {
		t.Fatalf("%.0f keys a second; want %d", rate, *keysRate)
	}
	steady := sizes[2*samples**keysRetention / *keysDuration:]
	for i, name := range []string{"heap", "keys", "all tables"} {
		half := len(steady) / 2
		first, second := meanKeySize(steady[:half], i), meanKeySize(steady[half:], i)
		t.Logf("%s: %.1f MB, then %.1f MB", name, first, second)
		if first == 0 || second > maxGrowth*first {
			t.Errorf("%s does not level off", name)
		}
	}
}

// measureKeySizes returns the megabytes of the live heap, of the keys' relations, and of all that
// the log has.
func measureKeySizes(db *keyDB) [3]float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	all := db.queryInt(`SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class
		WHERE relnamespace = 'gavel'::regnamespace AND relkind = 'r'`)
	return [3]float64{float64(m.HeapAlloc) / 1e6, float64(db.slotBytes()) / 1e6, float64(all) / 1e6}
}

func meanKeySize(sizes [][3]float64, column int) (mean float64) {
	for _, s := range sizes {
		mean += s[column] / float64(len(sizes))
	}
	return mean
}

// retainedKeys returns a log with n keys: as many in memory as it takes, and the others in tables.
func retainedKeys(log txn.LogID, n int) txlog.InitOptions {
	key := func(i int) protocol.Key { return protocol.KeyOf(keyRequest(i)) }
	inTables := n - defaultKeysInMemory + 1
	var tables []protocol.TableRecord
	for from := 0; from < inTables; {
		size := min(16*defaultKeysInMemory, inTables-from)
		from += size
		tables = append(tables, protocol.TableRecord{Number: uint64(len(tables) + 1),
			Keys: uint64(size), Last: txn.Seq(from)})
	}
	return txlog.InitOptions{LSN: 1 << 20, Epoch: 1, Snapshot: func(yield func(txlog.Record) bool) {
		yield(record.Encode(nil, protocol.RangeRecord{Low: 1, High: txn.Seq(n + 1)}))
		for _, table := range tables {
			yield(record.Encode(nil, table))
		}
		for i := inTables; i < n; i++ {
			id := txn.NewID(log, txn.Seq(i+1))
			yield(record.Encode(nil, protocol.KeyRecord{Key: key(i), ID: id}))
		}
	}, WriteKeys: func(s keytable.Store) error {
		for _, table := range tables {
			var entries []keytable.Entry
			for i := int(table.Last) - int(table.Keys); i < int(table.Last); i++ {
				k := key(i)
				entries = append(entries, keytable.Entry{Key: k.Hash, Seq: txn.Seq(i + 1),
					Body: [8]byte(k.Body[:])})
			}
			if err := keytable.New(s, log, nil).Add(table.Number, entries, nil); err != nil {
				return err
			}
		}
		return nil
	}}
}

func TestTakeoverWithMillionsOfKeys(t *testing.T) {
	const log, lookups = txn.LogID(0xc0), 10_000
	db := newEmptyKeyDB(t, shared)
	c := db.dial()
	db.must(c.Setup(t.Context(), false))
	db.must(c.Site().Build(t.Context(), log, retainedKeys(log, *keysRetained)))
	t.Logf("%d keys, %.1f bytes each", *keysRetained,
		float64(db.slotBytes())/float64(*keysRetained-defaultKeysInMemory+1))
	start := time.Now()
	o := db.takeOver(coordinator.Config{KeysInMemory: defaultKeysInMemory})
	opened := time.Since(start)
	o.wantKeys([]txn.ID{txn.NewID(log, 1)})
	answered := time.Since(start)
	t.Logf("open after %v, the first key is answered after %v", opened, answered)
	for name, first := range map[string]int{"used": 0, "new": *keysRetained} {
		start := time.Now()
		for n := first; n < first+lookups; n++ {
			if b, err := o.begin(keyRequest(n)); err != nil || (b.Existing != nil) != (first == 0) {
				t.Fatalf("key %d: %+v, %v", n, b, err)
			}
		}
		t.Logf("a Begin with a %s key: %v", name, time.Since(start)/lookups)
	}
}
