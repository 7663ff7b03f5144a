package etcdlog_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

func createLog(t *testing.T) *place {
	b := &place{t: t, etcd: etcdtest.New()}
	if err := b.store().Create(t.Context(), 0xabc, time.Now()); err != nil {
		t.Fatal(err)
	}
	return b
}

// open starts an owner. It ends with the test.
func (p *place) open() *etcdlog.Log {
	p.t.Helper()
	log, err := p.store().Open(p.t.Context(), txlog.Events{
		Failed: func(err error) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.failed = err
		},
		Confirmed: func(round uint64) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.rounds = append(p.rounds, round)
		},
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = log.Close() })
	return log
}

// put appends a record and gives it all the time that it needs.
func (p *place) put(log *etcdlog.Log, text string) {
	p.t.Helper()
	if _, err := log.Append([]txlog.Record{{Type: 1, Data: []byte(text)}}, true); err != nil {
		p.t.Fatal(err)
	}
	time.Sleep(time.Minute)
	synctest.Wait()
}

// read is what a reader without ownership finds.
func (p *place) read() (texts []string, info txlog.Info, err error) {
	info, err = p.store().Read(p.t.Context(), func(e txlog.Entry) error {
		texts = append(texts, string(e.Data))
		return nil
	})
	return texts, info, err
}

func (p *place) said() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failed
}

// TestRestoreUnderTheOwnerIsNoticed restores etcd to a backup, in which the owner is the same or an
// earlier one. The owner stops, and no other one continues the log.
func TestRestoreUnderTheOwnerIsNoticed(t *testing.T) {
	for _, earlier := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := createLog(t)
			log := b.open()
			b.put(log, "one")
			old := b.etcd.Keys()
			if earlier {
				if err := log.Close(); err != nil {
					t.Fatal(err)
				}
				log = b.open()
			}
			b.put(log, "two")
			b.etcd.Restore(old, false)
			b.put(log, "three")
			said := b.said()
			if !errors.Is(said, etcdlog.ErrSetBack) || !errors.Is(said, txlog.ErrFailed) {
				t.Errorf("the owner goes on: %v", said)
			}
			_, err := b.store().Open(t.Context(), txlog.Events{})
			if _, ok := errors.AsType[*txlog.CopyError](err); !ok {
				t.Errorf("the log that was set back is opened: %v", err)
			}
			if texts, info, err := b.read(); err != nil || !info.Copy ||
				!slices.Equal(texts, []string{"one"}) {
				t.Errorf("read %q, %+v, %v", texts, info, err)
			}
		})
	}
}

// TestRestoreWithoutAnOwner: a new token shows in the cluster's id. Without one, only a witness
// knows, and it is asked before anything is changed.
func TestRestoreWithoutAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		b.put(log, "one")
		old := b.etcd.Keys()
		b.put(log, "two")
		reached := log.LSN()
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		b.etcd.Restore(old, false)
		errBehind := errors.New("the log was further")
		for range 3 {
			_, err := b.store().Open(t.Context(), txlog.Events{Admit: func(f txn.Fence) error {
				if f.LSN >= reached || f.Epoch != 1 {
					t.Errorf("to be admitted: %+v; the log was at LSN %d", f, reached)
				}
				return errBehind
			}})
			same := maps.EqualFunc(b.etcd.Keys(), old, slices.Equal)
			if !errors.Is(err, errBehind) || !same {
				t.Errorf("open: %v", err)
			}
		}
		b.etcd.Restore(old, true)
		_, err := b.store().Open(t.Context(), txlog.Events{})
		if _, ok := errors.AsType[*txlog.CopyError](err); !ok {
			t.Errorf("open in another cluster: %v", err)
		}
	})
}

// TestDeposedOwnerAppendsNothing: it has not noticed yet, and the new owner has appended nothing.
func TestDeposedOwnerAppendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		first := b.open()
		b.put(first, "one")
		second := b.open()
		b.put(first, "late")
		if err := b.said(); !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("a deposed owner appends: %v", err)
		}
		b.put(second, "two")
		if texts, _, err := b.read(); err != nil || !slices.Equal(texts, []string{"one", "two"}) {
			t.Errorf("read %q, %v", texts, err)
		}
	})
}

