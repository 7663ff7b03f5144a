package logtest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

func testOrder(l *harness) {
	l.open()
	id := l.log.ID()
	for i := range 60 {
		l.appendWhenFree(i%3 == 0)
	}
	l.awaitDurable()
	l.close()
	l.open()
	if l.replayed != 60 || l.log.ID() != id || id == 0 {
		l.t.Errorf("log %v holds %d appends of 60 after log %v was closed", l.log.ID(), l.replayed,
			id)
	}
}

func testBarrier(l *harness) {
	l.open()
	if _, err := l.log.Append(nil, true); err != nil {
		l.t.Fatal(err)
	}
	l.appended++
	l.awaitDurable()
}

func testTooLarge(l *harness) {
	l.open()
	many := l.log.MaxAppend()/txlog.MaxRecord + 1
	for _, sizes := range [][]int{
		{txlog.MaxRecord + 1}, slices.Repeat([]int{txlog.MaxRecord}, many),
	} {
		var recs []txlog.Record
		for _, n := range sizes {
			recs = append(recs, txlog.Record{Data: make([]byte, n)})
		}
		if _, err := l.log.Append(recs, true); !errors.Is(err, txlog.ErrTooLarge) {
			l.t.Errorf("%d records of %d bytes: %v", len(sizes), sizes[0], err)
		}
	}
	l.appendDurably(3)
	old := l.log
	l.close()
	if _, err := old.Append(nil, true); !errors.Is(err, txlog.ErrClosed) {
		l.t.Errorf("append after closing: %v", err)
	}
	if err := old.Snapshot(old.LSN(), snapshotOf(3)); !errors.Is(err, txlog.ErrClosed) {
		l.t.Errorf("snapshot after closing: %v", err)
	}
	l.open()
	if l.replayed != 3 {
		l.t.Errorf("%d appends are there, and 3 were taken", l.replayed)
	}
}

func testFailure(l *harness) {
	l.open()
	l.appendDurably(5)
	l.place.Break()
	// In real time, an idle log may detect the failure before this append.
	if err := l.appendNext(true); err != nil && (!l.isLive || !errors.Is(err, txlog.ErrFailed)) {
		l.t.Fatal(err)
	}
	l.awaitSettled(func() bool { return l.mu.acked > 5 })
	if acked, _, err := l.lastReported(); acked != 5 || err == nil {
		l.t.Errorf("appends to %d are acknowledged by a log that failed with %v", acked, err)
	}
	if _, err := l.log.Append(nil, true); !errors.Is(err, txlog.ErrFailed) {
		l.t.Errorf("append after a failure: %v", err)
	}
	if l.log.Room() {
		l.t.Error("a log that has failed has room")
	}
	if log, ok := l.log.(interface{ HasFailed() bool }); ok && !log.HasFailed() {
		l.t.Error("HasFailed is false after a failure")
	}
	if err := l.log.Close(); !errors.Is(err, txlog.ErrFailed) {
		l.t.Errorf("close after a failure: %v", err)
	}
	l.crash()
	l.open()
	l.appendDurably(5)
}

func testEpochs(l *harness) {
	for want := txn.Epoch(1); want < 8; want++ {
		if l.open(); l.epoch != want {
			l.t.Errorf("epoch %d, not %d", l.epoch, want)
		}
		if want%3 == 0 {
			l.appendDurably(2)
			if err := l.takeSnapshot(); err != nil {
				l.t.Fatal(err)
			}
		}
		if want%2 == 0 {
			l.close()
		} else {
			l.crash()
		}
	}
}

// testOlderOwner opens the log a second time. Either that fails, or the first owner is deposed.
func testOlderOwner(l *harness) {
	l.open()
	l.appendDurably(4)
	first := l.log
	second := &harness{t: l.t, place: l.place, appended: 4, isLive: l.isLive}
	second.mu.acked, second.mu.lsn = l.mu.acked, l.mu.lsn
	if err := second.tryOpen(nil); err != nil {
		if _, locked := errors.AsType[*txlog.LockedError](err); !locked {
			l.t.Errorf("the log cannot be opened a second time: %v", err)
		}
		l.appendDurably(4)
		return
	}
	if confirmOwnership(first, 1) {
		l.t.Error("a deposed owner confirms that it owns the log")
	}
	_, _ = first.Append(recordsOf(5), true)
	l.awaitSettled(func() bool { return l.mu.acked > 4 })
	if acked, _, err := l.lastReported(); acked != 4 || !errors.Is(err, txlog.ErrFailed) {
		l.t.Errorf("a deposed owner has made appends to %d durable: %v", acked, err)
	}
	if l.mu.confirmed != 0 {
		l.t.Error("the ownership of a deposed owner was confirmed")
	}
	second.appendDurably(4)
	second.close()
	second.open()
	second.close()
}

