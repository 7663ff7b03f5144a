package core

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// wideDriver drives a core with these resources, and the usual limits.
func wideDriver(t *testing.T, all []Resource, bend func(*Call, *Answer)) *driver {
	d := &driver{t: t, log: &paper{}, bend: bend}
	d.core = New(protocol.NewState(7), d.log, Config{Resources: all, Workers: 2, SweepEvery: 1e9,
		SnapshotEvery: 1 << 40, Rand: rand.New(rand.NewPCG(1, 0)), Slow: 1e9}, 0)
	d.run()
	return d
}

// TestIdleResourcesCostNothing: a transaction at two resources makes the core look at as many
// queues with two resources as with a hundred.
func TestIdleResourcesCostNothing(t *testing.T) {
	looks := func(resources int) (n int) {
		all := make([]Resource, resources)
		for i := range all {
			all[i].Name = fmt.Sprintf("%c%d", 'a'+i%2, i)
		}
		d := wideDriver(t, all, straight)
		d.commit(d.begin("a0", "b1"))
		for more := true; more; more = d.step() {
			d.core.scheduler.wakeDue(d.now)
			n += len(d.core.scheduler.awake)
		}
		return n
	}
	if few, many := looks(2), looks(100); few == 0 || many != few {
		t.Errorf("%d looks with 2 resources, %d with 100", few, many)
	}
}

// TestEveryResourceIsLookedAt: a resource without any transaction is listed again and again.
func TestEveryResourceIsLookedAt(t *testing.T) {
	d := newDriver(t, 1)
	for range 5 {
		before := d.asked("b", List)
		d.tick(1e9)
		if n := d.asked("b", List) - before; n != 1 {
			t.Fatalf("%d listings in a second", n)
		}
	}
}
