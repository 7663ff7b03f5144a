package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// These sizes of the chart are in pixels.
const (
	chartWidth, chartTop, rowHeight = 740, 44, 26
	labelWidth, longestBar          = 240, 430
)

// bar is a line of the report under a name that needs no legend.
type bar struct{ line, label string }

func listBars() []bar {
	return []bar{
		{atomikos, "Java, Atomikos"}, {narayana, "Java, Narayana"},
		{narayanaJournal, "Java, tuned Narayana"}, {javaGavel, "Java, gavel"},
		{javaGroup, "Java, gavel with groups"}, {goGavel, "Go, gavel"},
		{pythonByHand, "Python, by hand (no recovery)"}, {pythonGavel, "Python, gavel"},
		{nodeByHand, "Node.js, by hand (no recovery)"}, {nodeGavel, "Node.js, gavel"},
	}
}

// writeChart draws the median rates of the load [busy] as an SVG file next to the report.
func (c *comparison) writeChart(context.Context) error {
	rates, highest := map[bar]float64{}, 0.0
	for _, b := range listBars() {
		if all := c.listRates(b.line, busy); all != nil {
			rates[b] = bench.SpreadOf(all).Median
			highest = max(highest, rates[b])
		}
	}
	svg := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d"
 viewBox="0 0 %[1]d %[2]d" font-family="Arial, Liberation Sans, sans-serif" font-size="14">
<rect width="100%%" height="100%%" fill="white"/>
<text x="12" y="26" font-weight="bold">Transfers a second between two PostgreSQL servers, %s</text>
`, chartWidth, chartTop+rowHeight*len(rates), busy.title)
	y := chartTop
	for _, b := range listBars() {
		rate, isMeasured := rates[b]
		if !isMeasured {
			continue
		}
		color, length := "#8c959f", longestBar*rate/highest
		if (line{name: b.line}).usesGavel() {
			color = "#1f6feb"
		}
		svg = fmt.Appendf(svg, `<g transform="translate(%d %d)">
<text x="-8" y="14" text-anchor="end">%s</text>
<rect width="%.0f" height="18" fill="%s"/><text x="%.0f" y="14">%s</text></g>
`, labelWidth, y, b.label, length, color, length+6, bench.FormatNumber(rate))
		y += rowHeight
	}
	return os.WriteFile(strings.TrimSuffix(c.File, ".md")+".svg", append(svg, "</svg>\n"...), 0o644)
}
