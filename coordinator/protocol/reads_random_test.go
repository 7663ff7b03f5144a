package protocol

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestRandomReads: transactions of all plans commit at three databases, in any order, while readers
// open and check snapshots. Each accepted set of snapshots shows a transaction everywhere or
// nowhere. A strict one also shows what had been acknowledged before the read began, and with a
// transaction everything that it can have followed.
func TestRandomReads(t *testing.T) {
	accepted, again := 0, 0
	for seed := range uint64(500) {
		w := newReadRace(t, seed)
		for range 1000 {
			w.step()
		}
		w.settle()
		for _, r := range w.readers {
			accepted += r.accepted
			again += r.again
		}
	}
	t.Logf("%d reads accepted, %d snapshots opened again", accepted, again)
	if accepted == 0 || again == 0 {
		t.Error("the worlds are too quiet to prove anything")
	}
}

// readRace is a world of databases, clients and readers around a machine.
type readRace struct {
	t        *testing.T
	seed     uint64
	rand     *rand.Rand
	m        *Machine
	now      Instant
	last     ReqID
	dbs      [3]raceDB
	work     map[txn.ID]*raceWork
	ids      []txn.ID
	readers  []*raceReader
	appends  []Append
	messages []Message
	answers  []Event
	replied  map[ReqID]func(Reply)
}

// raceDB is a database: which numbers run, and which branches were committed.
type raceDB struct {
	next    uint64
	running map[uint64]bool
	has     map[txn.Name]bool
}

// raceWork is a transaction as its client and the databases know it.
type raceWork struct {
	id       txn.ID
	branches []txn.Enlisted
	votes    []txn.BranchVote
	delegate txn.BranchNo
	numbers  map[txn.Name]uint64
	// after are the transactions that it may have seen, and all that these may have.
	after map[txn.ID]bool
	// marked: its delegate has committed; never: it must not.
	marked, never bool
	sent          bool
	// Its client knows that it is committed.
	told bool
}

type raceReader struct {
	places   []int
	strict   bool
	token    string
	told     map[txn.ID]bool
	open     []int // places whose snapshots have to be opened
	shots    map[int]txn.Snapshot
	has      map[int]map[txn.Name]bool
	busy     bool
	failed   int
	accepted int
	again    int
}

func newReadRace(t *testing.T, seed uint64) *readRace {
	w := &readRace{t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)),
		m:    New(NewState(testLog), Config{Block: 1 << 20}, 0),
		work: map[txn.ID]*raceWork{}, replied: map[ReqID]func(Reply){}}
	for i := range w.dbs {
		w.dbs[i] = raceDB{next: 10, running: map[uint64]bool{}, has: map[txn.Name]bool{}}
		w.m.Step(Register{Name: string(rune('a' + i)), Kind: snapshotKind,
			Identity: readDatabase(i), Evidence: true, Delegate: true,
			Position: txn.Position{Timeline: 1, LSN: 1}})
	}
	w.ready()
	w.persist(len(w.appends))
	w.persist(len(w.appends))
	for i := range w.dbs {
		w.m.Step(Swept{RM: RM(i + 1), Identity: readDatabase(i),
			Position: txn.Position{Timeline: 1, LSN: 1}})
	}
	for i := range 3 {
		w.readers = append(w.readers, &raceReader{strict: i == 0})
	}
	return w
}

func (w *readRace) pick(n int) int { return w.rand.IntN(n) }

func (w *readRace) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d: "+format, append([]any{w.seed}, args...)...)
}

// ask hands an event to the machine, whose reply goes to then.
func (w *readRace) ask(e Event, then func(Reply)) {
	w.last++
	w.replied[w.last] = then
	switch r := e.(type) {
	case Begin:
		r.Req = w.last
		w.m.Step(r)
	case Commit:
		r.Req = w.last
		w.m.Step(r)
	case StartRead:
		r.Req = w.last
		w.m.Step(r)
	case CheckRead:
		r.Req = w.last
		w.m.Step(r)
	}
	w.ready()
}

