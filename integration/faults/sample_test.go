//go:build integration || soak

package faults_test

import (
	"cmp"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func isFullRun() bool { return os.Getenv("GAVEL_FULL") != "" }

// countFaults returns GAVEL_KILLS, or the default.
func countFaults(t *testing.T, byDefault int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("GAVEL_KILLS"), strconv.Itoa(byDefault)))
	rig.Must(t, err)
	return n
}

// newRandom depends on the seed and on the test's name.
func newRandom(t *testing.T) *rand.Rand {
	return rand.New(rand.NewPCG(testmain.Seed(), uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
}

func pickOne[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

// drawEvenly returns n elements in random order. Each occurs once before any occurs again.
func drawEvenly[T any](random *rand.Rand, all []T, n int) (drawn []T) {
	for len(drawn) < n {
		for _, i := range random.Perm(len(all)) {
			drawn = append(drawn, all[i])
		}
	}
	return drawn[:n]
}

// drawSample returns n different elements, or all elements in a full run.
func drawSample[T any](random *rand.Rand, n int, all ...T) []T {
	if isFullRun() {
		n = len(all)
	}
	return drawEvenly(random, all, min(n, len(all)))
}

func TestSamplesAreDrawn(t *testing.T) {
	t.Setenv("GAVEL_FULL", "")
	if got := drawSample(newRandom(t), 2, 1, 2, 3, 4); len(got) != 2 || got[0] == got[1] {
		t.Errorf("a sample of two: %v", got)
	}
	t.Setenv("GAVEL_FULL", "1")
	if got := drawSample(newRandom(t), 2, 1, 2, 3, 4); len(got) != 4 {
		t.Errorf("a full run: %v", got)
	}
}

func TestScheduleHitsEveryCellAsOften(t *testing.T) {
	draw := func(seed string) []int {
		t.Setenv("GAVEL_SEED", seed)
		return drawEvenly(newRandom(t), []int{1, 2, 3}, 9)
	}
	got := slices.Sorted(slices.Values(draw("1")))
	if !slices.Equal(got, []int{1, 1, 1, 2, 2, 2, 3, 3, 3}) {
		t.Errorf("three rounds have %v", got)
	}
	if !slices.Equal(draw("1"), draw("1")) || slices.Equal(draw("1"), draw("2")) {
		t.Error("the seed does not decide the order")
	}
}
