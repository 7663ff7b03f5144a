//go:build integration || soak

package cluster_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestFaults: whatever breaks, no transfer is lost or applied in part, and nothing stays in doubt.
func TestFaults(t *testing.T) {
	rounds, seed := setting(t, "GAVEL_KILLS", len(faults())), setting(t, "GAVEL_SEED", 1)
	dice := rand.New(rand.NewPCG(uint64(seed), 0))
	b := openBank(t)
	all, count := faults(), map[string]int{}
	for i := range rounds {
		// Each of them comes once before one comes again.
		if i%len(all) == 0 {
			dice.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		}
		f := all[i%len(all)]
		b.round(t, fmt.Sprintf("round %d, %s", i+1, f.name), func() (func() error, error) {
			return f.strike(t, dice)
		}, func() { last(t.Context(), dice) })
		if t.Failed() {
			t.Fatalf("GAVEL_SEED=%d", seed)
		}
		count[f.name]++
	}
	var text []string
	for _, name := range slices.Sorted(maps.Keys(count)) {
		text = append(text, fmt.Sprintf("%s=%d", name, count[name]))
	}
	t.Logf("cluster: %d commits; %s", b.committed.Load(), strings.Join(text, ", "))
}

// round has a fault strike while transfers run, and compares everything after it.
func (b *bank) round(
	t *testing.T, name string, strike func() (func() error, error), last func(),
) {
	t.Helper()
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		b.work(t.Context(), stop)
	}()
	b.progress(t, "before "+name)
	end, err := strike()
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	last()
	if err := end(); err != nil {
		t.Fatalf("%s: end: %v", name, err)
	}
	b.progress(t, "after "+name)
	close(stop)
	<-done
	b.judge(t, name)
}

func setting(t *testing.T, name string, value int) int {
	t.Helper()
	if text := os.Getenv(name); text != "" {
		var err error
		if value, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}
	return value
}