func (w *readRace) ready() {
	checkCounts(w.t, w.m)
	r := w.m.Ready()
	w.appends = append(w.appends, r.Appends...)
	w.messages = append(w.messages, r.Messages...)
	for _, rep := range r.Replies {
		then := w.replied[rep.Req]
		delete(w.replied, rep.Req)
		then(rep)
	}
	if r.Confirm != 0 {
		w.m.Step(Confirmed{Round: r.Confirm})
		w.ready()
	}
}

func (w *readRace) persist(n int) {
	if n == 0 {
		return
	}
	index := w.appends[n-1].Index
	w.appends = w.appends[n:]
	w.m.Step(Persisted{Index: index})
	w.ready()
}

// take removes a random element.
func take[T any](w *readRace, all *[]T) T {
	i := w.pick(len(*all))
	x := (*all)[i]
	*all = slices.Delete(*all, i, i+1)
	return x
}

// step lets one thing happen.
func (w *readRace) step() {
	switch n := w.pick(20); {
	case n < 1:
		w.begin()
	case n < 6 && len(w.ids) > 0:
		// Mostly one of the last.
		last := min(len(w.ids), 4+w.pick(8))
		w.client(w.work[w.ids[len(w.ids)-1-w.pick(last)]])
	case n < 8 && len(w.appends) > 0:
		w.persist(1 + w.pick(len(w.appends)))
	case n < 11 && len(w.messages) > 0:
		w.carry(take(w, &w.messages))
	case n < 14 && len(w.answers) > 0:
		w.m.Step(take(w, &w.answers))
		w.ready()
	case n == 19 && w.pick(10) == 0:
		w.now += Instant(w.pick(40)) * second
		w.m.Step(Tick{Now: w.now})
		w.ready()
	default:
		w.read(w.readers[w.pick(len(w.readers))])
	}
}

// begin starts a transaction at two or three databases. Its client prepares at once.
func (w *readRace) begin() {
	places := []string{"a", "b", "c"}
	if leave := w.pick(4); leave < 3 {
		places = slices.Delete(places, leave, leave+1)
	}
	r := txn.BeginRequest{Resources: places}
	if w.pick(4) == 0 {
		r.Delegate = places[w.pick(len(places))]
	}
	w.ask(Begin{Request: r}, func(rep Reply) {
		if rep.Begun == nil {
			return
		}
		t := &raceWork{id: rep.Begun.ID, branches: rep.Begun.Branches,
			delegate: rep.Begun.Delegate, numbers: map[txn.Name]uint64{}, after: map[txn.ID]bool{}}
		w.work[t.id], w.ids = t, append(w.ids, t.id)
		if t.delegate == 0 && w.pick(4) == 0 {
			w.join(t)
		}
	})
}

// join adds a branch of another process at a database where there is one already.
func (w *readRace) join(t *raceWork) {
	w.ask(Begin{Request: txn.BeginRequest{ID: t.id, Part: "other",
		Resources: []string{t.branches[0].Resource}}}, func(rep Reply) {
		if rep.Begun != nil {
			t.branches = append(t.branches, rep.Begun.Branches...)
		}
	})
}

func (w *readRace) at(b txn.Enlisted) *raceDB { return &w.dbs[b.Resource[0]-'a'] }

