package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// readCheck is a CheckRead that is being answered. Each transaction is compared with the snapshots
// at the resources where it wrote. A branch is
//
//	seen     committed before the token, so before any snapshot was opened; or the snapshot shows
//	         its number
//	unseen   the snapshot does not show its number
//	unclear  its number is not known, or it is from before a failover, which assigns numbers again
//
// and the transaction is one of these:
//
//	(aborted)   it is rolled back, or operators have to repair it: left out
//	(undecided) the coordinator decides it, and has not. No branch is committed: left out
//	(later)     a resource may decide it, and its client was notified only after the
//	            snapshots were opened: left out
//	(delegated) a resource may have decided it already: wait until the decision is known
//	(unclear)   a branch is unclear: wait until it is committed. Then the read starts
//	            again, with a token from after that, and the branch is seen
//	(half)      some branches are seen, and some unseen: wait until these are committed.
//	            Then their snapshots must be opened again
//	(missing)   for a strict read: it was decided before the token, or before a transaction
//	            that is seen, and a branch is unseen: the same
//	(whole)     anything else: the snapshots agree about it
//
// Without (later) and (delegated), a plain read needs only transactions that wrote at two of its
// resources: one commit is atomic.
//
// # Why nothing is missed
//
// A transaction that has completed before the token is seen. One that completes later is open or
// remembered. A branch is committed only after the decision. In the classic plan the coordinator
// knows that before any resource, and in the parallel one too, which sends no COMMIT before its
// record is durable. In the delegate and the one-phase plan a resource decides first, and that is
// (delegated). A deposed coordinator does not know the transactions of its successor. So where the
// log is shared, a good answer waits for the proof that this process still owned the log after the
// snapshots had been opened.
//
// # Why a strict read is a prefix
//
// Moments are in the order in which transactions can follow each other. A transaction that a
// resource decides has two: since is from before its decision, and decidedAt from after it. It may
// have followed all that was decided up to the second, and may have been followed by all that was
// decided after the first. If its own resource does not show it, it was decided after the token.
type readCheck struct {
	req   ReqID
	token moment
	// A strict read has to show what was decided before from. Under a hold that is its beginning.
	strict bool
	from   moment
	// at is the moment at which it came. The snapshots are older.
	at     moment
	places []readPlace
	until  Instant
	// It waits for a transaction, which was at this stage.
	wait  *transaction
	stage stage
}

// stage changes whenever a transaction comes further, as far as readers can see it.
type stage struct {
	state   txn.State
	implied bool
	ended   int
}

func (t *transaction) stage() stage {
	s := stage{state: t.state, implied: t.implied}
	for i := range t.branches {
		if !t.branches[i].open() {
			s.ended++
		}
	}
	return s
}

// readPlace is a snapshot with its resource.
type readPlace struct {
	rm RM
	txn.Snapshot
}

// footprint is what a transaction has written, as far as readers can see it.
type footprint struct {
	id txn.ID
	// It was decided after since, and not after decidedAt. Both are 0 if an earlier epoch decided.
	since, decidedAt moment
	// ended is when all branches were committed, or 0.
	ended moment
	// ahead: its delegate had committed before this epoch, and the log does not say where.
	ahead  bool
	writes []write
}

// write is a branch with changes.
type write struct {
	rm       RM
	at       txn.Identity
	timeline uint32
	number   uint64
	// committed: its resource has proven that, at the moment until.
	committed bool
	until     moment
	// decides: its resource decides the transaction.
	decides bool
}

// footprint appends the branches to writes that are committed, or will be.
func (t *transaction) footprint(writes []write) footprint {
	f := footprint{id: t.id, since: t.since, decidedAt: t.decidedAt, writes: writes,
		ahead: t.resumed && t.plan == txn.PlanDelegate && t.delegateNo == 0}
	for _, b := range t.branches {
		if b.rm != 0 && (b.state == txn.BranchCommitted || b.state == txn.BranchPrepared) {
			f.writes = append(f.writes, write{rm: b.rm, at: b.evidence.Identity,
				timeline: b.evidence.Timeline, number: b.evidence.XID,
				committed: b.state == txn.BranchCommitted, until: b.until,
				decides: t.alone || b.no == t.delegateNo})
		}
	}
	return f
}

