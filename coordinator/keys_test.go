package coordinator

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// keyed begins a transaction with a key at database a.
func (w *world) keyed(c *Coordinator, key, body string) (txn.Begun, error) {
	return c.Begin(w.t.Context(), txn.BeginRequest{Resources: []string{"a"}, Key: key,
		Body: []byte(body)})
}

// once commits a transaction with a new key.
func (w *world) once(c *Coordinator, key string) txn.ID {
	w.t.Helper()
	b, err := w.keyed(c, key, "body")
	if err != nil || b.Existing != nil {
		w.t.Fatalf("%s: %+v, %v", key, b, err)
	}
	vote := w.dbs["a"].prepare(b.Branches[0].Name)
	w.commit(c, b.ID, []txn.BranchVote{vote}, txn.AckApplied)
	// A snapshot may be written by now, and the next transactions would not wait for it.
	synctest.Wait()
	return b.ID
}

// used wants a key to stand for a committed transaction.
func (w *world) used(c *Coordinator, key string, id txn.ID) {
	w.t.Helper()
	b, err := w.keyed(c, key, "body")
	if err != nil || b.ID != id || b.Existing == nil ||
		b.Existing.Outcome != txn.OutcomeCommitted {
		w.t.Fatalf("%s stands for %+v, %v, want %s", key, b, err, id)
	}
	if _, err := w.keyed(c, key, "other"); txn.ReasonOf(err) != txn.ReasonKeyReused {
		w.t.Fatalf("%s with another body: %v", key, err)
	}
}

// tables are the files with keys in the log's directory.
func (w *world) tables() (names []string) {
	w.t.Helper()
	all, err := w.disk.List(logDir)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, name := range all {
		if _, ok := keytable.ParseName(name); ok {
			names = append(names, name)
		}
	}
	return names
}

func fewInMemory(cfg *Config) { cfg.KeysInMemory = 8 }

// TestKeysCountWhereverTheyAre: in memory, on their way, in small and in merged tables, and after
// each kind of end.
func TestKeysCountWhereverTheyAre(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory)
		ids := map[string]txn.ID{}
		for i := range 400 {
			key := fmt.Sprint("order ", i)
			ids[key] = w.once(c, key)
			old := fmt.Sprint("order ", i*i%(i+1))
			w.used(c, old, ids[old])
			switch i {
			case 100:
				c.Close()
				c = w.open(fewInMemory)
			case 200, 300:
				left := w.disk.KillClone()
				c.Close()
				w.disk = left
				c = w.open(fewInMemory)
			}
		}
		for key, id := range ids {
			w.used(c, key, id)
		}
		if n := len(w.tables()); n < 3 || n > 40 {
			t.Errorf("%d tables", n)
		}
		if k, err := c.Keys(t.Context()); err != nil || k.Retained < 400 || k.Retained > 420 {
			t.Errorf("%+v, %v", k, err)
		}
	})
}

// TestKeysStayFlat: what is retained follows the retention, on the disk too, and all of it is given
// back.
func TestKeysStayFlat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory, func(cfg *Config) { cfg.Retention = time.Minute })
		most, files := 0, 0
		for i := range 1200 {
			w.once(c, fmt.Sprint("order ", i))
			time.Sleep(500 * time.Millisecond)
			k, err := c.Keys(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			most, files = max(most, k.Retained), max(files, len(w.tables()))
		}
		// A minute has 120 keys, and a merged table goes as a whole.
		if most < 120 || most > 300 || files > 36 {
			t.Errorf("up to %d keys and %d files", most, files)
		}
		time.Sleep(5 * time.Minute)
		k, err := c.Keys(t.Context())
		if err != nil || k.Retained != 0 || len(w.tables()) != 0 {
			t.Errorf("in the end there are %+v, %q, %v", k, w.tables(), err)
		}
		w.once(c, "order 0")
	})
}

