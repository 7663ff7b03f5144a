package console

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// TestTimelineKeepsTheOrder: what happened later is never further left, whatever the times, and
// nothing leaves the drawing.
func TestTimelineKeepsTheOrder(t *testing.T) {
	d := stuck(1)
	for _, scale := range []time.Duration{1, time.Microsecond, time.Hour} {
		scaled := d
		scaled.Steps = nil
		for _, s := range d.Steps {
			s.Start, s.Took = s.Start/time.Millisecond*scale, s.Took/time.Millisecond*scale
			scaled.Steps = append(scaled.Steps, s)
		}
		drawn := layoutTimeline(scaled)
		if len(drawn.Lines) != 3 || len(drawn.Steps) != len(d.Steps) {
			t.Fatalf("%d lines, %d steps", len(drawn.Lines), len(drawn.Steps))
		}
		for _, l := range drawn.Lines {
			for i, b := range l.Bars {
				if b.X < nameWidth || b.X+b.Width > timelineWidth {
					t.Errorf("%s: %+v leaves the drawing", l.Name, b)
				}
				if i > 0 && b.X < l.Bars[i-1].X {
					t.Errorf("%s: %s is before %s", l.Name, b.Word(), l.Bars[i-1].Word())
				}
			}
		}
	}
	lines := layoutTimeline(d).Lines
	if failed := lines[1].Bars[1]; failed.Text != "✕ commit, 19 tries in 59 s" {
		t.Errorf("the failed tries: %+v", failed)
	}
	d.Steps[0].Took *= 2
	if bars := layoutTimeline(d).Lines[0].Bars; bars[0].X+bars[0].Width > bars[1].X {
		t.Errorf("the work hides the prepare: %+v", bars)
	}
	if held := lines[1].Held; len(held) != 2 {
		t.Errorf("bank_b keeps its locks at %v", held)
	}
}

func TestShortTimelineIsDrawnToScale(t *testing.T) {
	const ms = time.Millisecond
	xOf := newScale([]time.Duration{0, ms, 2 * ms, 20 * ms, 40 * ms})
	if first, second := xOf(20*ms)-xOf(0), xOf(40*ms)-xOf(20*ms); first != second {
		t.Errorf("two intervals of 20 ms have the widths %v and %v", first, second)
	}
}

// TestTimelineOfManySteps: the times above the lines have room, and no steps make no drawing.
func TestTimelineOfManySteps(t *testing.T) {
	d := stuck(1)
	for n := range 200 {
		d.Steps = append(d.Steps, txn.Step{Kind: txn.StepInquire, Branch: 1,
			Start: time.Duration(n) * time.Second, Took: time.Second / 2, Tries: 1})
	}
	all := layoutTimeline(d).Ticks
	for i := 1; i < len(all)-1; i++ {
		if need := charWidth * float64(len([]rune(all[i-1].Label))); all[i].X-all[i-1].X < need {
			t.Errorf("%v and %v overlap", all[i-1], all[i])
		}
	}
	if none := layoutTimeline(txn.Details{Result: d.Result}); len(none.Lines) != 0 {
		t.Errorf("%+v", none)
	}
}

// TestFormat: numbers are short, and what was not measured is no number.
func TestFormat(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{formatDuration(0), "0 ms"}, {formatDuration(40 * time.Microsecond), "0.04 ms"},
		{formatDuration(1500 * time.Microsecond), "1.5 ms"},
		{formatDuration(-time.Second), "−1.0 s"},
		{formatDuration(192 * time.Second), "3 min 12 s"},
		{formatDuration(25 * time.Hour), "25 h 00 min"},
		{formatDuration(72 * time.Hour), "3 days"}, {formatSeconds(math.NaN()), "–"},
		{formatSeconds(0.0123), "12 ms"},
		{formatCount(1234567), "1\u202f234\u202f567"}, {formatCount(12), "12"},
		{formatRate(1412.4), "1\u202f412"},
		{formatRate(0.25), "0.2"}, {formatRate(0.03), "<0.1"}, {formatRate(0), "0"},
		{pluralize(1, "row", "rows"), "1 row"},
		{fmt.Sprint(percentUsed(1, 20), percentUsed(30, 20), percentUsed(3, 0)), "5 100 0"},
	} {
		if c.got != c.want {
			t.Errorf("%q, want %q", c.got, c.want)
		}
	}
}