// checkRead takes the snapshots of a read.
func (m *Machine) checkRead(e CheckRead) error {
	token, from, err := m.moments(e.Request.Token)
	if err != nil {
		return err
	}
	m.reads.holds.release(token)
	m.reads.changed = true
	c := &readCheck{req: e.Req, token: token, strict: e.Request.Strict, from: from,
		at: m.reads.pass(), until: m.patience(e.Until)}
	for _, s := range e.Request.Snapshots {
		r, err := m.readable("snapshots", s.Resource)
		if err != nil {
			return err
		}
		if err := r.refuseSnapshot(s); err != nil {
			return err
		}
		if !r.complete() || token < r.past.since {
			return txn.Refusef(txn.ReasonReadExpired, "token", "%q has failed over since it was "+
				"taken; start the read again", r.Name)
		}
		if token < r.expired {
			return txn.Refusef(txn.ReasonReadExpired, "token", "another log may have worked at "+
				"%q since it was taken; start the read again", r.Name)
		}
		c.places = append(c.places, readPlace{r.RM, s})
	}
	if n := len(m.reads.checks); n >= maxReadChecks {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d reads wait for transactions, and that is "+
			"the limit", n)
	}
	m.reads.checks = append(m.reads.checks, c)
	return nil
}

// refuseSnapshot names what is wrong with the server of a snapshot.
func (r *resource) refuseSnapshot(s txn.Snapshot) error {
	refuse := func(reason txn.Reason, format string, args ...any) error {
		return txn.Refusef(reason, "snapshots", format, args...).At(r.Name)
	}
	switch {
	case s.Identity != r.Identity:
		return refuse(txn.ReasonInvalid, "the snapshot of %q is of database %s, and %s is "+
			"registered under this name", r.Name, s.Identity, r.Identity)
	case s.Timeline < r.seen.Timeline:
		return refuse(txn.ReasonNotReady, "the snapshot of %q is of timeline %d, and the resource "+
			"was seen on %d: an old primary", r.Name, s.Timeline, r.seen.Timeline)
	case s.Timeline > r.seen.Timeline:
		return refuse(txn.ReasonNotReady, "%q has failed over to timeline %d, and the coordinator "+
			"has yet to see that", r.Name, s.Timeline)
	}
	return nil
}

// verdict is the answer to a check, as far as it is known.
type readVerdict struct {
	// behind has a bit for each place whose snapshot must be opened again.
	behind uint64
	// expired: the token is too old to say what the snapshots show.
	expired bool
	// wait is a transaction that has to come further first, at the resource.
	wait  *transaction
	place int
}

// check answers, or returns true if that has to wait. It compares nothing before the transaction
// that it waits for has come further: otherwise many waiting readers would slow down all writers.
func (m *Machine) check(c *readCheck) (waits bool) {
	if c.wait != nil && c.wait.stage() == c.stage && m.now < c.until {
		return true
	}
	v := m.compare(c)
	switch {
	case v.expired:
		m.refuse(c.req, txn.Refusef(txn.ReasonReadExpired, "token", "the token is from before a "+
			"transaction whose changes the snapshots may show or not; start the read again"))
	case v.wait != nil && m.now < c.until:
		c.wait, c.stage = v.wait, v.wait.stage()
		return true
	case v.wait != nil:
		name := c.places[v.place].Resource
		m.refuse(c.req, txn.Refusef(txn.ReasonNotReady, "snapshots", "transaction %s has not "+
			"been finished at %q in time (%s)", v.wait.id, name, v.wait.state).At(name))
	case v.behind != 0:
		m.reply(Reply{Req: c.req, Read: &Read{Behind: c.names(v.behind)}})
	case m.cfg.Shared:
		m.unproven = append(m.unproven, Reply{Req: c.req, Read: &Read{}})
	default:
		m.reply(Reply{Req: c.req, Read: &Read{}})
	}
	return false
}

