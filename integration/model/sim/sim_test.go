package sim

import (
	"flag"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// The sizes of a run in which every kind of fault must have happened.
const (
	usualBare = 5_000
	usualFull = 1_000
)

var (
	seedFlag     = flag.Uint64("sim.seed", 1, "the first fixed seed, or the one to replay")
	worldFlag    = flag.String("sim.world", "full", "the kind of world to replay: full or bare")
	bareFlag     = flag.Int("sim.bare", usualBare, "how many bare worlds are played")
	fullFlag     = flag.Int("sim.full", usualFull, "how many full worlds are played")
	durationFlag = flag.Duration("sim.duration", 0, "how long fresh seeds are played, at least")
)

// TestMain lets the collector wait, because a world makes much garbage and keeps little.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	testmain.Run(m)
}

// TestReplay tells the history of one world.
func TestReplay(t *testing.T) {
	r := play(*seedFlag, *worldFlag == "full", noFlaw, blank(), t.Output())
	if r.broken != nil {
		t.Error(r)
	}
}

// TestQuickWorlds plays the seeds that follow the seeds of TestFixedWorlds.
func TestQuickWorlds(t *testing.T) {
	batch{first: 1 + usualBare, worlds: 2000}.played(t)
	batch{full: true, first: 1 + usualFull, worlds: 200}.played(t)
}

// TestRareWorlds plays seeds that have broken a promise, and that few others are like.
func TestRareWorlds(t *testing.T) {
	for what, r := range map[string]report{
		"an order arrives twice":                 {seed: 15047877459831, full: true},
		"a Begin waits until the disk has room":  {seed: 13396920051116, full: true},
		"a reply waits for its confirmation":     {seed: 10524717914825, full: true},
		"a calm world has many parts":            {seed: 10842800897371},
		"a backup answers just after a failover": {seed: 4498998648009},
		"the old primary's answer comes late":    {seed: 11555198927676},
	} {
		if r = play(r.seed, r.full, noFlaw, blank(), nil); r.broken != nil {
			t.Errorf("%s: %v", what, r)
		}
	}
}

// played plays a batch on all processors, says what has happened in it, and reports the broken
// world with the lowest seed.
func (b batch) played(t *testing.T) outcome {
	t.Helper()
	b.workers = runtime.GOMAXPROCS(0)
	began := time.Now()
	o := b.run()
	t.Logf("sim: %d %s worlds from seed %d, %.0f a second, at rest %.1f s after the faults: %s",
		o.worlds, report{full: b.full}.world(), b.first,
		float64(o.worlds)/time.Since(began).Seconds(), float64(o.rest)/1e9, &o.count)
	if o.broken != nil {
		t.Error(o.broken)
	}
	return o
}

// TestSameSeedSameWorld: a world depends on nothing but its seed.
func TestSameSeedSameWorld(t *testing.T) {
	processors := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(processors)
	for _, full := range []bool{false, true} {
		b := batch{full: full, first: 1000, worlds: 60}
		sums := map[uint64]bool{}
		for i := range uint64(60) {
			sums[play(1000+i, full, noFlaw, blank(), nil).sum] = true
		}
		if len(sums) != 60 {
			t.Errorf("60 seeds make %d different worlds", len(sums))
		}
		var all []uint64
		for _, n := range []int{1, 4} {
			runtime.GOMAXPROCS(n)
			b.workers = n
			o := b.run()
			if o.broken != nil {
				t.Fatal(o.broken)
			}
			all = append(all, o.sum)
		}
		want := uint64(0)
		for sum := range sums {
			want += sum
		}
		if all[0] != want || all[1] != want {
			t.Errorf("the same seeds give %x, %x and %x", want, all[0], all[1])
		}
	}
}
