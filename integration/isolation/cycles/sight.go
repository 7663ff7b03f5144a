package cycles

import "fmt"

// sight is what the reads of a history show.
type sight struct {
	history History
	report  Report
	lists   []*list
	// counts has the transactions that have committed, as far as the history shows.
	counts []bool
	// appends and reads are those of each transaction, in its order.
	appends [][]write
	reads   [][]read
	// named has the transactions whose anomaly is known without a cycle.
	named []bool
}

// list is one list of the store.
type list struct {
	name string
	// by is who appended each value.
	by map[int]place
	// order has the values as the longest read shows them, which is one of the transaction reader,
	// and who their writers. An append that no read shows comes after all of them.
	order  []int
	who    []place
	reader int32
	// clean is how many of them, from the first on, may be there.
	clean int
	// late has the committed transactions with such an append.
	late []late
}

type late struct {
	txn   int32
	value int
}

// place is an append: a transaction, and which of its appends.
type place struct{ txn, nth int32 }

// write is an append to a list.
type write struct {
	list int32
	// at is its place in the order of the list, from 1. An append that no read shows has unseen.
	at    int32
	value int
	op    int
	// last: the transaction appends no more to the list.
	last bool
}

const unseen = 1<<31 - 1

// read is a read of the first values of a list.
type read struct {
	list int32
	// seen is how many values are there from others, and own how many the transaction had appended.
	seen, own int32
	op        int
}

func newSight(h History) (*sight, error) {
	n := len(h)
	s := &sight{history: h, report: Report{Found: map[Class]int{}}, counts: make([]bool, n),
		appends: make([][]write, n), reads: make([][]read, n), named: make([]bool, n)}
	numbers := map[string]int32{}
	for i, t := range h {
		if t.Began > t.Ended {
			return nil, fmt.Errorf("cycles: %s began at %d and ended at %d", t.Name, t.Began,
				t.Ended)
		}
		// latest is the number of the transaction's newest append to each list.
		latest := map[int32]int{}
		own := map[int32]int32{}
		for nth, op := range t.Ops {
			n, ok := numbers[op.List]
			if !ok {
				n = int32(len(s.lists))
				numbers[op.List] = n
				s.lists = append(s.lists, &list{name: op.List, by: map[int]place{}})
			}
			if op.Read {
				s.reads[i] = append(s.reads[i], read{list: n, own: own[n], op: nth})
				continue
			}
			if p, twice := s.lists[n].by[op.Value]; twice {
				return nil, fmt.Errorf("cycles: %d is appended to %s by %s and by %s",
					op.Value, op.List, h[p.txn].Name, t.Name)
			}
			if before, ok := latest[n]; ok {
				s.appends[i][before].last = false
			}
			latest[n] = len(s.appends[i])
			own[n]++
			s.lists[n].by[op.Value] = place{int32(i), int32(len(s.appends[i]))}
			s.appends[i] = append(s.appends[i],
				write{list: n, at: unseen, value: op.Value, op: nth, last: true})
		}
	}
	return s, nil
}

// resolve finds out which transactions have committed. One whose outcome is unknown has, if a
// committed one saw an append of it.
func (s *sight) resolve() {
	var todo []int32
	for i, t := range s.history {
		if t.Outcome == Committed {
			s.counts[i] = true
			todo = append(todo, int32(i))
		}
	}
	for len(todo) > 0 {
		t := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, r := range s.reads[t] {
			for _, v := range s.history[t].Ops[r.op].Seen {
				p, ok := s.lists[r.list].by[v]
				if ok && !s.counts[p.txn] && s.history[p.txn].Outcome == Unknown {
					s.counts[p.txn] = true
					todo = append(todo, p.txn)
				}
			}
		}
	}
}

// order takes the order of each list from its longest read.
func (s *sight) order() {
	for t := range s.history {
		for _, r := range s.reads[t] {
			l, seen := s.lists[r.list], s.history[t].Ops[r.op].Seen
			if s.counts[t] && len(seen) > len(l.order) {
				l.order, l.reader = seen, int32(t)
			}
		}
	}
	for _, l := range s.lists {
		l.who = make([]place, len(l.order))
		for i, v := range l.order {
			p, ok := l.by[v]
			first := ok && s.appends[p.txn][p.nth].at == unseen
			if first {
				s.appends[p.txn][p.nth].at = int32(i + 1)
			}
			if l.who[i] = p; !ok || !s.counts[p.txn] {
				l.who[i].txn = uncommitted
			} else if first && l.clean == i {
				l.clean++
			}
		}
	}
	for t, appends := range s.appends {
		for _, w := range appends {
			if s.counts[t] && w.at == unseen {
				l := s.lists[w.list]
				l.late = append(l.late, late{int32(t), w.value})
			}
		}
	}
}

// uncommitted takes the place of a writer that has not committed.
const uncommitted = -1

// writer returns who appended the value at a place of the list, from 1.
func (l *list) writer(at int32) place {
	if at < 1 || int(at) > len(l.who) {
		return place{txn: uncommitted}
	}
	return l.who[at-1]
}
