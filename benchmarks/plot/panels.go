package main

import (
	"fmt"
	"image/color"
	"math"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// panel is one of the plots, with its height.
type panel struct {
	plot   *plot.Plot
	height vg.Length
}

// legendRoom is the share of a plot's width that is left to the legend.
const legendRoom = 0.34

// Where legends begin, as shares of the picture's width, counted from the vertical axis.
const legendAt, phasesAt = 0.65, 0.68

// panels are those that the report has figures for.
func panels(r *bench.Report) ([]panel, error) {
	makers := []struct {
		draw   func(*bench.Report) (*plot.Plot, error)
		height vg.Length
	}{{throughput, 300}, {latency, 320}, {waiting, 180}, {phases, 340}, {growth, 220}}
	if r.IsBrief() {
		makers = makers[:1]
	}
	var all []panel
	for _, m := range makers {
		p, err := m.draw(r)
		if err != nil {
			return nil, err
		}
		if p != nil {
			all = append(all, panel{p, m.height})
		}
	}
	return all, nil
}

// family are the lines that are compared with the first floor, and it: those that do the same work.
// Others would stretch the axes.
func family(r *bench.Report) []string {
	var names []string
	for _, l := range r.Lines {
		if l.Name == r.Lines[0].Name || l.Floor == r.Lines[0].Name {
			names = append(names, l.Name)
		}
	}
	return names
}

// of keeps the summaries of one line.
func of(all []bench.Summary, line string) []bench.Summary {
	all = slices.Clone(all)
	return slices.DeleteFunc(all, func(s bench.Summary) bool { return s.Line != line })
}

// newPlot has a quiet grid and room for a legend at the right.
func newPlot(title, x, y string) *plot.Plot {
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = title, x, y
	p.Title.TextStyle.Font.Size = 14
	p.Title.Padding = 8
	// Texts that begin at a place stay there, whatever font the reader has; texts that end at one
	// would not.
	p.Legend.Top, p.Legend.Left, p.Legend.XOffs = true, true, width*legendAt
	p.Legend.TextStyle.Font.Size = 10
	p.Legend.ThumbnailWidth = 24
	p.Legend.Padding = 2
	grid := plotter.NewGrid()
	grid.Vertical.Color = nil
	grid.Horizontal.Color = gray(225)
	p.Add(grid)
	return p
}

// throughput has a place for each number of clients.
func throughput(r *bench.Report) (*plot.Plot, error) {
	return speeds("Throughput", "clients", family(r), r.Select(bench.Closed),
		func(s bench.Summary) int { return s.Clients })
}

// growth has a place for each number of branches.
func growth(r *bench.Report) (*plot.Plot, error) {
	all := r.Select(bench.Growth)
	if len(all) == 0 {
		return nil, nil
	}
	return speeds(fmt.Sprintf("More branches, %d clients", all[0].Clients), "branches", family(r),
		all, func(s bench.Summary) int { return s.Databases })
}

// speeds draws a line for each name: medians, with bars from the lowest round to the highest. It
// has a place for each value of what varies.
func speeds(
	title, x string, names []string, all []bench.Summary, place func(bench.Summary) int,
) (*plot.Plot, error) {
	p := newPlot(title, x, "transfers per second")
	var places []int
	for _, s := range all {
		places = append(places, place(s))
	}
	slices.Sort(places)
	places = slices.Compact(places)
	for i, name := range names {
		var points rounds
		for _, s := range of(all, name) {
			x := float64(slices.Index(places, place(s)))
			points = append(points, round{x, s.PerSecond})
		}
		if len(points) == 0 {
			continue
		}
		style := styleOf(i, name)
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return nil, err
		}
		bars, err := plotter.NewYErrorBars(points)
		if err != nil {
			return nil, err
		}
		line.LineStyle, bars.LineStyle = style, style
		bars.Width, bars.Dashes, bars.CapWidth = 1, nil, 5
		dots.Shape, dots.Color, dots.Radius = draw.CircleGlyph{}, style.Color, 2.5
		p.Add(line, bars, dots)
		p.Legend.Add(name, line)
	}
	labels := make([]string, len(places))
	for i, n := range places {
		labels[i] = strconv.Itoa(n)
	}
	p.NominalX(labels...)
	if p.Y.Min > 0 && p.Y.Max > 10*p.Y.Min { // Groups would press the other lines together.
		p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, decades{}
	} else {
		p.Y.Min = 0
	}
	last := float64(len(places) - 1)
	p.X.Min, p.X.Max = -0.2, last+0.2+(last+0.4)*legendRoom/(1-legendRoom)
	return p, nil
}

