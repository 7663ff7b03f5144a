package owners

import (
	"flag"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// usual is the size of a run in which every kind of fault must have happened.
const usual = 1000

var (
	seedFlag     = flag.Uint64("sim.seed", 1, "the first fixed seed, or the one to replay")
	worldsFlag   = flag.Int("sim.worlds", usual, "how many worlds are played")
	durationFlag = flag.Duration("sim.duration", 0, "how long fresh seeds are played, at least")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	testmain.Run(m)
}

// report is what has become of a world.
type report struct {
	seed   uint64
	sum    uint64
	tally  tally
	broken string
}

// play runs the world of a seed from its beginning to its end. Out, if not nil, gets its history.
func play(t *testing.T, seed uint64, out io.Writer) report {
	return playWith(t, seed, out, "")
}

func playWith(t *testing.T, seed uint64, out io.Writer, f flaw) (r report) {
	defer func() {
		if p := recover(); p != nil {
			panic(fmt.Sprintf("seed %d: %v", seed, p))
		}
	}()
	var calls []locks.Call
	var setBack bool
	synctest.Test(t, func(*testing.T) {
		w := newWorld(seed, out)
		w.flaw = f
		w.run()
		r = report{seed: seed, sum: w.sum, tally: w.tally, broken: w.broken}
		calls, setBack = w.locks.Calls(), w.setBack() || w.copy != nil
	})
	if r.broken == "" {
		r.broken = locks.Judge(calls, setBack)
	}
	return r
}

// TestReplay tells the history of one world.
func TestReplay(t *testing.T) {
	if r := play(t, *seedFlag, t.Output()); r.broken != "" {
		t.Error(r.broken)
	}
}

// TestRareWorlds plays seeds that have broken a promise, and that few others are like.
func TestRareWorlds(t *testing.T) {
	for what, seed := range map[string]uint64{
		"a lease ends while etcd is full, and the owner dies": 9961474410186,
		"a lease ends at an owner that is then deposed":       12711231066965,
		"etcd fills up while a snapshot is published":         6744628305858,
		"the first Hello of a restored log is lost":           14102240174712,
		"an epoch of a lost number catches up as it opens":    7443397811212,
	} {
		if r := play(t, seed, nil); r.broken != "" {
			t.Errorf("%s, seed %d: %s", what, seed, r.broken)
		}
	}
}

// outcome is what many worlds have come to.
type outcome struct {
	mu     sync.Mutex
	worlds int
	tally  tally
	sum    uint64
	broken *report
}

// seedOf is the seed of the nth world of a run. Every fourth one has its log in PostgreSQL.
func seedOf(first uint64, n int) uint64 {
	if n%4 == 3 {
		first += onPostgres
	}
	return first + uint64(n)
}

// played plays seeds in a row on all processors, and reports the broken one with the lowest seed.
func played(t *testing.T, first uint64, worlds int) *outcome {
	var all outcome
	began := time.Now()
	workers := runtime.GOMAXPROCS(0)
	t.Run("worlds", func(t *testing.T) {
		for n := range workers {
			t.Run(fmt.Sprint(n), func(t *testing.T) {
				t.Parallel()
				for i := n; i < worlds && all.good(); i += workers {
					all.add(play(t, seedOf(first, i), nil))
				}
			})
		}
	})
	t.Logf("sim: %d shared worlds from seed %d, %.0f a second: %s", all.worlds, first,
		float64(all.worlds)/time.Since(began).Seconds(), &all.tally)
	if b := all.broken; b != nil {
		t.Errorf("seed %d: %s\n\tgo test ./integration/model/sim/owners "+
			"-run TestReplay -v -sim.seed=%d", b.seed, b.broken, b.seed)
	}
	return &all
}

func (o *outcome) good() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.broken == nil
}

func (o *outcome) add(r report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.worlds++
	o.tally.add(&r.tally)
	o.sum += r.sum
	if r.broken != "" && (o.broken == nil || r.seed < o.broken.seed) {
		o.broken = &r
	}
}

// TestQuickWorlds plays seeds that follow the seeds of the gate's tests.
func TestQuickWorlds(t *testing.T) {
	played(t, 1+usual, 50)
	played(t, withAdoption+1+usual, 5)
}

// TestSameSeedSameWorld: a world depends on nothing but its seed.
func TestSameSeedSameWorld(t *testing.T) {
	sums, worlds := map[uint64]bool{}, 20
	for n := range worlds {
		seed := seedOf(0, n)
		first, second := play(t, seed, nil), play(t, seed, nil)
		if first.sum != second.sum {
			t.Errorf("seed %d makes two worlds: %x and %x", seed, first.sum, second.sum)
		}
		sums[first.sum] = true
	}
	if len(sums) != worlds {
		t.Errorf("%d seeds make %d different worlds", worlds, len(sums))
	}
}
