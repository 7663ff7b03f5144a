package tx

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

// The timeline is drawn with a row for each branch and one for the log:
//
//	bank_a  |work 0.6ms|prepare 0.9ms|··············|commit 0.5ms|
//	bank_b  |work 0.7ms|prepare 1.3ms|··············|x commit 19× 3m12s|
//	log                              |decision 0.4ms|
//
// Steps that follow each other in time do so in the drawing, whichever row they are in. Widths say
// nothing: a step of microseconds would not be seen beside one of minutes.

// maxWidth is how wide a drawing may be, in columns, and maxName the longest name of its rows.
const (
	maxWidth = 80
	maxName  = 12
)

// bar is a step, or the sum of the failed tries of one, in the drawing.
type bar struct {
	txn.Step
	from, to time.Duration
	// text is what the bar says, between columns left and right, and fill what surrounds it.
	text        []rune
	fill        rune
	left, right int
}

func drawTimeline(out io.Writer, d txn.Details) {
	switch {
	case d.Begun.IsZero():
	case d.Recovered:
		fmt.Fprintf(out, "recovered %s, from an earlier coordinator\n", formatMoment(d.Begun))
	default:
		fmt.Fprintf(out, "begun %s\n", formatMoment(d.Begun))
	}
	tracks := diagnosis.Tracks(d)
	var bars []bar
	width := 0
	for _, t := range tracks {
		width = max(width, utf8.RuneCountInString(truncate(t.Name, maxName)))
		for _, s := range t.Steps {
			bars = append(bars, bar{Step: s, from: s.Start, to: s.Start + max(s.Took, 1)})
		}
	}
	for style := range styleCount {
		if layOutBars(bars, style) <= maxWidth-width-4 {
			break
		}
	}
	for _, t := range tracks {
		row := "no step is known"
		if n := len(t.Steps); n > 0 {
			row, bars = drawRow(bars[:n]), bars[n:]
		}
		fmt.Fprintf(out, "  %-*s  %s\n", width, truncate(t.Name, maxName), row)
	}
}

// formatMoment writes a time of the coordinator's clock.
func formatMoment(t time.Time) string {
	if t.IsZero() {
		return "not known"
	}
	return t.UTC().Format("2006-01-02 15:04:05.000 UTC")
}

// truncate shortens a text to at most n characters.
func truncate(text string, n int) string {
	if r := []rune(text); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return text
}

// styleCount is how many styles there are: labels with a border, labels alone, and none.
const styleCount = 3

// setLabel gives the bar its text.
func (b *bar) setLabel(style int) {
	what := strings.ToLower(b.Kind.String())
	b.fill = '■'
	switch {
	case b.Error != "" && b.Tries > 1:
		what, b.fill = fmt.Sprintf("%s %d×", what, b.Tries), 'x'
	case b.Error != "":
		b.fill = 'x'
	case b.Running:
		b.fill = '…'
	}
	what += " " + formatShortDuration(b.to-b.from)
	switch style {
	case 0:
		b.text = []rune(fmt.Sprintf("%c %s %[1]c", b.fill, what))
	case 1:
		if b.Error != "" {
			what = "x " + what
		}
		b.text, b.fill = []rune(what), ' '
	default:
		b.text = []rune{b.fill}
	}
}

// formatShortDuration writes a time in few characters.
func formatShortDuration(d time.Duration) string {
	switch {
	case d < 10*time.Microsecond:
		return "0ms"
	case d < 99*time.Millisecond:
		return fmt.Sprintf("%.2gms", d.Seconds()*1000)
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// layOutBars gives each bar its text and its columns: a later moment is never further left. It
// returns the width of the drawing.
func layOutBars(bars []bar, style int) int {
	column := map[time.Duration]int{}
	for i := range bars {
		bars[i].setLabel(style)
		column[bars[i].from], column[bars[i].to] = 0, 0
	}
	last := 0
	for _, at := range slices.Sorted(maps.Keys(column)) {
		for _, b := range bars {
			if b.to == at {
				last = max(last, column[b.from]+1+len(b.text))
			}
		}
		column[at] = last
	}
	for i := range bars {
		bars[i].left, bars[i].right = column[bars[i].from], column[bars[i].to]
	}
	return last + 1
}

// drawRow draws the bars of a row, with dots between them.
func drawRow(row []bar) string {
	slices.SortStableFunc(row, func(a, b bar) int { return cmp.Compare(a.left, b.left) })
	out := slices.Repeat([]rune{' '}, row[0].left)
	for _, b := range row {
		for len(out) < b.left {
			out = append(out, '·')
		}
		inside := slices.Repeat([]rune{b.fill}, b.right-b.left-1)
		copy(inside[(len(inside)-len(b.text))/2:], b.text)
		out = append(out[:b.left], '|')
		out = append(append(out, inside...), '|')
	}
	return string(out)
}