// round is a median with its spread.
type round struct {
	x float64
	bench.Spread
}

// rounds are points for gonum.
type rounds []round

// Len is the number of points.
func (r rounds) Len() int { return len(r) }

// XY is the i-th point.
func (r rounds) XY(i int) (x, y float64) { return r[i].x, r[i].Median }

// YError is how far the rounds lie below and above it.
func (r rounds) YError(i int) (low, high float64) {
	return r[i].Median - r[i].Min, r[i].Max - r[i].Median
}

// latency shows the tail as wide as the rest: the axis is the logarithm of how rare it is.
func latency(r *bench.Report) (*plot.Plot, error) {
	all := r.Select(bench.Open)
	if len(all) == 0 {
		return nil, nil
	}
	p := newPlot(fmt.Sprintf("Latency at %.0f transfers per second", all[0].Rate),
		"share of transfers that took no longer", "milliseconds")
	rarest := 10.0
	for i, name := range family(r) {
		for _, s := range of(all, name) {
			var points plotter.XYs
			for _, at := range s.Curve {
				x := 1 / (1 - at.Share)
				rarest = max(rarest, x)
				points = append(points, plotter.XY{X: x, Y: max(at.Millis, 0.001)})
			}
			line, err := plotter.NewLine(points)
			if err != nil {
				return nil, err
			}
			line.LineStyle = styleOf(i, name)
			p.Add(line)
			p.Legend.Add(name, line)
		}
	}
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	p.X.Tick.Marker = shares{}
	p.Y.Tick.Marker = decades{}
	p.X.Min, p.X.Max = 1, math.Pow(rarest, 1/(1-legendRoom))
	return p, nil
}

// phases stacks the phases of each line, at one number of clients.
func phases(r *bench.Report) (*plot.Plot, error) {
	p := newPlot("Where a commit's time goes, "+bench.FormatClients(r.ReferenceClients()),
		"milliseconds (average)", "")
	names := family(r)
	values := make([]plotter.Values, len(bench.Phases{}))
	for _, name := range names {
		for _, s := range of(r.Select(bench.Closed), name) {
			if s.Clients != r.ReferenceClients() {
				continue
			}
			for i, ms := range s.Phases {
				values[i] = append(values[i], ms)
			}
		}
	}
	var parts []part
	for i, v := range values {
		parts = append(parts, part{bench.Phase(i).String(), phaseColor(i), v})
	}
	return p, stack(p, names, parts)
}

// waiting shows how much of a latency is the distance between hosts.
func waiting(r *bench.Report) (*plot.Plot, error) {
	if r.Distance == nil {
		return nil, nil
	}
	trip := r.Distance.RoundTrip
	p := newPlot(fmt.Sprintf("Latency with hosts apart by %g ms, 1 client", trip),
		"milliseconds (median)", "")
	trips := part{name: "distance", color: rgb(0x1f6feb)}
	rest := part{name: "rest", color: gray(190)}
	var names []string
	for _, s := range r.Select(bench.Apart) {
		names = append(names, s.Line)
		// On a noisy machine the number of round trips may be anything.
		far := max(0, min(s.Latency.P50, trip*s.Waiting.RoundTrips))
		trips.values = append(trips.values, far)
		rest.values = append(rest.values, s.Latency.P50-far)
	}
	return p, stack(p, names, []part{trips, rest})
}

// part is a part of all bars, with a value for each.
type part struct {
	name   string
	color  color.Color
	values plotter.Values
}

// stack draws a bar for each name, from the top down, as a stack of parts.
func stack(p *plot.Plot, names []string, parts []part) error {
	names = slices.Clone(names)
	slices.Reverse(names) // the axis runs upwards
	total := make([]float64, len(names))
	var below *plotter.BarChart
	for _, part := range parts {
		values := slices.Clone(part.values)
		slices.Reverse(values)
		for i, v := range values {
			total[i] += v
		}
		bars, err := plotter.NewBarChart(values, 14)
		if err != nil {
			return err
		}
		bars.Horizontal, bars.Color, bars.LineStyle.Width = true, part.color, 0
		if below != nil {
			bars.StackOn(below)
		}
		below = bars
		p.Add(bars)
		p.Legend.Add(part.name, bars)
	}
	p.NominalY(names...)
	p.Y.Padding = 14
	p.X.Min, p.X.Max = 0, slices.Max(total)*1.25
	p.Legend.XOffs = width * phasesAt
	return nil
}
