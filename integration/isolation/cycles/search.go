package cycles

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// step is an edge, and where it comes from.
type step struct {
	from int32
	edge
}

// search finds the cycles of one shape.
type search struct {
	g     *graph
	shape shape
	// A cycle stays in one part of the graph. length is that of the longest way from each node over
	// edges of the kinds via, so such a way never leads to a smaller length than its goal's.
	part, length []int32
	// came is the step that has led to each node, if its round is now.
	came  []step
	round []int32
	now   int32
}

// cycles looks for cycles of a shape, and adds them. Each is the shortest one over some edge, and
// begins at another transaction.
func (s *sight) cycles(g *graph, shape shape) {
	n := len(g.edges)
	f := &search{g: g, shape: shape, came: make([]step, n), round: make([]int32, n)}
	f.part, _ = g.parts(shape.by | shape.via)
	_, f.length = g.parts(shape.via)
	var found [][]step
	used := make([]bool, n)
	for from, edges := range g.edges {
		for _, e := range edges {
			if e.kind != shape.by || f.part[from] != f.part[e.to] || used[from] ||
				len(found) == Examples {
				continue
			}
			cycle := f.back(step{int32(from), e})
			if !f.fits(cycle) {
				continue
			}
			found = append(found, cycle)
			for _, st := range cycle {
				used[st.from] = true
			}
		}
	}
	slices.SortStableFunc(found, func(a, b []step) int { return cmp.Compare(len(a), len(b)) })
	for _, cycle := range found {
		s.addCycle(g, shape.class, cycle)
	}
}

// back returns the shortest cycle that begins with a step, or nothing.
func (f *search) back(first step) []step {
	f.now++
	goal := first.from
	// Steps of the kind on cost nothing, so they are taken in the same turn.
	for turn := []step{first}; len(turn) > 0; {
		var next []step
		for i := 0; i < len(turn); i++ {
			st := turn[i]
			if f.round[st.to] == f.now || f.part[st.to] != f.part[goal] ||
				f.length[st.to] < f.length[goal] {
				continue
			}
			f.round[st.to], f.came[st.to] = f.now, st
			if st.to == goal {
				return f.way(first)
			}
			for _, e := range f.g.edges[st.to] {
				if e.kind == on {
					turn = append(turn, step{st.to, e})
				} else if e.kind&f.shape.via != 0 {
					next = append(next, step{st.to, e})
				}
			}
		}
		turn = next
	}
	return nil
}

// way returns the steps from the first one back to its start.
func (f *search) way(first step) []step {
	cycle := []step{f.came[first.from]}
	for last := cycle[0]; last != first; {
		last = f.came[last.from]
		cycle = append(cycle, last)
	}
	slices.Reverse(cycle)
	return cycle
}

// fits reports whether a cycle is of the class that is looked for, and of no worse one.
func (f *search) fits(cycle []step) bool {
	reads, real := 0, false
	for _, st := range cycle {
		if st.kind == rw {
			reads++
		}
		real = real || st.kind == rt
	}
	return cycle != nil && reads >= f.shape.least && real == (f.shape.via&rt != 0)
}

// addCycle says for each transaction of a cycle why it comes before the next one.
func (s *sight) addCycle(g *graph, c Class, cycle []step) {
	var why []string
	var txns []int32
	for i := 0; i < len(cycle); i++ {
		first := cycle[i]
		for cycle[i].to >= g.txns {
			i++
		}
		from, to := s.history[first.from].Name, s.history[cycle[i].to].Name
		value := cycle[i].value
		txns = append(txns, first.from)
		switch list := s.lists[first.list].name; first.kind {
		case ww:
			why = append(why, fmt.Sprintf("%s appended %d to %s after %s", to, value, list, from))
		case wr:
			why = append(why, fmt.Sprintf("%s saw the %d that %s appended to %s", to, value, from,
				list))
		case rw:
			why = append(why, fmt.Sprintf("%s read %s without the %d that %s appended", from, list,
				value, to))
		case rt:
			why = append(why, fmt.Sprintf("%s began after %s had ended", to, from))
		}
	}
	s.add(c, txns, "%s", strings.Join(why, "; "))
}