func (c *readCheck) names(places uint64) (names []string) {
	for i, p := range c.places {
		if places>>i&1 == 1 {
			names = append(names, p.Resource)
		}
	}
	return names
}

// compare looks at all transactions that the snapshots may show in part.
func (m *Machine) compare(c *readCheck) (v readVerdict) {
	r := &m.reads
	from, _ := slices.BinarySearchFunc(r.ended, c.token, func(f footprint, at moment) int {
		if f.ended < at {
			return -1
		}
		return 1
	})
	var latest moment
	// Thousands of transactions may wait for a resource. Their branches take turns in one room.
	room := make([]write, 0, txn.MaxBranches)
	if c.strict {
		latest = c.from
		for _, f := range r.ended[from:] {
			latest = max(latest, c.shows(f))
		}
		for _, t := range r.open {
			if t.decidedAt != 0 {
				latest = max(latest, c.shows(t.footprint(room)))
			}
		}
	}
	for _, f := range r.ended[from:] {
		c.judge(&v, nil, f, latest)
	}
	for _, t := range r.open {
		switch {
		case t.state == txn.StateCommitting || t.implied:
			c.judge(&v, t, t.footprint(room), latest)
		case t.since >= c.at: // (later)
		default:
			c.await(&v, t) // (delegated)
		}
	}
	return v
}

// shows returns the moment up to which a transaction was decided that a snapshot shows, or 0.
func (c *readCheck) shows(f footprint) moment {
	for _, w := range f.writes {
		for i := range c.places {
			if c.places[i].holds(w) && c.sight(w, i) == seen {
				return f.decidedAt
			}
		}
	}
	return 0
}

// await waits for a transaction that a resource decides, if a snapshot may show a part of it.
func (c *readCheck) await(v *readVerdict, t *transaction) {
	branches, decides, place := 0, t.alone, 0
	for _, b := range t.branches {
		for i, p := range c.places {
			if p.rm != b.rm || b.state == txn.BranchReadOnly {
				continue
			}
			branches++
			if place = i; b.no == t.delegateNo {
				decides = true
			}
		}
	}
	if c.strict && branches > 0 || decides && branches > 1 {
		v.wait, v.place = t, place
	}
}

// holds reports whether the branch is in the database of the snapshot. It may have been written
// under another name of the same database.
func (p *readPlace) holds(w write) bool { return p.rm == w.rm || p.Identity == w.at }

// sight is whether a snapshot shows a branch.
type sight uint8

const (
	unclear sight = iota
	seen
	unseen
)

func (c *readCheck) sight(w write, place int) sight {
	s := &c.places[place].Snapshot
	switch {
	case w.committed && w.until < c.token:
		return seen
	case w.number == 0 || w.at != s.Identity || w.timeline != s.Timeline:
		return unclear
	case w.number >= s.Max:
		return unseen
	case w.number < s.Min:
		return seen
	}
	if _, running := slices.BinarySearch(s.Running, w.number); running {
		return unseen
	}
	return seen
}

// judge compares a decided transaction with the snapshots. t is nil if it has completed.
func (c *readCheck) judge(v *readVerdict, t *transaction, f footprint, latest moment) {
	var sights [unseen + 1]int
	missing, late, place := uint64(0), false, 0
	for _, w := range f.writes {
		for i := range c.places {
			if !c.places[i].holds(w) {
				continue
			}
			how := c.sight(w, i)
			sights[how]++
			if how == seen {
				continue
			}
			if !w.committed {
				late, place = true, i
			}
			if how == unseen {
				missing |= 1 << i
				if w.decides {
					f.since = max(f.since, c.token)
				}
			}
		}
	}
	all := sights[unclear] + sights[seen] + sights[unseen]
	switch {
	case sights[unclear] > 0 && (all > 1 || f.ahead || c.strict): // (unclear)
		v.expired = v.expired || !late
	case missing != 0 && (sights[seen] > 0 || f.ahead): // (half)
		v.behind |= missing
	case missing != 0 && f.since < latest: // (missing)
		v.behind |= missing
	default: // (whole)
		return
	}
	if late {
		v.wait, v.place = t, place
	}
}
