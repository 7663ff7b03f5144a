package cycles

import (
	"fmt"
	"slices"
	"strings"
)

// Examples is how many cycles of a class are looked for. Anomalies of single reads are all counted.
const Examples = 10

// Anomaly is one that has happened, with the transactions that it takes.
type Anomaly struct {
	Class Class
	// Text says which transaction saw what.
	Text string
	Txns []Txn
}

func (a Anomaly) String() string {
	return fmt.Sprintf("%s: %s\n%s", a.Class, a.Text, History(a.Txns))
}

// Report is what a history shows.
type Report struct {
	// Found counts the anomalies of each class.
	Found map[Class]int
	// Shown are up to [Examples] of each class, the shortest cycles first.
	Shown []Anomaly
}

// Only returns the examples of the given classes.
func (r *Report) Only(classes ...Class) []Anomaly {
	return slices.DeleteFunc(slices.Clone(r.Shown), func(a Anomaly) bool {
		return !slices.Contains(classes, a.Class)
	})
}

func (r *Report) String() string {
	var parts []string
	for c := range classes {
		if n := r.Found[c]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", c, n))
		}
	}
	if len(parts) == 0 {
		return "no anomaly"
	}
	return strings.Join(parts, ", ")
}

// Check looks for every class of anomaly, and for those of real time if asked. A transaction whose
// reads alone show an anomaly is counted as that, and its reads make no cycle. The error is about a
// history that says nothing, because a value was appended twice or a time runs backwards.
func Check(h History, realTime bool) (*Report, error) {
	s, err := newSight(h)
	if err != nil {
		return nil, err
	}
	s.resolve()
	s.order()
	s.readers()
	if realTime {
		s.stale()
	}
	s.updates()
	g := s.graph()
	if realTime {
		g.clock(h, s.counts)
	}
	for _, shape := range shapes {
		if realTime || shape.via&rt == 0 {
			s.cycles(g, shape)
		}
	}
	return &s.report, nil
}

// add counts an anomaly, and keeps it if there are few of its class.
func (s *sight) add(c Class, txns []int32, format string, args ...any) {
	s.report.Found[c]++
	if s.report.Found[c] > Examples {
		return
	}
	a := Anomaly{Class: c, Text: fmt.Sprintf(format, args...)}
	for _, t := range txns {
		a.Txns = append(a.Txns, s.history[t])
	}
	s.report.Shown = append(s.report.Shown, a)
}
