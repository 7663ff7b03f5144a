//go:build integration || soak

package dev

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestFooterStaysBelowOtherLines(t *testing.T) {
	var screen strings.Builder
	f := &footer{out: &screen, width: func() int { return 6 }}
	fmt.Fprintln(f, "first")
	f.set("one")
	f.set("one")
	fmt.Fprintln(f, "second")
	f.set("100 200")
	f.finish()
	fmt.Fprintln(f, "third")
	const want = "first\n" + eraseLine + "one" + eraseLine + "second\none" + eraseLine +
		"100 \nthird\n"
	if screen.String() != want {
		t.Errorf("got %q, want %q", &screen, want)
	}
}

// TestPulseMovesMoneyThereAndBack: no till runs out of it.
func TestPulseMovesMoneyThereAndBack(t *testing.T) {
	sum := 0
	for n := range 100 * maxAmount {
		if sum += nthAmount(n); sum <= -openingBalance || sum >= openingBalance {
			t.Fatalf("after %d transfers, %d has moved", n+1, sum)
		}
	}
	if sum != 0 {
		t.Errorf("whole turns add up to %d", sum)
	}
}

// TestPulseTimesTheNextTransfer that began after the end of a process.
func TestPulseTimesTheNextTransfer(t *testing.T) {
	var p trafficStats
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	p.recordFailure(at(10))
	p.recordFailure(at(12))
	if _, first := p.recordTransfer([2]int{1, 2}, at(9), at(13)); first {
		t.Error("a transfer counts that began before")
	}
	after, first := p.recordTransfer([2]int{3, 4}, at(14), at(16))
	if !first || after != 6*time.Second {
		t.Errorf("%v, %v", after, first)
	}
	if _, first := p.recordTransfer([2]int{3, 4}, at(17), at(18)); first {
		t.Error("there are two first transfers")
	}
	if got := p.summary(at(18)); got != "3 + 4 = 7, 3 transfers" {
		t.Error(got)
	}
	if got := p.summary(at(20)); got != "3 + 4 = 7, waiting for 2s" {
		t.Error(got)
	}
}