// client takes the next step of a transaction: it prepares a branch, or sends the votes.
func (w *readRace) client(t *raceWork) {
	if n := len(t.votes); n < len(t.branches) {
		if t.branches[n].Branch == t.delegate {
			t.votes = append(t.votes, txn.BranchVote{Branch: t.delegate})
			return
		}
		t.votes = append(t.votes, w.prepare(t, t.branches[n]))
		return
	}
	if t.delegate != 0 && !t.marked && !t.never {
		w.mark(t)
		return
	}
	if t.sent || t.never || w.pick(8) == 0 {
		return
	}
	t.sent = true
	c := txn.CommitRequest{ID: t.id, Votes: t.votes, Ack: txn.AckLevel(w.pick(2))}
	if c.Ack == txn.AckDecided && w.pick(2) == 0 && t.delegate == 0 {
		c.Votes = nil // The coordinator asks for the votes: the parallel plan.
	}
	w.ask(Commit{Request: c}, func(rep Reply) {
		t.told = rep.Result != nil && rep.Result.Outcome == txn.OutcomeCommitted
	})
}

// follow notes what a branch can have seen until it ends its work.
func (w *readRace) follow(t *raceWork, db *raceDB) {
	for n := range db.has {
		t.after[n.ID()] = true
		maps.Copy(t.after, w.work[n.ID()].after)
	}
}

func (w *readRace) prepare(t *raceWork, b txn.Enlisted) txn.BranchVote {
	db := w.at(b)
	w.follow(t, db)
	if w.pick(5) == 0 {
		return txn.BranchVote{Branch: b.Branch, Vote: txn.VoteReadOnly}
	}
	number := db.begin()
	t.numbers[b.Name] = number
	return w.yes(b, number)
}

func (db *raceDB) begin() uint64 {
	db.next++
	db.running[db.next-1] = true
	return db.next - 1
}

func (w *readRace) yes(b txn.Enlisted, number uint64) txn.BranchVote {
	return vote(b.Branch, int(b.Resource[0]-'a'), number)
}

// mark commits the delegate with the votes of the others.
func (w *readRace) mark(t *raceWork) {
	i := slices.IndexFunc(t.branches, func(b txn.Enlisted) bool { return b.Branch == t.delegate })
	b := t.branches[i]
	db := w.at(b)
	w.follow(t, db)
	t.marked = true
	t.numbers[b.Name] = db.begin()
	t.votes[i] = w.yes(b, t.numbers[b.Name])
	t.votes[i].Vote = txn.VoteCommitted
	db.end(b.Name, t.numbers[b.Name], true)
}

func (db *raceDB) end(n txn.Name, number uint64, commit bool) {
	if delete(db.running, number); commit {
		db.has[n] = true
	}
}

// carry lets a database do what a message asks. The answer is on its way.
func (w *readRace) carry(msg Message) {
	t, db := w.work[msg.ID], &w.dbs[msg.RM-1]
	if t == nil {
		t = &raceWork{} // Its client does not know it yet.
	}
	number := t.numbers[msg.Name]
	f := Finished{ID: msg.ID, Branch: msg.Name.Branch, RM: msg.RM, Act: msg.Act,
		Evidence: txn.Evidence{Identity: readDatabase(int(msg.RM - 1)),
			Position: txn.Position{Timeline: 1, LSN: 1}}}
	switch msg.Act {
	case ActPrepare:
		i := slices.IndexFunc(t.votes, func(v txn.BranchVote) bool {
			return v.Branch == msg.Name.Branch
		})
		if i >= 0 {
			w.answers = append(w.answers, Voted{ID: msg.ID, Vote: t.votes[i]})
		} else {
			w.messages = append(w.messages, msg)
		}
		return
	case ActCommit:
		db.end(msg.Name, number, true)
		f.Standing = txn.StandingCommitted
	case ActRollback:
		db.end(msg.Name, number, false)
		f.Standing = txn.StandingRolledBack
	case ActDecide:
		t.never = !t.marked
		if f.Standing = txn.StandingRolledBack; t.marked {
			f.Standing = txn.StandingCommitted
			f.Votes = slices.DeleteFunc(slices.Clone(t.votes), func(v txn.BranchVote) bool {
				return v.Branch == t.delegate
			})
		}
	}
	w.answers = append(w.answers, f)
}