// TestAppendDuringSnapshot: an append on its way names the last frame, which the snapshot replaces.
func TestAppendDuringSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		b.put(log, "one")
		b.put(log, "two")
		w.Before(func() {
			state := slices.Values([]txlog.Record{{Type: 2, Data: []byte("state")}})
			if err := log.Snapshot(log.LSN(), state); err != nil {
				t.Error(err)
			}
		})
		b.put(log, "three")
		texts, _, err := b.read()
		if b.said() != nil || err != nil || !slices.Equal(texts, []string{"state", "three"}) {
			t.Errorf("the log failed with %v; read %q, %v", b.said(), texts, err)
		}
	})
}

// TestFullEtcdLeavesNoSnapshotInDoubt: etcd takes a snapshot as the log's, and answers that it has
// no space. The owner must not take that snapshot for a sign of a restore.
func TestFullEtcdLeavesNoSnapshotInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		state := slices.Values([]txlog.Record{{Type: 2, Data: []byte("state")}})
		b.put(log, "one")
		// The first transaction is that of the only chunk.
		w.Before(func() {
			w.Before(func() {
				b.etcd.Overflow()
				time.AfterFunc(10*time.Second, func() { b.etcd.Fill(false) })
			})
		})
		first := log.Snapshot(log.LSN(), state)
		b.put(log, "two")
		if err := log.Snapshot(log.LSN(), state); err != nil {
			t.Fatalf("the next snapshot fails: %v; the first: %v", err, first)
		}
		b.put(log, "three")
		texts, _, err := b.read()
		if b.said() != nil || err != nil || !slices.Equal(texts, []string{"state", "three"}) {
			t.Errorf("the log failed with %v; read %q, %v", b.said(), texts, err)
		}
	})
}

// TestCloseEndsASnapshotThatWaitsForSpace: an etcd that stays full does not hold up Close.
func TestCloseEndsASnapshotThatWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		b.put(log, "one")
		w.Before(func() { w.Before(func() { b.etcd.Fill(true) }) })
		closed := make(chan error)
		time.AfterFunc(time.Minute, func() { closed <- log.Close() })
		err := log.Snapshot(log.LSN(), slices.Values([]txlog.Record{{Type: 2}}))
		if !errors.Is(err, txlog.ErrClosed) {
			t.Errorf("the snapshot ends with %v", err)
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}

// TestOneOfTwoTakesTheLog: both have read the same owner.
func TestOneOfTwoTakesTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		var logs []*etcdlog.Log
		other := false
		first, err := b.store().Open(t.Context(), txlog.Events{Admit: func(txn.Fence) error {
			if !other {
				other = true
				logs = append(logs, b.open())
			}
			return nil
		}})
		if held, ok := errors.AsType[*txlog.LockedError](err); !ok || held.Host != "here" {
			t.Fatalf("the second of two takes the log too: %v, %v", first, err)
		}
		b.put(logs[0], "one")
		if texts, _, err := b.read(); err != nil || len(texts) != 1 {
			t.Errorf("read %q, %v", texts, err)
		}
	})
}

// TestOwnerWorksWhileItsLogIsRead: what it appends up to the last moment is replayed. If it makes a
// snapshot, it stays the owner.
func TestOwnerWorksWhileItsLogIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		first := b.open()
		b.put(first, "one")
		var texts []string
		open := func(meanwhile func()) (*etcdlog.Log, error) {
			texts = nil
			return b.store().Open(t.Context(), txlog.Events{
				Replay: func(e txlog.Entry) error {
					texts = append(texts, string(e.Data))
					return nil
				},
				Admit: func(txn.Fence) error {
					meanwhile()
					return nil
				},
			})
		}
		_, err := open(func() {
			state := slices.Values([]txlog.Record{{Type: 2, Data: []byte("state")}})
			if err := first.Snapshot(first.LSN(), state); err != nil {
				t.Error(err)
			}
		})
		if !errors.Is(err, txlog.ErrMoved) {
			t.Errorf("open, while the owner replaces what was read: %v", err)
		}
		b.put(first, "two")
		log, err := open(func() { b.put(first, "three") })
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		if want := []string{"state", "two", "three"}; !slices.Equal(texts, want) {
			t.Errorf("replayed %q, not %q", texts, want)
		}
		b.put(log, "four")
		if found, _, err := b.read(); err != nil || len(found) != 4 {
			t.Errorf("read %q, %v", found, err)
		}
	})
}

