package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

// The timeline has a track for each branch and one for the log. Steps that follow each other in
// time do so in the drawing, whichever track they are in:
//
//	        0 ms    0.6 ms     1.5 ms 1.9 ms      2.4 ms
//	bank_a  [ work  ][ prepare ]──────────[ commit ]
//	bank_b  [ work   ][ prepare   ]───────[ commit, 19 tries …
//	log                           [ decision ]
//
// A thin line is a branch that is prepared, whose rows stay locked. A timeline of up to
// maxLinearTime is drawn to scale. In a longer timeline, each interval has a logarithmic width, so
// milliseconds stay visible next to minutes.

// The sizes of the drawing, in its own units.
const (
	timelineWidth = 960
	// nameWidth is that of the names of the tracks, and rightMargin the room at the right.
	nameWidth   = 130
	rightMargin = 12
	// axisHeight is that of the times above the tracks.
	axisHeight  = 24
	trackHeight = 34
	barHeight   = 22
	// charWidth is about the width of a character.
	charWidth = 6.9
	// timeResolution is the time that is about as wide as nothing.
	timeResolution = 2 * time.Microsecond
	// maxLinearTime is the longest timeline that is drawn to scale.
	maxLinearTime = time.Second
	// maxNameLen bounds the names of tracks.
	maxNameLen = 16
)

// timeline is the drawing of the steps of a transaction.
type timeline struct {
	// Left is where the tracks begin.
	Width, Height, Left int
	Ticks               []tick
	Lines               []track
	// Steps are the same as a table.
	Steps []step
}

// tick is a moment with its time above the tracks.
type tick struct {
	X     float64
	Label string
	// Anchor is the end of the label that is at X.
	Anchor string
}

// track has the steps of a branch, or of the log.
type track struct {
	Name string
	// Y is the middle of the track, and Top that of its bars.
	Y, Top float64
	Bars   []bar
	Held   []lockSpan
}

// bar is a step.
type bar struct {
	step

	X, Width, Height float64
	// Text is what the bar says, at TextX: in its middle or, with Beside, after its end.
	Text   string
	TextX  float64
	Beside bool
}

// lockSpan is a time in which a branch was prepared and nothing happened.
type lockSpan struct{ From, To float64 }

// step is a step in words.
type step struct {
	txn.Step

	// Name is that of the resource, or the log.
	Name string
}

// Word is the kind of the step.
func (s step) Word() string { return strings.ToLower(s.Kind.String()) }

// Class is the kind of the step for the style sheet.
func (s step) Class() string {
	switch {
	case s.Error != "":
		return "failed"
	case s.Running:
		return s.Word() + " running"
	}
	return s.Word()
}

// Result says how the step ended.
func (s step) Result() string {
	switch {
	case s.Error != "":
		return s.Error
	case s.Running:
		return "under way"
	}
	return "done"
}

// Says is the whole step, for those who point at it.
func (s step) Says() string {
	text := fmt.Sprintf("%s at %s: %s after %s", s.Word(), s.Name, formatDuration(s.Took),
		formatDuration(s.Start))
	if s.Tries > 1 {
		text += fmt.Sprintf(", %d tries", s.Tries)
	}
	if s.Error != "" {
		text += ": " + s.Error
	}
	return text
}

// labelCandidates are what the bar may say, the longest first.
func (s step) labelCandidates() []string {
	word, took := s.Word(), formatDuration(s.Took)
	if s.Error != "" {
		word = "✕ " + word
	}
	if s.Tries > 1 {
		return []string{fmt.Sprintf("%s, %d tries in %s", word, s.Tries, took),
			fmt.Sprintf("%s %d×", word, s.Tries), word}
	}
	return []string{word + " " + took, word}
}

// layoutTimeline arranges the steps of a transaction. It returns no tracks if no step is known.
func layoutTimeline(d txn.Details) timeline {
	t := timeline{Width: timelineWidth, Left: nameWidth}
	if len(d.Steps) == 0 {
		return t
	}
	names := map[txn.BranchNo]string{0: "log"}
	for _, b := range d.Branches {
		names[b.Branch] = b.Resource
	}
	for _, s := range d.Steps {
		t.Steps = append(t.Steps, step{s, names[s.Branch]})
	}
	tracks := diagnosis.Tracks(d)
	moments := stepBoundaries(d, tracks)
	xOf := newScale(moments)
	for _, one := range tracks {
		l := layoutTrack(one, xOf)
		if one.Branch.Branch != 0 {
			l.addLockSpans(one.Branch, xOf(moments[len(moments)-1]))
		}
		t.Lines = append(t.Lines, l)
	}
	for i := range t.Lines {
		t.Lines[i].setRow(i)
	}
	t.Height = axisHeight + len(t.Lines)*trackHeight
	t.Ticks = layoutTicks(moments, xOf)
	return t
}

