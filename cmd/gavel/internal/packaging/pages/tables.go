package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/relay"
)

// insertTable writes a table into a page, between the comment that begins with its name and the
// next end.
func insertTable(page, name, table string) (string, error) {
	const end = "<!-- end -->\n"
	i := strings.Index(page, "<!-- "+name+": ")
	if i < 0 {
		return "", fmt.Errorf("the page has no place for %s", name)
	}
	i += strings.Index(page[i:], "\n") + 1
	j := strings.Index(page[i:], end)
	if j < 0 {
		return "", fmt.Errorf("the place for %s does not end", name)
	}
	return page[:i] + "\n" + table + "\n" + page[i+j:], nil
}

// labelTable explains the labels of the recovery table.
func labelTable() string {
	var b strings.Builder
	b.WriteString("| rule | what was found | alarming |\n|---|---|---|\n")
	for l := protocol.Label('A'); l <= 'Z'; l++ {
		if l.Because() == protocol.Label('V').Because() {
			continue
		}
		alarming := ""
		if l.Alarming() {
			alarming = "yes"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", l, l.Because(), alarming)
	}
	return b.String()
}

// descPattern is how a metric prints itself: prometheus keeps its fields to itself.
var descPattern = regexp.MustCompile(`fqName: "(.*?)", help: "(.*?)", .*variableLabels: \{(.*?)\}`)

// metricTable lists the metrics of a coordinator.
func metricTable() string {
	found := make(chan *prometheus.Desc, 256)
	serve.NewRegistry("", metrics.New(), checkup.Gauges{}, serve.NewCallLimiter(0, nil),
		relay.NewAttemptsCounter()).Describe(found)
	close(found)
	var rows []string
	for d := range found {
		m := descPattern.FindStringSubmatch(d.String())
		if !strings.HasPrefix(m[1], "gavel_") {
			continue // of the Go runtime
		}
		labels := ""
		if m[3] != "" {
			labels = "`" + strings.ReplaceAll(m[3], ",", "`, `") + "`"
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", m[1], labels, m[2]))
	}
	slices.Sort(rows)
	return "| metric | labels | what it is |\n|---|---|---|\n" + strings.Join(rows, "")
}