// TestLateRequestsChangeNothing repeats every transaction that there ever was, in both orders.
func TestLateRequestsChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		var want []string
		check := func() {
			t.Helper()
			for _, w := range b.wires {
				sent := w.Sent()
				for _, t := range sent {
					_, _ = b.etcd.Txn(t)
				}
				for _, t := range slices.Backward(sent) {
					_, _ = b.etcd.Txn(t)
				}
			}
			texts, _, err := b.read()
			twice := b.etcd.Rewritten()
			if err != nil || !slices.Equal(texts, want) || twice != nil {
				t.Fatalf("read %q, want %q: %v; written twice: %q", texts, want, err, twice)
			}
		}
		for epoch := range 3 {
			log := b.open()
			for i := range 4 {
				text := fmt.Sprintf("%d.%d", epoch, i)
				b.put(log, text)
				want = append(want, text)
				check()
				if i%2 == 0 {
					continue
				}
				state := txlog.Record{Type: 2, Data: []byte("up to " + text)}
				err := log.Snapshot(log.LSN(), slices.Values([]txlog.Record{state}))
				if err != nil {
					t.Fatal(err)
				}
				want = []string{string(state.Data)}
				check()
			}
			if err := errors.Join(b.said(), log.Close()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestOwnershipIsReadAfterTheQuestion: a takeover before the question is always seen.
func TestOwnershipIsReadAfterTheQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		log.Confirm(1)
		time.Sleep(time.Minute)
		b.open()
		log.Confirm(2)
		time.Sleep(time.Minute)
		synctest.Wait()
		if !slices.Equal(b.rounds, []uint64{1}) {
			t.Errorf("rounds %v are confirmed, and the log was taken after the first", b.rounds)
		}
		if err := b.said(); !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("those who wait for the second are not told: %v", err)
		}
	})
}

// TestFrameProvesNothingLater: a frame that was written before a takeover, and whose answer comes
// late, does not confirm what was asked after the takeover.
func TestFrameProvesNothingLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		if _, err := log.Append([]txlog.Record{{Type: 1, Data: []byte("one")}}, true); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.Hold(time.Second / 2)
		time.Sleep(time.Second / 10)
		b.open()
		log.Confirm(1)
		time.Sleep(time.Minute)
		synctest.Wait()
		if texts, _, err := b.read(); err != nil || !slices.Equal(texts, []string{"one"}) {
			t.Errorf("read %q, %v", texts, err)
		}
		if len(b.rounds) > 0 {
			t.Errorf("rounds %v are confirmed after a takeover", b.rounds)
		}
	})
}

// TestCompactionIsNamed: a reader that is overtaken by etcd's compaction is told to read again. An
// owner relies on no history.
func TestCompactionIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		for i := range 200 { // More than the first two pages, of which one is read ahead.
			b.put(log, fmt.Sprint(i))
		}
		read := 0
		_, err := b.store().Read(t.Context(), func(txlog.Entry) error {
			if read++; read <= 12 {
				b.put(log, "meanwhile")
			}
			return nil
		})
		if !errors.Is(err, txlog.ErrMoved) || b.said() != nil {
			t.Errorf("read a compacted revision: %v; the owner: %v", err, b.said())
		}
		if texts, _, err := b.read(); err != nil || len(texts) != 212 {
			t.Errorf("read %d texts, %v", len(texts), err)
		}
	})
}

// TestSilenceEndsNothing: without etcd nothing is decided, and nothing fails. New work is refused.
func TestSilenceEndsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		w.Sever()
		b.put(log, "one")
		if err := b.said(); err != nil || log.Reachable() {
			t.Errorf("without etcd: reachable %v, %v", log.Reachable(), err)
		}
		w.Mend()
		b.put(log, "two")
		if texts, _, err := b.read(); err != nil || len(texts) != 2 || !log.Reachable() {
			t.Errorf("read %q, reachable %v, %v", texts, log.Reachable(), err)
		}
		w.Sever()
		if _, err := log.Append(nil, true); err != nil {
			t.Fatal(err)
		}
		if err := log.Close(); !errors.Is(err, txlog.ErrFailed) {
			t.Errorf("closed without etcd, with an append under way: %v", err)
		}
	})
}