// TestKeysNearTheirLimit: people are told once, before anything is refused.
func TestKeysNearTheirLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory, func(cfg *Config) { cfg.MaxKeys = 50 })
		warnings := func() (n int) {
			for _, line := range w.journal.lines(t) {
				if strings.HasPrefix(line["msg"].(string), "the log holds almost as many") {
					n++
				}
			}
			return n
		}
		for i := range 50 {
			k, err := c.Keys(t.Context())
			if err != nil || k.Limit != 50 || k.High() != (i >= 40) {
				t.Fatalf("%d keys: %+v, %v", i, k, err)
			}
			if i == 39 && warnings() != 0 {
				t.Error("a warning before the time")
			}
			w.once(c, fmt.Sprint("order ", i))
		}
		if n := warnings(); n != 1 {
			t.Errorf("%d warnings", n)
		}
		_, err := w.keyed(c, "one too many", "")
		if txn.ReasonOf(err) != txn.ReasonOverloaded || !strings.Contains(err.Error(), "50 is") {
			t.Errorf("beyond the limit: %v", err)
		}
		id, votes := w.begun(c)
		w.commit(c, id, votes, txn.AckApplied)
	})
}

// TestMissingTableOfKeys: a request that may have been made before is refused, the others go on,
// and all is well when the file is back.
func TestMissingTableOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory)
		first := w.once(c, "order 0")
		for i := range 20 {
			w.once(c, fmt.Sprint("order ", i+1))
		}
		c.Close()
		w.faulty()
		name := filepath.Join(logDir, w.tables()[0])
		if err := w.disk.Rename(name, "/aside"); err != nil {
			t.Fatal(err)
		}
		w.faulty(filepath.Base(name))
		c = w.open(fewInMemory)
		if k, err := c.Keys(t.Context()); err != nil || k.Err == nil {
			t.Errorf("nobody is told: %+v, %v", k, err)
		}
		_, err := w.keyed(c, "new", "")
		if txn.ReasonOf(err) != txn.ReasonFailed || !strings.Contains(err.Error(), "is missing") {
			t.Errorf("a new key: %v", err)
		}
		id, votes := w.begun(c)
		w.commit(c, id, votes, txn.AckApplied)
		if err := w.disk.Rename("/aside", name); err != nil {
			t.Fatal(err)
		}
		w.used(c, "order 0", first)
		if k, err := c.Keys(t.Context()); err != nil || k.Err != nil {
			t.Errorf("%+v, %v", k, err)
		}
	})
}

// faulty wants these files to be all that is wrong with the retained keys.
func (w *world) faulty(files ...string) {
	w.t.Helper()
	read := int64(0)
	faults, err := VerifyKeys(w.disk, logDir, func(done, _ int64) { read = done })
	var names []string
	for _, f := range faults {
		names = append(names, f.File)
	}
	if err != nil || !slices.Equal(names, files) || read == 0 {
		w.t.Errorf("%d bytes of keys are read, with faults %v, %v", read, faults, err)
	}
}

// TestKeysOutliveAFullDisk: while no table can be written the keys stay in memory, up to a limit.
func TestKeysOutliveAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var full atomic.Bool
		full.Store(true)
		fs := vfs.Hooked(w.disk, func(call vfs.Call) error {
			if full.Load() && call.Op == vfs.OpWrite &&
				filepath.Base(call.Name) == keytable.Scratch {
				return syscall.ENOSPC
			}
			return nil
		})
		c := w.open(fewInMemory, func(cfg *Config) { cfg.FS = fs })
		var ids []txn.ID
		for i := range 32 {
			ids = append(ids, w.once(c, fmt.Sprint("order ", i)))
		}
		if _, err := w.keyed(c, "more", ""); txn.ReasonOf(err) != txn.ReasonOverloaded {
			t.Errorf("beyond the limit: %v", err)
		}
		synctest.Wait()
		full.Store(false)
		time.Sleep(10 * time.Minute)
		w.once(c, "more")
		for i, id := range ids {
			w.used(c, fmt.Sprint("order ", i), id)
		}
		if len(w.tables()) == 0 {
			t.Error("there is no table although there is space")
		}
	})
}

// powerCut ends what a dead machine would have done, from the nth change of its disk on.
type powerCut struct {
	mu    sync.Mutex
	disk  *vfs.Mem
	after int
	left  *vfs.Mem
}

var errPower = errors.New("the power is cut")

func (p *powerCut) hook(call vfs.Call) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left == nil && p.after > 0 && slices.Contains(vfs.Mutating(), call.Op) {
		if p.after--; p.after == 0 {
			p.left = p.disk.CrashClone(rand.New(rand.NewPCG(1, 1)))
		}
	}
	if p.left != nil {
		return errPower
	}
	return nil
}

// cutAfter cuts the power after so many more changes.
func (p *powerCut) cutAfter(changes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.after = changes
}

