package coordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// tableless is a place that cannot have tables of keys, like etcd.
type tableless struct{ Site }

func (w *world) directory(dir string) Site {
	return Directory{FS: w.disk, Dir: dir, SegmentSize: txlog.MinSegmentSize}
}

// movedTo moves the log of w.
func (w *world) movedTo(to Site) error {
	_, err := Move(w.t.Context(), w.directory(logDir), to, "elsewhere")
	return err
}

// TestMovedLogKeepsItsKeys: those of its tables too, whether the new place can have tables or not.
// What was decided is finished there, and what was not is rolled back.
func TestMovedLogKeepsItsKeys(t *testing.T) {
	testMovedLogKeepsItsKeys(t, func(s Site) Site { return s })
	testMovedLogKeepsItsKeys(t, func(s Site) Site { return tableless{s} })
}

func testMovedLogKeepsItsKeys(t *testing.T, wrap func(Site) Site) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory)
		var ids []txn.ID
		for i := range 20 {
			ids = append(ids, w.once(c, fmt.Sprint("order ", i)))
		}
		epoch := c.Epoch() + 1
		if err := c.Close(); err != nil || len(w.tables()) == 0 {
			t.Fatalf("closed with the tables %q: %v", w.tables(), err)
		}
		decided, undecided := w.inDoubt()
		if err := w.movedTo(wrap(w.directory("/elsewhere"))); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(t.Context(), w.config()); !errors.Is(err, txlog.ErrNotALog) {
			t.Errorf("the old place opens: %v", err)
		}
		c = w.open(func(cfg *Config) { cfg.Dir = "/elsewhere" })
		if c.LogID() != w.log || c.Epoch() != epoch+1 {
			t.Errorf("log %v, epoch %d, and before it was %v, %d", c.LogID(), c.Epoch(), w.log,
				epoch)
		}
		for i, id := range ids {
			w.used(c, fmt.Sprint("order ", i), id)
		}
		w.settled()
		for id, want := range map[txn.ID]txn.Outcome{decided: txn.OutcomeCommitted,
			undecided: txn.OutcomeRolledBack} {
			if r, err := c.Outcome(t.Context(), id); err != nil || r.Outcome != want {
				t.Errorf("want %v: %+v, %v", want, r, err)
			}
		}
	})
}

// TestTooManyKeysStay: a log with more keys than can be held elsewhere is not touched.
func TestTooManyKeysStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		entries := make([]keytable.Entry, MaxKeysWithoutTables+1)
		for i := range entries {
			binary.BigEndian.PutUint64(entries[i].Key[:], uint64(i)*0x9e3779b97f4a7c15)
			entries[i].Seq = txn.Seq(i + 1)
		}
		n := uint64(len(entries))
		tables, _ := keytable.Open(w.disk, logDir, w.log, nil)
		if err := errors.Join(tables.Add(1, entries, nil), tables.Close()); err != nil {
			t.Fatal(err)
		}
		log, err := txlog.Open(txlog.Options{FS: w.disk, Dir: logDir,
			SegmentSize: txlog.MinSegmentSize})
		if err != nil {
			t.Fatal(err)
		}
		_, err = log.Append([]txlog.Record{
			record.Encode(nil, protocol.RangeRecord{Low: 1, High: txn.Seq(n) + 2}),
			record.Encode(nil, protocol.TableRecord{Number: 1, Keys: n, Last: txn.Seq(n)})}, true)
		if err := errors.Join(err, log.Close()); err != nil {
			t.Fatal(err)
		}
		err = w.movedTo(tableless{w.directory("/elsewhere")})
		if !errors.Is(err, ErrManyKeys) {
			t.Errorf("%d keys move: %v", n, err)
		}
		if state, _, err := ReadState(w.disk, logDir); err != nil || state.Keys() != int(n) {
			t.Errorf("%v", err)
		}
	})
}
