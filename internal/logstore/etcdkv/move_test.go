//go:build integration || soak

package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	moving  = txn.LogID(0xabc)
	dirName = "/log"
	prefix  = "/bank"
)

// world is a disk and an etcd, between which a log moves.
type world struct {
	disk *vfs.Mem
	etcd *etcdtest.Etcd
	// faults are those of the connections to etcd.
	faults etcdtest.Faults
}

func newWorld(t *testing.T) world {
	t.Helper()
	w := world{disk: vfs.NewMem(), etcd: etcdtest.New()}
	err := txlog.Init(w.disk, dirName, moving, txlog.InitOptions{SegmentSize: txlog.MinSegmentSize})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// after is what a power failure leaves of the disk. etcd loses nothing.
func (w world) after(rng *rand.Rand) world {
	left := world{disk: w.disk.CrashClone(rng), etcd: etcdtest.New()}
	left.etcd.Restore(maps.Clone(w.etcd.Keys()), false)
	return left
}

// counted is a connection that calls before for each transaction.
type counted struct {
	etcdlog.KV
	before func(at string)
}

func (c counted) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	c.before("txn " + t.Then[0].Key)
	return c.KV.Txn(ctx, t)
}

// sites are the directory and the place in etcd. before is called for each step that changes one.
func (w world) sites(before func(at string)) (dir, etcd coordinator.Site) {
	disk := vfs.Hooked(w.disk, func(c vfs.Call) error {
		if slices.Contains(vfs.Mutating(), c.Op) {
			before(fmt.Sprintf("%v %s", c.Op, c.Name))
		}
		return nil
	})
	kv := counted{w.etcd.Connect(w.faults), before}
	return coordinator.Directory{FS: disk, Dir: dirName, SegmentSize: txlog.MinSegmentSize},
		etcdkv.Site{Store: etcdlog.Store{KV: kv, Prefix: prefix, Patience: time.Minute}}
}

func nothing(string) {}

// history is what a log must not lose on its way.
func history() []protocol.Record {
	id, key := txn.NewID(moving, 3), protocol.Key{Hash: [16]byte{1}, Body: [16]byte{2, 15: 9}}
	return []protocol.Record{
		protocol.OpenRecord{Epoch: 1, Host: "h", Version: "v"},
		protocol.RangeRecord{Low: 1, High: 1000},
		protocol.ResourceRecord{RM: 1, Name: "bank", Kind: "kv",
			Identity: txn.Identity{System: 7, Database: 8}},
		protocol.CommitRecord{ID: id, Plan: txn.PlanClassic, Key: key, Label: "transfer",
			Branches: []protocol.CommitBranch{{RM: 1, Branch: 1}}},
	}
}

// live opens the log wherever it can be opened, and returns what it holds and where it ends.
func (w world) live(t *testing.T) (where []string, state []protocol.Record, fence txn.Fence) {
	t.Helper()
	dir, etcd := w.sites(nothing)
	for name, at := range map[string]coordinator.Site{"directory": dir, "etcd": etcd} {
		s, info, err := coordinator.ReadStateFrom(t.Context(), at)
		if errors.Is(err, txlog.ErrNotALog) {
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil || info.Copy {
			continue
		}
		where = append(where, name)
		state = slices.Collect(s.Records())
		fence = txn.Fence{Log: info.ID, Epoch: info.Epoch, LSN: info.Tail}
	}
	return where, state, fence
}

// move moves the log to etcd, or back.
func (w world) move(t *testing.T, back bool, before func(at string)) error {
	from, to := w.sites(before)
	name := "etcd"
	if back {
		from, to, name = to, from, "directory"
	}
	_, err := coordinator.Move(t.Context(), from, to, name)
	return err
}

// arrived wants all of the log at one place.
func (w world) arrived(t *testing.T, at, place string, had []protocol.Record, was txn.Fence) {
	t.Helper()
	where, state, now := w.live(t)
	if !slices.Equal(where, []string{place}) || now.Log != was.Log || now.Epoch < was.Epoch ||
		now.LSN < was.LSN {
		t.Errorf("%s: log %+v is at %q, and was %+v", at, now, where, was)
	}
	// The first record has the epoch.
	if len(state) == 0 || !reflect.DeepEqual(state[1:], had[1:]) {
		t.Errorf("%s: the log has %+v, and had %+v", at, state, had)
	}
}

// write appends records, in an epoch of their own.
func (w world) write(t *testing.T, records []protocol.Record) {
	t.Helper()
	log, err := txlog.Open(txlog.Options{FS: w.disk, Dir: dirName,
		SegmentSize: txlog.MinSegmentSize})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		if _, err := log.Append([]txlog.Record{record.Encode(nil, r)}, true); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestMoveMayBeInterrupted kills a move before each of its steps, in both directions, and repeats
// it: never do two places have the log, and in the end the new one has all of it.
func TestMoveMayBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.write(t, history())
		rng := rand.New(rand.NewPCG(1, 1))
		for round, place := range []string{"etcd", "directory", "etcd", "directory"} {
			_, had, was := w.live(t)
			back, steps := place == "directory", 0
			err := w.move(t, back, func(at string) {
				steps++
				left := w.after(rng)
				at = fmt.Sprintf("round %d, killed at step %d, %s", round, steps, at)
				if where, _, _ := left.live(t); len(where) > 1 {
					t.Errorf("%s: two places have the log", at)
				}
				if err := left.move(t, back, nothing); err != nil {
					t.Errorf("%s: %v", at, err)
					return
				}
				left.arrived(t, at, place, had, was)
			})
			if err != nil || steps < 20 {
				t.Fatalf("round %d: %d steps, %v", round, steps, err)
			}
			w.arrived(t, fmt.Sprintf("round %d", round), place, had, was)
			if err := w.move(t, back, nothing); err != nil {
				t.Errorf("round %d: again: %v", round, err)
			}
			w.arrived(t, fmt.Sprintf("round %d, again", round), place, had, was)
		}
	})
}