// read takes the next step of a reader.
func (w *readRace) read(r *raceReader) {
	switch {
	case r.busy:
	case r.token == "":
		r.places = []int{0, 1, 2}
		if leave := w.pick(4); leave < 3 {
			r.places = slices.Delete(r.places, leave, leave+1)
		}
		r.busy, r.told, r.shots = true, map[txn.ID]bool{}, map[int]txn.Snapshot{}
		r.has = map[int]map[txn.Name]bool{}
		for id, t := range w.work {
			r.told[id] = t.told
		}
		start := txn.ReadStart{Hold: r.failed > 3}
		for _, i := range r.places {
			start.Resources = append(start.Resources, string(rune('a'+i)))
		}
		w.ask(StartRead{Request: start}, func(rep Reply) {
			if r.busy = false; rep.Read != nil {
				r.token, r.open = rep.Read.Token, slices.Clone(r.places)
			}
		})
	case len(r.open) > 0:
		i := take(w, &r.open)
		r.shots[i], r.has[i] = w.dbs[i].snapshot(i), maps.Clone(w.dbs[i].has)
	default:
		check := txn.ReadCheck{Token: r.token, Strict: r.strict}
		for _, i := range r.places {
			check.Snapshots = append(check.Snapshots, r.shots[i])
		}
		r.busy = true
		w.ask(CheckRead{Request: check}, func(rep Reply) { w.checked(r, rep) })
	}
}

func (db *raceDB) snapshot(i int) txn.Snapshot {
	return snap(i, db.next, slices.Sorted(maps.Keys(db.running))...)
}

func (w *readRace) checked(r *raceReader, rep Reply) {
	r.busy = false
	if rep.Err != nil || r.failed > 3 && len(rep.Read.Behind) > 0 {
		r.token = ""
		r.failed++
		return
	}
	for _, name := range rep.Read.Behind {
		r.open = append(r.open, int(name[0]-'a'))
	}
	if r.again += len(r.open); len(r.open) > 0 {
		r.failed++
		return
	}
	r.token, r.failed = "", 0
	r.accepted++
	w.verify(r)
}

// verify compares what an accepted read shows with what happened.
func (w *readRace) verify(r *raceReader) {
	wrote, shown := map[txn.ID]int{}, map[txn.ID]int{}
	for id, t := range w.work {
		for _, b := range t.branches {
			if i := int(b.Resource[0] - 'a'); t.numbers[b.Name] != 0 && r.has[i] != nil {
				wrote[id]++
				if r.has[i][b.Name] {
					shown[id]++
				}
			}
		}
	}
	for id, n := range shown {
		if n != wrote[id] {
			w.fail("atomic: the read shows %d of %d branches of %d", n, wrote[id], id.Seq())
		}
		for before := range w.work[id].after {
			if r.strict && shown[before] != wrote[before] {
				w.fail("prefix: the read shows %d, and not %d, which it may have seen",
					id.Seq(), before.Seq())
			}
		}
	}
	for id, told := range r.told {
		if r.strict && told && shown[id] != wrote[id] {
			w.fail("prefix: the read does not show %d, which was acknowledged before",
				id.Seq())
		}
	}
}

// settle lets everything end, and then no reader may wait any longer.
func (w *readRace) settle() {
	for range 100 {
		for len(w.appends) > 0 {
			w.persist(len(w.appends))
		}
		for _, m := range w.messages {
			if m.Act == ActPrepare && len(w.work[m.ID].votes) < len(w.work[m.ID].branches) {
				w.client(w.work[m.ID])
			}
		}
		messages := w.messages
		w.messages = nil
		for _, m := range messages {
			w.carry(m)
		}
		answers := w.answers
		w.answers = nil
		for _, a := range answers {
			w.m.Step(a)
			w.ready()
		}
		w.now += second
		w.m.Step(Tick{Now: w.now})
		w.ready()
	}
	for _, r := range w.readers {
		if r.busy {
			w.fail("a reader of %v still waits", r.places)
		}
	}
}
