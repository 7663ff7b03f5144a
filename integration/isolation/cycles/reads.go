package cycles

import "slices"

// readers looks at each read, and then at the reads of each transaction together.
func (s *sight) readers() {
	// least is the shortest state of each list that a transaction has read, and of says which
	// transaction that was.
	least, of := make([]int32, len(s.lists)), make([]int, len(s.lists))
	for t := range s.history {
		if !s.counts[t] {
			continue
		}
		s.reads[t] = slices.DeleteFunc(s.reads[t], func(r read) bool {
			return !s.sound(int32(t), r) || !s.internal(int32(t), r)
		})
		for i := range s.reads[t] {
			r := &s.reads[t][i]
			r.seen = int32(len(s.values(t, *r))) - r.own
			if of[r.list] == t+1 && r.seen != least[r.list] && !s.named[t] {
				s.named[t] = true
				s.add(Changed, []int32{int32(t)}, "%s saw %d values of others in %s, and then %d",
					s.history[t].Name, least[r.list], s.lists[r.list].name, r.seen)
			}
			if of[r.list] != t+1 || r.seen < least[r.list] {
				of[r.list], least[r.list] = t+1, r.seen
			}
			s.intermediate(int32(t), *r)
		}
		if s.vanished(int32(t)) {
			continue
		}
		for _, r := range s.reads[t] {
			if s.fractured(Fractured, int32(t), r, func(w write) bool {
				return w.list != r.list && of[w.list] == t+1 && w.at > least[w.list]
			}) {
				break
			}
		}
	}
}

// values is what a read has returned.
func (s *sight) values(t int, r read) []int { return s.history[t].Ops[r.op].Seen }

// sound reports whether a read shows a state of its list, and says what is wrong otherwise.
func (s *sight) sound(t int32, r read) bool {
	l, seen, name := s.lists[r.list], s.values(int(t), r), s.history[t].Name
	if len(seen) <= l.clean && slices.Equal(seen, l.order[:len(seen)]) {
		return true
	}
	met := make(map[int]bool, len(seen))
	for _, v := range seen {
		p, ok := l.by[v]
		switch {
		case !ok:
			s.add(Garbage, []int32{t}, "%s saw %d in %s, which no transaction appended", name, v,
				l.name)
			return false
		case met[v]:
			s.add(Garbage, []int32{t}, "%s saw %d twice in %s", name, v, l.name)
			return false
		case s.history[p.txn].Outcome == Aborted:
			writer := s.history[p.txn].Name
			s.add(G1a, []int32{p.txn, t}, "%s saw the %d that %s appended to %s, and %s was "+
				"rolled back", name, v, writer, l.name, writer)
			return false
		}
		met[v] = true
	}
	s.add(Order, []int32{t, l.reader}, "%s and %s saw orders of %s that exclude each other", name,
		s.history[l.reader].Name, l.name)
	return false
}

// internal reports whether a transaction sees, at the end of the list, what it has appended before.
func (s *sight) internal(t int32, r read) bool {
	end := int32(len(s.values(int(t), r)))
	for _, w := range s.appends[t] {
		if w.list != r.list {
			continue
		}
		if seen := w.at <= end; seen != (w.op < r.op) || seen && w.at <= end-r.own {
			s.add(Internal, []int32{t}, "%s reads %s, and does not see exactly its earlier "+
				"appends at the end", s.history[t].Name, s.lists[r.list].name)
			return false
		}
	}
	return true
}

// intermediate looks for a writer that appended more to the list later on.
func (s *sight) intermediate(t int32, r read) {
	l := s.lists[r.list]
	p := l.writer(r.seen)
	if p.txn == uncommitted || s.appends[p.txn][p.nth].last {
		return
	}
	s.named[t] = true
	s.add(G1b, []int32{p.txn, t}, "%s saw %s when %s had appended %d to it, and not yet all",
		s.history[t].Name, l.name, s.history[p.txn].Name, l.order[r.seen-1])
}

