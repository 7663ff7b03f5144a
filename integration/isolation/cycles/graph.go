package cycles

import "slices"

// kind is a kind of edge.
type kind uint8

const (
	ww kind = 1 << iota
	wr
	rw
	rt
	// on goes on where an edge has led to a node that is no transaction.
	on
)

// edge says that a transaction comes before another, because of a value of a list.
type edge struct {
	to    int32
	list  int32
	value int
	kind  kind
}

// graph has a node for each transaction, and there are others that save edges: if each of m
// transactions comes before each of n, then m edges lead to one node, and n from there.
type graph struct {
	edges [][]edge
	// txns is how many nodes are transactions.
	txns int32
}

func (g *graph) add(from int32, e edge) {
	if from != uncommitted && e.to != uncommitted && from != e.to {
		g.edges[from] = append(g.edges[from], e)
	}
}

// node adds one that is no transaction.
func (g *graph) node() int32 {
	g.edges = append(g.edges, nil)
	return int32(len(g.edges) - 1)
}

// graph has the edges that follow from the order of each list.
func (s *sight) graph() *graph {
	g := &graph{edges: make([][]edge, len(s.history)), txns: int32(len(s.history))}
	// rest has, for each list, a node before all that appended to it unseen.
	rest := make([]int32, len(s.lists))
	for n, l := range s.lists {
		for at := int32(2); int(at) <= len(l.order); at++ {
			g.add(l.writer(at-1).txn, edge{l.writer(at).txn, int32(n), l.order[at-1], ww})
		}
		rest[n] = uncommitted
		if len(l.late) > 0 {
			rest[n] = g.node()
		}
		for _, w := range l.late {
			g.add(rest[n], edge{w.txn, int32(n), w.value, on})
			g.add(l.writer(int32(len(l.order))).txn, edge{w.txn, int32(n), w.value, ww})
		}
	}
	for t := range s.history {
		if !s.counts[t] {
			continue
		}
		for _, r := range s.reads[t] {
			l := s.lists[r.list]
			if r.seen > 0 {
				g.add(l.writer(r.seen).txn, edge{int32(t), r.list, l.order[r.seen-1], wr})
			}
			switch {
			case s.named[t]:
			case int(r.seen) < len(l.order):
				g.add(int32(t), edge{l.writer(r.seen + 1).txn, r.list, l.order[r.seen], rw})
			case !slices.ContainsFunc(s.appends[t], func(w write) bool { return w.list == r.list }):
				// A transaction that appends would come before itself. If another one appended to
				// the same state, it is a lost update.
				g.add(int32(t), edge{rest[r.list], r.list, 0, rw})
			}
		}
	}
	return g
}

// clock adds that who had ended comes before who began later. Each end has a node, which leads to
// the next one, and to those who began in between.
func (g *graph) clock(h History, counts []bool) {
	var ends []int64
	for i, t := range h {
		if counts[i] && t.Outcome == Committed {
			ends = append(ends, t.Ended)
		}
	}
	slices.Sort(ends)
	ends = slices.Compact(ends)
	first := int32(len(g.edges))
	for i := range ends {
		n := g.node()
		if i > 0 {
			g.add(n-1, edge{to: n, kind: on})
		}
	}
	for i, t := range h {
		if !counts[i] {
			continue
		}
		if n, _ := slices.BinarySearch(ends, t.Began); n > 0 {
			g.add(first+int32(n)-1, edge{to: int32(i), kind: on})
		}
		if t.Outcome == Committed {
			n, _ := slices.BinarySearch(ends, t.Ended)
			g.add(int32(i), edge{to: first + int32(n), kind: rt})
		}
	}
}

// parts numbers the strongly connected components over edges of some kinds, by Tarjan's algorithm,
// and returns for each node its component, and the length of the longest way from there. An edge
// leads to a smaller length, or stays in its component.
func (g *graph) parts(via kind) (part, length []int32) {
	n := len(g.edges)
	part, length = make([]int32, n), make([]int32, n)
	// index is the order in which nodes were met, from 1, and low the least that a node leads to.
	index, low := make([]int32, n), make([]int32, n)
	var stack []int32
	met, found := int32(0), int32(0)
	var visit func(v int32)
	visit = func(v int32) {
		met++
		index[v], low[v] = met, met
		stack = append(stack, v)
		for _, e := range g.edges[v] {
			if e.kind&(via|on) == 0 {
				continue
			}
			if index[e.to] == 0 {
				visit(e.to)
				low[v] = min(low[v], low[e.to])
			} else if part[e.to] == 0 {
				low[v] = min(low[v], index[e.to])
			}
		}
		if low[v] != index[v] {
			return
		}
		found++
		i := len(stack) - 1
		for stack[i] != v {
			i--
		}
		members := stack[i:]
		stack = stack[:i]
		longest := int32(0)
		for _, m := range members {
			part[m] = found
		}
		for _, m := range members {
			for _, e := range g.edges[m] {
				if e.kind&(via|on) != 0 && part[e.to] != found {
					longest = max(longest, length[e.to]+1)
				}
			}
		}
		for _, m := range members {
			length[m] = longest
		}
	}
	for v := range g.edges {
		if index[v] == 0 {
			visit(int32(v))
		}
	}
	return part, length
}