// wreck is what is left of the disk, or nil as long as there is power.
func (p *powerCut) wreck() *vfs.Mem {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.left
}

// TestCrashWhileKeysMove cuts the power at each change of the disk while keys move into a table,
// which a snapshot then names, and small tables are merged. No key of a commit that was
// acknowledged is forgotten.
func TestCrashWhileKeysMove(t *testing.T) {
	changes := 0
	for cut := 1; ; cut++ {
		over := false
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			power := &powerCut{disk: w.disk}
			few := func(cfg *Config) { cfg.KeysInMemory = 1 }
			c := w.open(few, func(cfg *Config) { cfg.FS = vfs.Hooked(w.disk, power.hook) })
			var ids []txn.ID
			// The sixteenth table is a merged one.
			for i := range 15 {
				ids = append(ids, w.once(c, fmt.Sprint("order ", i)))
			}
			power.cutAfter(cut)
			for i := 15; i < 18 && power.wreck() == nil; i++ {
				b, err := w.keyed(c, fmt.Sprint("order ", i), "body")
				if err != nil {
					break
				}
				vote := w.dbs["a"].prepare(b.Branches[0].Name)
				r, err := c.Commit(t.Context(),
					txn.CommitRequest{ID: b.ID, Votes: []txn.BranchVote{vote}})
				synctest.Wait()
				if err == nil && r.Outcome == txn.OutcomeCommitted {
					ids = append(ids, b.ID)
				}
			}
			left := power.wreck()
			if over = left == nil; over {
				return
			}
			c.Close()
			w.disk = left
			c = w.open(few)
			for i, id := range ids {
				w.used(c, fmt.Sprint("order ", i), id)
			}
		})
		if over || t.Failed() {
			break
		}
		changes++
	}
	if changes < 50 && !t.Failed() {
		t.Errorf("only %d changes", changes)
	}
}

// TestAdoptedKeysStayBehind: the tables go aside with the log whose keys they are, and can be read
// there.
func TestAdoptedKeysStayBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory)
		for i := range 20 {
			w.once(c, fmt.Sprint("order ", i))
		}
		c.Close()
		had := w.tables()
		a, err := Adopt(w.disk, logDir)
		if err != nil {
			t.Fatal(err)
		}
		aside, err := w.disk.List(a.Aside)
		if err != nil || len(had) == 0 || len(w.tables()) != 0 || !slices.Contains(aside, had[0]) {
			t.Errorf("%q went to %q, %v", had, aside, err)
		}
		if faults, err := VerifyKeys(w.disk, a.Aside, nil); err != nil || len(faults) != 0 {
			t.Errorf("%v, %v", faults, err)
		}
		w.once(w.open(fewInMemory), "order 0")
	})
}

// TestMergedButNotNamed: small tables were merged, and the snapshot that was to name the merged one
// finds no space. The log goes on with the small ones, and so do the questions.
func TestMergedButNotNamed(t *testing.T) {
	for first := 12; first < 18; first++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			var full atomic.Bool
			fs := vfs.Hooked(w.disk, func(call vfs.Call) error {
				if full.Load() && call.Op == vfs.OpTruncate {
					return syscall.ENOSPC
				}
				return nil
			})
			c := w.open(func(cfg *Config) { cfg.FS, cfg.KeysInMemory = fs, 1 })
			var ids []txn.ID
			for i := range 22 {
				full.Store(i >= first && i < first+3)
				if i >= first+3 {
					time.Sleep(time.Minute)
				}
				ids = append(ids, w.once(c, fmt.Sprint("order ", i)))
				for i, id := range ids {
					w.used(c, fmt.Sprint("order ", i), id)
				}
			}
		})
	}
}

func TestKeyTablesSurviveChdir(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	if err := txlog.Init(vfs.OS(), "log", 1, txlog.InitOptions{}); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open(fewInMemory, func(cfg *Config) { cfg.FS, cfg.Dir = nil, "log" })
		t.Chdir(t.TempDir())
		for i := range 40 {
			w.once(c, fmt.Sprint("order ", i))
		}
		names, err := vfs.OS().List(filepath.Join(home, "log"))
		if !slices.ContainsFunc(names, func(name string) bool {
			_, isTable := keytable.ParseName(name)
			return isTable
		}) {
			t.Errorf("no key table among %q: %v", names, err)
		}
	})
}