// vanished looks for a writer that is seen in a list, and missing in a later read of another.
func (s *sight) vanished(t int32) bool {
	for i, r := range s.reads[t] {
		later := s.reads[t][i+1:]
		if len(later) > 0 && s.fractured(Vanished, t, r, func(w write) bool {
			return w.list != r.list && slices.ContainsFunc(later, func(next read) bool {
				return next.list == w.list && next.seen < w.at
			})
		}) {
			return true
		}
	}
	return false
}

// fractured looks for a writer that is seen in a list, and missing in another.
func (s *sight) fractured(c Class, t int32, r read, missing func(write) bool) bool {
	l := s.lists[r.list]
	for at := r.seen; at > 0; at-- {
		w := l.writer(at).txn
		if w == uncommitted || w == t || len(s.appends[w]) < 2 {
			continue
		}
		i := slices.IndexFunc(s.appends[w], missing)
		if i < 0 {
			continue
		}
		gone, writer := s.appends[w][i], s.history[w].Name
		s.named[t] = true
		s.add(c, []int32{w, t}, "%s saw the %d that %s appended to %s, and read %s "+
			"without the %d that %s appended", s.history[t].Name, l.order[at-1], writer, l.name,
			s.lists[gone.list].name, gone.value, writer)
		return true
	}
	return false
}

// stale looks for appends that a reader should have seen, because their transactions had ended.
func (s *sight) stale() {
	// first has, for each state of each list, which of the transactions that append to it later on
	// was the first to end.
	first := make([][]int32, len(s.lists))
	for n, l := range s.lists {
		first[n] = make([]int32, len(l.order)+1)
		earliest := int32(uncommitted)
		earlier := func(t int32) {
			if t != uncommitted && s.history[t].Outcome == Committed &&
				(earliest == uncommitted || s.history[t].Ended < s.history[earliest].Ended) {
				earliest = t
			}
		}
		for _, w := range l.late {
			earlier(w.txn)
		}
		first[n][len(l.order)] = earliest
		for at := len(l.order); at > 0; at-- {
			earlier(l.writer(int32(at)).txn)
			first[n][at-1] = earliest
		}
	}
	for t := range s.history {
		if !s.counts[t] {
			continue
		}
		for _, r := range s.reads[t] {
			w := first[r.list][r.seen]
			if w == uncommitted || s.history[w].Ended >= s.history[t].Began {
				continue
			}
			s.named[t] = true
			s.add(Stale, []int32{w, int32(t)}, "%s began after %s had ended, and read %s without "+
				"what %s appended", s.history[t].Name, s.history[w].Name, s.lists[r.list].name,
				s.history[w].Name)
			break
		}
	}
}

// updates looks for transactions that have read the same state of a list before they append to it.
func (s *sight) updates() {
	type state struct{ list, seen int32 }
	first := map[state]int32{}
	// states are the keys of first, in the order of the history.
	var states []state
	isShared := map[state]bool{}
	for t := range s.history {
		if !s.counts[t] {
			continue
		}
		// based is the state of each list before the transaction's first append to it.
		based := map[int32]int32{}
		for _, r := range s.reads[t] {
			if r.own == 0 {
				based[r.list] = r.seen
			}
		}
		for _, w := range s.appends[t] {
			seen, ok := based[w.list]
			if !ok {
				continue
			}
			delete(based, w.list)
			at := state{w.list, seen}
			other, taken := first[at]
			if !taken {
				first[at], states = int32(t), append(states, at)
				continue
			}
			s.named[t], s.named[other], isShared[at] = true, true, true
			s.add(LostUpdate, []int32{other, int32(t)}, "%s and %s both read %s with %d values, "+
				"and then appended to it", s.history[other].Name, s.history[t].Name,
				s.lists[w.list].name, seen)
		}
	}
	for _, at := range states {
		if !isShared[at] {
			s.overwritten(first[at], s.lists[at.list], at.seen)
		}
	}
}

// overwritten looks for an append of another transaction between t's read of a list and t's append.
func (s *sight) overwritten(t int32, l *list, seen int32) {
	other := l.writer(seen + 1).txn
	if other == uncommitted || other == t {
		return
	}
	s.named[t] = true
	s.add(LostUpdate, []int32{other, t}, "%s read %s without the %d that %s appended, and then "+
		"appended to it", s.history[t].Name, l.name, l.order[seen], s.history[other].Name)
}