// stepBoundaries returns when steps began and ended, in order. If the transaction has not ended,
// the last one is now.
func stepBoundaries(d txn.Details, tracks []diagnosis.Track) []time.Duration {
	all := []time.Duration{0}
	for _, one := range tracks {
		for _, s := range one.Steps {
			all = append(all, s.Start, s.Start+s.Took)
		}
	}
	if len(d.Pending()) > 0 {
		all = append(all, d.Age)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// newScale returns a function that says where a moment is in the drawing.
func newScale(moments []time.Duration) func(time.Duration) float64 {
	sums := make([]float64, len(moments))
	for i := 1; i < len(moments); i++ {
		gap := float64(moments[i]-moments[i-1]) / float64(timeResolution)
		if moments[len(moments)-1] > maxLinearTime {
			gap = math.Log2(1 + gap)
		}
		sums[i] = sums[i-1] + gap
	}
	all := max(sums[len(sums)-1], 1)
	return func(t time.Duration) float64 {
		i, _ := slices.BinarySearch(moments, t)
		share := sums[min(i, len(sums)-1)] / all
		return math.Round(10*(nameWidth+share*(timelineWidth-nameWidth-rightMargin))) / 10
	}
}

// layoutTicks labels as many moments as there is room for.
func layoutTicks(moments []time.Duration, xOf func(time.Duration) float64) []tick {
	var all []tick
	free := 0.0
	end := xOf(moments[len(moments)-1])
	for i, m := range moments {
		label := formatDuration(m)
		width := charWidth * float64(len([]rune(label))+2)
		t := tick{X: xOf(m), Label: label, Anchor: "start"}
		last := i == len(moments)-1
		if last && i > 0 {
			t.Anchor = "end"
			for len(all) > 0 && free > t.X-width {
				all = all[:len(all)-1]
				free = 0
			}
		}
		same := len(all) > 0 && all[len(all)-1].Label == label
		if last || !same && t.X >= free && t.X+width < end-width {
			all = append(all, t)
			free = t.X + width
		}
	}
	return all
}

// layoutTrack makes the track of a branch, or of the log.
func layoutTrack(of diagnosis.Track, xOf func(time.Duration) float64) track {
	l := track{Name: of.Name}
	if r := []rune(of.Name); len(r) > maxNameLen {
		l.Name = string(r[:maxNameLen-1]) + "…"
	}
	for _, s := range of.Steps {
		b := bar{step: step{s, of.Name}, X: xOf(s.Start), Height: barHeight}
		b.Width = max(3, xOf(s.Start+s.Took)-b.X)
		l.Bars = append(l.Bars, b)
	}
	for i := range l.Bars {
		next := float64(timelineWidth)
		if i+1 < len(l.Bars) {
			next = l.Bars[i+1].X
			// A rollback may begin while the prepare has not answered.
			l.Bars[i].Width = min(l.Bars[i].Width, max(3, next-l.Bars[i].X))
		}
		l.Bars[i].fitLabel(next, of.Branch.Branch == 0)
	}
	return l
}

// fitLabel gives the bar the longest text for which there is room: inside, or next to it before the
// next bar. A branch has the line of its locks there.
func (b *bar) fitLabel(next float64, beside bool) {
	for _, text := range b.labelCandidates() {
		width := charWidth * float64(len([]rune(text))+1)
		switch {
		case width <= b.Width:
			b.Text, b.TextX = text, b.X+b.Width/2
			return
		case beside && b.X+b.Width+width <= next:
			b.Text, b.TextX, b.Beside = text, b.X+b.Width+charWidth, true
			return
		}
	}
}

// addLockSpans draws when the branch was prepared: between its prepare and what ended it, or until
// now.
func (l *track) addLockSpans(b txn.BranchStatus, now float64) {
	from := -1.0
	for _, s := range l.Bars {
		if from >= 0 && s.X > from {
			l.Held = append(l.Held, lockSpan{from, s.X})
		}
		from = -1
		if s.Kind == txn.StepPrepare && s.Error == "" && !s.Running ||
			s.Kind != txn.StepWork && s.Error != "" {
			from = s.X + s.Width
		}
	}
	if from >= 0 && now > from && b.Pending() {
		l.Held = append(l.Held, lockSpan{from, now})
	}
}

// setRow moves the track to its place below the others.
func (l *track) setRow(i int) {
	l.Y = axisHeight + trackHeight*(float64(i)+0.5)
	l.Top = l.Y - barHeight/2
}