// TestMoveOverABadNetwork: requests and replies are lost, come late, and arrive twice.
func TestMoveOverABadNetwork(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.write(t, history())
			w.faults = etcdtest.Usual(seed + 1)
			for _, place := range []string{"etcd", "directory", "etcd"} {
				_, had, was := w.live(t)
				if err := w.move(t, place == "directory", nothing); err != nil {
					t.Fatalf("seed %d, to the %s: %v", seed, place, err)
				}
				time.Sleep(time.Minute) // late requests arrive
				w.arrived(t, fmt.Sprintf("seed %d", seed), place, had, was)
			}
		})
	}
}

// TestOwnerOfAMovedLogIsDeposed: it stood still while the log went to a directory and came back. It
// appends nothing, and does not take the log for one that was set back.
func TestOwnerOfAMovedLogIsDeposed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.write(t, history())
		if err := w.move(t, false, nothing); err != nil {
			t.Fatal(err)
		}
		wire := w.etcd.Connect(etcdtest.Faults{})
		failed := make(chan error, 1)
		log, err := etcdlog.Store{KV: wire, Prefix: prefix}.Open(t.Context(),
			txlog.Events{Failed: func(err error) { failed <- err }})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		wire.Hold(time.Hour)
		time.Sleep(time.Minute)
		for _, back := range []bool{true, false} {
			if err := w.move(t, back, nothing); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-failed; !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("the old owner: %v", err)
		}
		if where, _, _ := w.live(t); !slices.Equal(where, []string{"etcd"}) {
			t.Errorf("the log is at %q", where)
		}
		next, err := etcdlog.Store{KV: w.etcd.Connect(etcdtest.Faults{}),
			Prefix: prefix}.Open(t.Context(), txlog.Events{})
		if err != nil {
			t.Fatal(err)
		}
		if err := next.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestAdoptionInEtcdMayBeInterrupted kills an adoption before each of its steps, and repeats it:
// the old log stays readable as a whole, and a new one has its decisions.
func TestAdoptionInEtcdMayBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.write(t, history())
		if err := w.move(t, false, nothing); err != nil {
			t.Fatal(err)
		}
		_, had, _ := w.live(t)
		adopt := func(w world, at string, before func(string)) {
			_, site := w.sites(before)
			a, err := coordinator.AdoptIn(t.Context(), site)
			if err != nil || a.Old != moving || a.Decisions != 1 {
				t.Errorf("%s: %+v, %v", at, a, err)
				return
			}
			_, _, now := w.live(t)
			old, info, err := coordinator.ReadStateFrom(t.Context(), etcdlog.Store{
				KV: w.etcd.Connect(etcdtest.Faults{}), Prefix: a.Aside})
			if err != nil || now.Log != a.New || !info.Copy ||
				!reflect.DeepEqual(slices.Collect(old.Records()), had) {
				t.Errorf("%s: %+v, and the old log: %+v, %v", at, now, info, err)
			}
		}
		steps, rng := 0, rand.New(rand.NewPCG(1, 1))
		adopt(w, "without a crash", func(at string) {
			steps++
			adopt(w.after(rng), fmt.Sprintf("killed at step %d, %s", steps, at), nothing)
		})
		if steps < 8 {
			t.Errorf("only %d steps", steps)
		}
	})
}

