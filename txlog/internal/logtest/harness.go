package logtest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// harness drives and checks one log across restarts. Appends are numbered from 1, and the records
// of an append are derived from its number.
type harness struct {
	t     *testing.T
	place Place
	log   Log
	// isLive is set outside a synctest bubble.
	isLive bool
	// appended is the highest number appended, and replayed the highest that Open has replayed.
	appended, replayed uint64
	epoch              txn.Epoch

	mu struct {
		sync.Mutex
		// acked is the highest number that was reported durable, and lsn the position after it.
		acked, lsn uint64
		confirmed  uint64
		failed     error
	}
}

// snapshotType is the type of a snapshot's records. Appended records have lower types.
const snapshotType = 200

// recordsOf returns the records of append n.
func recordsOf(n uint64) []txlog.Record {
	rng := rand.New(rand.NewPCG(n, 0))
	recs := make([]txlog.Record, 1+rng.IntN(3))
	for i := range recs {
		size := 8 + rng.IntN(200)
		switch {
		case n%40 == 0 && i == 0:
			size = txlog.MaxRecord
		case rng.IntN(20) == 0:
			size = rng.IntN(20_000)
		}
		data := make([]byte, size)
		for j := range data {
			data[j] = byte(rng.Uint32())
		}
		recs[i] = txlog.Record{Type: uint8(n % snapshotType), Flags: uint8(i), Data: data}
	}
	return recs
}

// snapshotOf returns a padded snapshot of appends 1 to n.
func snapshotOf(n uint64) iter.Seq[txlog.Record] {
	return func(yield func(txlog.Record) bool) {
		for range 3 {
			data := binary.LittleEndian.AppendUint64(make([]byte, 0, 700), n)
			if !yield(txlog.Record{Type: snapshotType, Data: data[:700]}) {
				return
			}
		}
	}
}

// history tracks a replay, which has reached append n. rest has the undelivered records of n.
type history struct {
	n    uint64
	rest []txlog.Record
	lsn  uint64
}

func (h *history) apply(e txlog.Entry) error {
	if e.LSN < h.lsn {
		return fmt.Errorf("LSN %d follows LSN %d", e.LSN, h.lsn)
	}
	h.lsn = e.LSN
	if e.FromSnapshot {
		if e.Type != snapshotType || h.rest != nil {
			return fmt.Errorf("a snapshot holds a record of type %d", e.Type)
		}
		h.n = binary.LittleEndian.Uint64(e.Data)
		return nil
	}
	if len(h.rest) == 0 {
		h.n++
		h.rest = recordsOf(h.n)
	}
	want := h.rest[0]
	h.rest = h.rest[1:]
	if e.Type != want.Type || e.Flags != want.Flags || !slices.Equal(e.Data, want.Data) {
		return fmt.Errorf("a record of %d bytes and type %d is not the next one of append %d",
			len(e.Data), e.Type, h.n)
	}
	return nil
}

// tryOpen opens the log and compares it with what was acknowledged.
func (l *harness) tryOpen(admit func(txn.Fence) error) error {
	var h history
	first := uint64(0)
	log, err := l.place.Open(txlog.Events{
		Replay: h.apply, Admit: admit,
		Persisted: func(p txlog.Persisted) { l.onPersisted(first, p) },
		Confirmed: func(round uint64) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.mu.confirmed = max(l.mu.confirmed, round)
		},
		Failed: l.onFailed,
	})
	if err != nil {
		return err
	}
	l.log = log
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(h.rest) > 0 || h.n < l.mu.acked || h.n > l.appended {
		l.t.Fatalf("appends to %d were made and those to %d acknowledged; those to %d are there, "+
			"%d records of the last are missing", l.appended, l.mu.acked, h.n, len(h.rest))
	}
	if log.LSN() < l.mu.lsn {
		l.t.Errorf("the log is opened at LSN %d; it was at %d before", log.LSN(), l.mu.lsn)
	}
	first, l.replayed, l.appended, l.mu.acked, l.mu.lsn = h.n, h.n, h.n, h.n, log.LSN()
	l.mu.failed, l.epoch = nil, log.Epoch()
	return nil
}

func (l *harness) open() {
	l.t.Helper()
	if err := l.tryOpen(nil); err != nil {
		l.t.Fatal(err)
	}
}

func (l *harness) onPersisted(first uint64, p txlog.Persisted) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failed != nil {
		l.t.Error("something was reported durable after the log had failed")
	}
	if first+p.Index < l.mu.acked || p.LSN < l.mu.lsn {
		l.t.Errorf("index %d and LSN %d were reported after append %d and LSN %d",
			p.Index, p.LSN, l.mu.acked, l.mu.lsn)
	}
	l.mu.acked, l.mu.lsn = first+p.Index, p.LSN
}

func (l *harness) onFailed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failed != nil || !errors.Is(err, txlog.ErrFailed) {
		l.t.Errorf("the log failed with %v, after %v", err, l.mu.failed)
	}
	l.mu.failed = err
}

// appendNext performs the next append. If the log rejects it, the number is reused.
func (l *harness) appendNext(forced bool) error {
	l.t.Helper()
	index, err := l.log.Append(recordsOf(l.appended+1), forced)
	if err != nil {
		return err
	}
	l.appended++
	if want := l.appended - l.replayed; index != want {
		l.t.Errorf("append %d has index %d, not %d", l.appended, index, want)
	}
	return nil
}

// appendWhenFree appends, and retries after ErrBacklog, which depends on the writer's progress.
func (l *harness) appendWhenFree(forced bool) {
	l.t.Helper()
	err := l.appendNext(forced)
	if errors.Is(err, txlog.ErrBacklog) {
		l.awaitDurable()
		err = l.appendNext(forced)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

// appendDurably makes n appends and waits until they are durable.
func (l *harness) appendDurably(n int) {
	l.t.Helper()
	for i := range n {
		l.appendWhenFree(i%2 == 0)
	}
	l.awaitDurable()
}

// settleTimeout is long enough for all pending work to finish.
const settleTimeout = time.Minute

// awaitSettled lets all pending work finish. In real time, it returns once the log has failed or
// isDone is true. isDone is called with mu held.
func (l *harness) awaitSettled(isDone func() bool) {
	if !l.isLive {
		time.Sleep(settleTimeout)
		synctest.Wait()
		return
	}
	for end := time.Now().Add(settleTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		l.mu.Lock()
		isSettled := l.mu.failed != nil || isDone()
		l.mu.Unlock()
		if isSettled {
			return
		}
	}
}

// awaitDurable waits until all appends are durable.
func (l *harness) awaitDurable() {
	l.t.Helper()
	l.awaitSettled(func() bool { return l.mu.acked == l.appended })
	if acked, _, err := l.lastReported(); acked != l.appended || err != nil {
		l.t.Fatalf("appends to %d are durable, not to %d: %v", acked, l.appended, err)
	}
}

// lastReported returns the latest values from the log's callbacks.
func (l *harness) lastReported() (acked, lsn uint64, failed error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.acked, l.mu.lsn, l.mu.failed
}

// close closes the log cleanly.
func (l *harness) close() {
	l.t.Helper()
	if err := l.log.Close(); err != nil {
		l.t.Fatal(err)
	}
	l.log = nil
}

// crash simulates the death of the log's process. Later acknowledgements are ignored.
func (l *harness) crash() {
	acked, lsn, _ := l.lastReported()
	l.place.Crash()
	if l.log == nil {
		return
	}
	_ = l.log.Close()
	l.log = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.acked, l.mu.lsn = acked, lsn
}
