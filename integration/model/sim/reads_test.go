package sim

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/integration/model/explore"
	"github.com/gavel-tx/gavel/txn"
)

// consistentRead: a read that was accepted shows a transaction at all of its databases, or at none.
const consistentRead explore.Checker = "consistent read"

// snapshotKind is the kind of databases whose snapshots can be compared.
const snapshotKind = "postgres"

// reader reads several databases as they were at one moment, again and again.
type reader struct {
	w      *world
	places []*database
	token  string
	strict bool
	shots  []shot
	// How often snapshots were refused in a row.
	behind int
}

// shot is a snapshot, and the branches whose changes it has.
type shot struct {
	txn.Snapshot
	has map[txn.Name]bool
}

// reads lets a reader in, if there are two databases for it. The sessions of the others are not
// its own.
func (w *world) reads() {
	r := &reader{w: w}
	for _, d := range w.dbs {
		if !d.spec.kv && !d.spec.hosted {
			r.places = append(r.places, d)
		}
	}
	if w.opt.reads && len(r.places) > 1 {
		w.after(w.spread(w.opt.think), r.start)
	}
}

// pause lets the reader go on a moment later.
func (r *reader) pause(do func()) {
	r.w.after(r.w.spread(r.w.opt.think), func() {
		if !r.w.healed && r.w.broken == nil {
			do()
		}
	})
}

func (r *reader) start() {
	q := txn.ReadStart{Hold: r.behind > 2}
	for _, d := range r.places {
		q.Resources = append(q.Resources, d.name)
	}
	r.strict = r.w.some(300)
	r.w.request(protocol.StartRead{Request: q}, func(rep protocol.Reply, ok bool) {
		if !ok || rep.Read == nil {
			r.pause(r.start)
			return
		}
		r.token, r.shots = rep.Read.Token, make([]shot, len(r.places))
		r.pause(func() { r.open(q.Resources) })
	})
}

// open opens the snapshots of the named databases, one after the other. The address of one may lead
// astray, and then the client starts again: an old primary is nothing to read from.
func (r *reader) open(names []string) {
	i := slices.IndexFunc(r.places, func(d *database) bool { return d.name == names[0] })
	d := r.places[i]
	if !d.up || d.front() != d.primary {
		r.pause(r.start)
		return
	}
	r.shots[i] = d.primary.snapshot(d.name)
	if names = names[1:]; len(names) > 0 {
		r.pause(func() { r.open(names) })
		return
	}
	r.pause(r.check)
}

func (s *server) snapshot(name string) shot {
	x := shot{txn.Snapshot{Resource: name, Identity: s.identity, Timeline: s.timeline,
		Min: s.nextXID, Max: s.nextXID}, map[txn.Name]bool{}}
	for n, row := range s.rows {
		switch row.kind {
		case opPrepare:
			x.Running = append(x.Running, row.xid)
		case opCommit, opPlain, opMark:
			x.has[n] = true
		}
	}
	for _, s := range s.sessions {
		x.Running = append(x.Running, s.xid)
	}
	slices.Sort(x.Running)
	x.Running = slices.Compact(x.Running)
	if len(x.Running) > 0 {
		x.Min = x.Running[0]
	}
	return x
}

func (r *reader) check() {
	q := txn.ReadCheck{Token: r.token, Strict: r.strict}
	for _, s := range r.shots {
		q.Snapshots = append(q.Snapshots, s.Snapshot)
	}
	if r.w.opt.flaw == readsUnchecked {
		r.verify()
	}
	r.w.request(protocol.CheckRead{Request: q}, func(rep protocol.Reply, ok bool) {
		switch {
		case !ok || rep.Read == nil:
			r.pause(r.start)
			return
		case len(rep.Read.Behind) > 0:
			r.w.count[readAgain]++
			if r.behind++; r.behind > 2 {
				r.pause(r.start)
				return
			}
			r.pause(func() { r.open(rep.Read.Behind) })
			return
		}
		r.behind = 0
		r.w.count[accepted]++
		r.verify()
		r.pause(r.start)
	})
}

// verify looks for a transaction of which the snapshots show a part. People who end branches are no
// fault of the read, nor is a branch that no primary has any longer.
func (r *reader) verify() {
	for _, e := range r.w.ledger.all {
		wrote, shown, spoilt := 0, 0, e.Heuristic != 0 || e.OrderedCommit|e.OrderedBack != 0
		for i := range e.branches {
			t := &e.branches[i]
			spoilt = spoilt || t.touched()
			at := slices.Index(r.places, r.w.dbs[t.db])
			if at < 0 || t.readOnly || !t.prepared && !t.committed {
				continue
			}
			n := txn.NameOf(e.id, txn.BranchNo(i+1))
			spoilt = spoilt || r.places[at].primary.rows[n].kind == 0
			if wrote++; r.shots[at].has[n] {
				shown++
			}
		}
		if shown > 0 && shown < wrote && !spoilt {
			r.w.fail(consistentRead, "a read shows %d of the %d branches of %d", shown, wrote,
				e.id.Seq())
		}
	}
}