// TestReplacementMayBeInterrupted kills the making of a log that replaces a lost one before each of
// its steps, and repeats it: each time with another id.
func TestReplacementMayBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, place := range []string{"directory", "etcd"} {
			replace := func(w world, at string, before func(string)) {
				site, other := w.sites(before)
				if place == "etcd" {
					site = other
				}
				// It may have been killed when the log was there.
				_, err := coordinator.Replace(t.Context(), site, moving)
				if err != nil && !errors.Is(err, txlog.ErrExists) {
					t.Errorf("%s, %s: %v", place, at, err)
				}
				state, info, err := coordinator.ReadStateFrom(t.Context(), site)
				if err != nil || info.Copy || len(state.Adopted()) != 1 {
					t.Errorf("%s, %s: %+v, %v", place, at, info, err)
				}
			}
			w := world{disk: vfs.NewMem(), etcd: etcdtest.New()}
			steps, rng := 0, rand.New(rand.NewPCG(1, 1))
			replace(w, "without a crash", func(at string) {
				steps++
				replace(w.after(rng), fmt.Sprintf("killed at step %d, %s", steps, at), nothing)
			})
			if steps < 4 {
				t.Errorf("%s: only %d steps", place, steps)
			}
		}
	})
}

// TestLogStaysIfItsNewPlaceIsNoGood: what can be known before is, and nothing is changed.
func TestLogStaysIfItsNewPlaceIsNoGood(t *testing.T) {
	create := func(w world, prefix string) {
		s := etcdlog.Store{KV: w.etcd.Connect(etcdtest.Faults{}), Prefix: prefix}
		if err := s.Create(context.Background(), 1, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		want  error
		spoil func(world)
	}{
		"no space":    {etcdlog.ErrFull, func(w world) { w.etcd.Fill(true) }},
		"old version": {etcdlog.ErrTooOld, func(w world) { w.etcd.SetVersion("3.4.9") }},
		"no etcd":     {etcdlog.ErrUnreachable, func(w world) { w.etcd.Stop(true) }},
		"another log": {txlog.ErrExists, func(w world) { create(w, prefix) }},
		"a log below": {txlog.ErrExists, func(w world) { create(w, prefix+"/a") }},
		"a log whose id is lost": {txlog.ErrExists, func(w world) {
			create(w, prefix)
			keys := w.etcd.Keys()
			maps.DeleteFunc(keys, func(key string, _ []byte) bool {
				return strings.HasSuffix(key, "/id")
			})
			w.etcd.Restore(keys, false)
		}},
		"in use itself": {nil, func(world) {}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.write(t, history())
			c.spoil(w)
			before := w.etcd.Keys()
			if c.want == nil {
				log, err := txlog.Open(txlog.Options{FS: w.disk, Dir: dirName,
					SegmentSize: txlog.MinSegmentSize})
				if err != nil {
					t.Fatal(err)
				}
				defer log.Close()
			}
			err := w.move(t, false, nothing)
			if _, locked := errors.AsType[*txlog.LockedError](err); locked != (c.want == nil) ||
				!locked && !errors.Is(err, c.want) {
				t.Errorf("%s: %v", name, err)
			}
			_, info, err := coordinator.ReadState(w.disk, dirName)
			if err != nil || info.ID != moving ||
				!maps.EqualFunc(w.etcd.Keys(), before, slices.Equal) {
				t.Errorf("%s: %+v, %v; etcd has %q", name, info, err, w.etcd.Keys())
			}
		})
	}
}

// TestLeftFilesDoNotComeBack: a log that was moved and is lost at its new place is not made again
// of what the old place has.
func TestLeftFilesDoNotComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.write(t, history())
		if err := w.move(t, false, nothing); err != nil {
			t.Fatal(err)
		}
		w.etcd.Restore(nil, false)
		err := w.move(t, false, nothing)
		if _, away := errors.AsType[*txlog.AwayError](err); !away || len(w.etcd.Keys()) > 0 {
			t.Errorf("%v; etcd has %q", err, w.etcd.Keys())
		}
	})
}