func testRejectedOpen(l *harness) {
	l.open()
	l.appendDurably(3)
	l.close()
	errRefused := errors.New("refused")
	for range 3 {
		err := l.tryOpen(func(f txn.Fence) error {
			if f.Epoch != 1 || f.LSN < l.mu.lsn || f.Log == 0 {
				l.t.Errorf("to be admitted: %+v, after LSN %d", f, l.mu.lsn)
			}
			return errRefused
		})
		if !errors.Is(err, errRefused) {
			l.t.Errorf("the opening was refused: %v", err)
		}
	}
	if l.open(); l.epoch != 2 || l.replayed != 3 {
		l.t.Errorf("epoch %d with %d appends follows refused openings", l.epoch, l.replayed)
	}
}

func testMissingLog(l *harness) {
	for range 2 {
		if err := l.tryOpen(nil); !errors.Is(err, txlog.ErrNotALog) {
			l.t.Fatalf("there is no log: %v", err)
		}
	}
}

// takeSnapshot snapshots all appends that were reported as durable.
func (l *harness) takeSnapshot() error {
	acked, lsn, _ := l.lastReported()
	return l.log.Snapshot(lsn, snapshotOf(acked))
}

func testSnapshot(l *harness) {
	l.open()
	for range 4 {
		l.appendDurably(10)
		acked, lsn, _ := l.lastReported()
		before := l.log.BytesSinceSnapshot()
		l.appendDurably(3)
		if err := l.log.Snapshot(lsn, snapshotOf(acked)); err != nil {
			l.t.Fatal(err)
		}
		if after := l.log.BytesSinceSnapshot(); after >= before || after <= 0 {
			l.t.Errorf("%d bytes before a snapshot of most of them, %d after it", before, after)
		}
		l.appendDurably(2)
		l.crash()
		l.open()
	}
	if l.replayed != 60 {
		l.t.Errorf("%d appends of 60 are there", l.replayed)
	}
}

func testBadSnapshot(l *harness) {
	l.open()
	l.appendDurably(5)
	_, old, _ := l.lastReported()
	l.appendDurably(5)
	if err := l.takeSnapshot(); err != nil {
		l.t.Fatal(err)
	}
	for _, lsn := range []uint64{0, old, l.log.LSN() + 1<<20} {
		if err := l.log.Snapshot(lsn, snapshotOf(5)); !errors.Is(err, txlog.ErrBadSnapshot) {
			l.t.Errorf("snapshot at LSN %d: %v", lsn, err)
		}
	}
	l.appendDurably(5)
	l.close()
	l.open()
}

// testFullStorage checks that appends accepted on full storage wait, and that none is lost.
func testFullStorage(l *harness) {
	l.open()
	l.appendDurably(5)
	if !l.log.Room() {
		l.t.Error("no room in an empty place")
	}
	l.place.Fill(true)
	var err error
	for err == nil {
		if err = l.appendNext(true); l.appended%50 == 0 {
			time.Sleep(time.Second)
		}
	}
	if !errors.Is(err, txlog.ErrBacklog) || l.log.Room() {
		l.t.Errorf("an append to a full place: %v, room %v", err, l.log.Room())
	}
	l.place.Fill(false)
	l.awaitDurable()
	if !l.log.Room() {
		l.t.Error("no room after space was made")
	}
	l.appendDurably(5)
	l.close()
	l.open()
	if l.replayed != l.appended {
		l.t.Errorf("%d appends are there, and %d were taken", l.replayed, l.appended)
	}
}

func testConfirm(l *harness) {
	l.open()
	for round := uint64(1); round < 5; round++ {
		if confirmOwnership(l.log, round) {
			continue
		}
		l.awaitSettled(func() bool { return l.mu.confirmed >= round })
		l.mu.Lock()
		if l.mu.confirmed < round {
			l.t.Errorf("round %d is not confirmed, only %d", round, l.mu.confirmed)
		}
		l.mu.Unlock()
	}
}

// testRandomHistory runs a random sequence of appends, snapshots, crashes and restarts.
func testRandomHistory(l *harness) {
	rng := rand.New(rand.NewPCG(1, 2))
	l.open()
	for range 600 {
		switch rng.IntN(12) {
		default:
			if err := l.appendNext(rng.IntN(2) == 0); err != nil &&
				!errors.Is(err, txlog.ErrBacklog) {
				l.t.Fatal(err)
			}
		case 0, 1, 2:
			time.Sleep(time.Duration(rng.IntN(10)) * time.Millisecond)
		case 3:
			if err := l.takeSnapshot(); err != nil {
				l.t.Fatal(err)
			}
		case 4:
			l.crash()
			l.open()
		case 5:
			l.awaitDurable()
			l.close()
			l.open()
		}
	}
	l.awaitDurable()
}