// TestDamageIsNamed: whatever is missing or changed, the log is not taken for a shorter one.
func TestDamageIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(keys map[string][]byte, frames []string)
		want   string
	}{
		"a frame is missing": {func(k map[string][]byte, f []string) {
			delete(k, f[2])
		}, "missing"},
		"a flipped bit": {func(k map[string][]byte, f []string) {
			k[f[2]][50] ^= 4
		}, "whole frame"},
		"swapped frames": {func(k map[string][]byte, f []string) {
			k[f[2]], k[f[3]] = k[f[3]], k[f[2]]
		}, "elsewhere"},
		"a chunk is missing": {func(k map[string][]byte, _ []string) {
			maps.DeleteFunc(k, func(key string, _ []byte) bool {
				return strings.Contains(key, "/s/")
			})
		}, "0 chunks of 1"},
		"the snapshot is missing": {func(k map[string][]byte, _ []string) {
			delete(k, "/gavel/bank/snap")
		}, "missing"},
		"the owner is missing": {func(k map[string][]byte, _ []string) {
			delete(k, "/gavel/bank/owner")
		}, "none below"},
		"the identity is missing": {func(k map[string][]byte, _ []string) {
			delete(k, "/gavel/bank/id")
		}, "none below"},
		"a newer format": {func(k map[string][]byte, _ []string) {
			k["/gavel/bank/id"] = []byte(`{"format":2}`)
		}, "format version 2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := createLog(t)
				log := b.open()
				for i := range 6 {
					b.put(log, fmt.Sprint("record ", i, " of some length"))
					if i == 1 {
						state := slices.Values([]txlog.Record{{Type: 2, Data: []byte("state")}})
						if err := log.Snapshot(log.LSN(), state); err != nil {
							t.Fatal(err)
						}
					}
				}
				_ = log.Close()
				keys := maps.Clone(b.etcd.Keys())
				var frames []string
				for _, k := range slices.Sorted(maps.Keys(keys)) {
					if keys[k] = slices.Clone(keys[k]); strings.Contains(k, "/f/") {
						frames = append(frames, k)
					}
				}
				c.damage(keys, frames)
				b.etcd.Restore(keys, false)
				_, err := b.store().Open(t.Context(), txlog.Events{})
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("open: %v; want %q", err, c.want)
				}
				if !maps.EqualFunc(b.etcd.Keys(), keys, slices.Equal) {
					t.Error("a log that cannot be read was changed")
				}
			})
		})
	}
}

// TestOtherClusterIsNotBelieved: the list of endpoints mixes two clusters.
func TestOtherClusterIsNotBelieved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		b.put(log, "one")
		b.etcd.Restore(b.etcd.Keys(), true)
		b.put(log, "two")
		if err := b.said(); !errors.Is(err, etcdlog.ErrOtherCluster) {
			t.Errorf("an answer of another cluster: %v", err)
		}
	})
}

func TestCreateKeepsALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		b.put(b.open(), "one")
		err := b.store().Create(t.Context(), 0xdef, time.Now())
		if texts, info, _ := b.read(); !errors.Is(err, txlog.ErrExists) || len(texts) != 1 ||
			info.ID != 0xabc || info.Frames != 1 {
			t.Errorf("create: %v; read %q, %+v", err, texts, info)
		}
	})
}

// TestDeposedOwnerCannotDisown: the log belongs to a later epoch, which goes on.
func TestDeposedOwnerCannotDisown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		first, second := b.open(), b.open()
		if err := first.Disown(); !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("a deposed owner disowns the log: %v", err)
		}
		b.put(second, "one")
		if _, info, err := b.read(); err != nil || info.Copy || info.Epoch != 2 {
			t.Errorf("read %+v, %v", info, err)
		}
		if err := second.Disown(); err != nil {
			t.Error(err)
		}
		if _, info, err := b.read(); err != nil || !info.Copy {
			t.Errorf("read %+v, %v", info, err)
		}
	})
}
