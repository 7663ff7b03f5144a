package protocol

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// readWorld drives a machine whose resources a, b and c are databases with snapshots. Nothing is
// durable or finished before the test says so.
type readWorld struct {
	t        *testing.T
	m        *Machine
	cfg      Config
	appends  []Append
	records  []Record
	messages []Message
	lookups  []Lookup
	replies  map[ReqID]Reply
	last     ReqID
	round    uint64
	now      Instant
}

func newReadWorld(t *testing.T, cfg Config) *readWorld {
	w := &readWorld{t: t, cfg: cfg, m: New(NewState(testLog), cfg, 0), replies: map[ReqID]Reply{}}
	w.meet(1)
	return w
}

// meet lets all resources show themselves, and what is prepared: nothing.
func (w *readWorld) meet(timeline uint32) {
	for i := range 3 {
		w.register(i, timeline)
	}
	w.persist()
	for i := range 3 {
		w.list(i, timeline)
	}
}

// list judges a listing of resource i.
func (w *readWorld) list(i int, timeline uint32, names ...SweptName) {
	w.do(Swept{RM: RM(i + 1), Identity: readDatabase(i), Names: names,
		Position: txn.Position{Timeline: timeline, LSN: 3}})
}

// register lets resource i show itself.
func (w *readWorld) register(i int, timeline uint32) {
	w.do(Register{Name: string(rune('a' + i)), Kind: snapshotKind, Identity: readDatabase(i),
		Position: txn.Position{Timeline: timeline, LSN: 1}, Evidence: true, Delegate: true})
}

func readDatabase(i int) txn.Identity { return txn.Identity{System: uint64(i + 1), Database: 7} }

func (w *readWorld) do(e Event) ReqID {
	w.last++
	switch r := e.(type) {
	case Begin:
		r.Req = w.last
		e = r
	case Commit:
		r.Req = w.last
		e = r
	case StartRead:
		r.Req = w.last
		e = r
	case CheckRead:
		r.Req = w.last
		e = r
	case StartHold:
		r.Req = w.last
		e = r
	case ConfirmHold:
		r.Req = w.last
		e = r
	case AwaitCommits:
		r.Req = w.last
		e = r
	}
	w.m.Step(e)
	w.ready()
	return w.last
}

func (w *readWorld) ready() {
	r := w.m.Ready()
	w.appends = append(w.appends, r.Appends...)
	w.messages = append(w.messages, r.Messages...)
	w.lookups = append(w.lookups, r.Lookups...)
	for _, rep := range r.Replies {
		w.replies[rep.Req] = rep
	}
	w.round = max(w.round, r.Confirm)
}

// persist makes everything durable that was appended.
func (w *readWorld) persist() {
	for len(w.appends) > 0 {
		a := w.appends[0]
		w.appends, w.records = w.appends[1:], append(w.records, a.Record)
		w.m.Step(Persisted{Index: a.Index})
		w.ready()
	}
}

func (w *readWorld) tick(by Instant) {
	w.now += by
	w.do(Tick{Now: w.now})
}

// crash starts the next epoch with all that is durable.
func (w *readWorld) crash() {
	state := NewState(testLog)
	for _, r := range w.records {
		if err := state.Apply(r); err != nil {
			w.t.Fatal(err)
		}
	}
	state.Epoch++
	w.appends, w.messages, w.now = nil, nil, 0
	w.m = New(state, w.cfg, 0)
	w.meet(1)
}

// begin starts a transaction with a branch at each of the resources, such as "ab".
func (w *readWorld) begin(places, delegate string) txn.ID {
	req := w.do(Begin{Request: txn.BeginRequest{Resources: strings.Split(places, ""),
		Delegate: delegate}})
	w.persist()
	if w.replies[req].Begun == nil {
		w.t.Fatal(w.replies[req].Err)
	}
	return w.replies[req].Begun.ID
}

// vote is a Yes of branch no at resource i, whose transaction has a number there.
func vote(no txn.BranchNo, i int, number uint64) txn.BranchVote {
	return txn.BranchVote{Branch: no, Vote: txn.VoteYes, Evidence: txn.Evidence{
		Identity: readDatabase(i), Position: txn.Position{Timeline: 1, LSN: 2}, XID: number}}
}

// transfer decides a transaction with branches at a and b, whose number is the same at both. Its
// COMMIT is not durable yet.
func (w *readWorld) transfer(number uint64) txn.ID {
	id := w.begin("ab", "")
	w.do(Commit{Request: txn.CommitRequest{ID: id,
		Votes: []txn.BranchVote{vote(1, 0, number), vote(2, 1, number)}}})
	return id
}

// applied lets a resource prove the commit of a branch.
func (w *readWorld) applied(id txn.ID, branches ...txn.BranchNo) {
	for _, no := range branches {
		w.do(Finished{ID: id, Branch: no, RM: w.m.live[id].branch(no).rm, Act: ActCommit,
			Standing: txn.StandingCommitted})
	}
}

// sent reports whether a COMMIT went to a branch.
func (w *readWorld) sent(id txn.ID, no txn.BranchNo) bool {
	return slices.ContainsFunc(w.messages, func(m Message) bool {
		return m.Act == ActCommit && m.ID == id && m.Name.Branch == no
	})
}

func (w *readWorld) start(places string) string {
	return w.token(w.do(StartRead{Request: txn.ReadStart{Resources: strings.Split(places, "")}}))
}

func (w *readWorld) token(req ReqID) string {
	if w.replies[req].Read == nil {
		w.t.Fatalf("no token: %v", w.replies[req].Err)
	}
	return w.replies[req].Read.Token
}

// snap is a snapshot of resource i that shows the numbers below max, but for the running ones.
func snap(i int, max uint64, running ...uint64) txn.Snapshot {
	s := txn.Snapshot{Resource: string(rune('a' + i)), Identity: readDatabase(i), Timeline: 1,
		Min: max, Max: max, Running: running}
	if len(running) > 0 {
		s.Min = running[0]
	}
	return s
}

func (w *readWorld) check(token string, strict bool, s ...txn.Snapshot) ReqID {
	return w.do(CheckRead{Request: txn.ReadCheck{Token: token, Strict: strict, Snapshots: s}})
}

// verdict is the answer to a check or a barrier in a word or two.
func (w *readWorld) verdict(req ReqID) string {
	r, answered := w.replies[req]
	switch {
	case !answered:
		return "waits"
	case r.Err != nil:
		return string(txn.ReasonOf(r.Err))
	case r.Read != nil && len(r.Read.Behind) > 0:
		return "behind " + strings.Join(r.Read.Behind, " ")
	}
	return "ok"
}

// readLabels has each label of the comment on readCheck.
var readLabels = []struct {
	label string
	play  func(w *readWorld) ReqID
	want  string
}{
	{"(whole) all seen", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 11), snap(1, 11))
	}, "ok"},
	{"(whole) none seen", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 10), snap(1, 11, 10))
	}, "ok"},
	{"(whole) one commit is atomic", func(w *readWorld) ReqID {
		token, id := w.start("ac"), w.transfer(10)
		w.persist()
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 11), snap(2, 1))
	}, "ok"},
	{"(whole) a branch that only read", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.begin("ab", "")
		w.do(Commit{Request: txn.CommitRequest{ID: id, Votes: []txn.BranchVote{
			vote(1, 0, 10), {Branch: 2, Vote: txn.VoteReadOnly}}}})
		w.persist()
		w.applied(id, 1)
		return w.check(token, false, snap(0, 10), snap(1, 10))
	}, "ok"},
	{"(aborted) another program has rolled a branch back", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1)
		w.do(Finished{ID: id, Branch: 2, RM: 2, Act: ActCommit,
			Standing: txn.StandingRolledBack})
		w.persist()
		return w.check(token, true, snap(0, 11), snap(1, 10))
	}, "ok"},
	{"(half) committed at both", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 11), snap(1, 10))
	}, "behind b"},
	{"(half) not committed yet", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1)
		return w.check(token, false, snap(0, 11), snap(1, 11, 10))
	}, "waits"},
	{"(half) committed at one, and the answer of its resource is on its way",
		func(w *readWorld) ReqID {
			token := w.start("ab")
			w.transfer(10)
			w.persist()
			return w.check(token, false, snap(0, 11), snap(1, 11, 10))
		}, "waits"},
	{"(undecided)", func(w *readWorld) ReqID {
		token := w.start("ab")
		w.transfer(10)
		return w.check(token, true, snap(0, 11, 10), snap(1, 11, 10))
	}, "ok"},
	{"(aborted)", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.begin("ab", "")
		w.do(Commit{Request: txn.CommitRequest{ID: id, Votes: []txn.BranchVote{
			vote(1, 0, 10), {Branch: 2, Vote: txn.VoteNo}}}})
		// A snapshot does not tell a transaction that was rolled back from a committed one.
		return w.check(token, true, snap(0, 11), snap(1, 10))
	}, "ok"},
	{"(missing) decided before the token", func(w *readWorld) ReqID {
		id := w.transfer(10)
		w.persist()
		token := w.start("ab")
		w.applied(id, 1, 2)
		return w.check(token, true, snap(0, 11, 10), snap(1, 11, 10))
	}, "behind a b"},
	{"(missing) only for a strict read", func(w *readWorld) ReqID {
		id := w.transfer(10)
		w.persist()
		token := w.start("ab")
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 11, 10), snap(1, 11, 10))
	}, "ok"},
	{"(missing) decided before one that is seen", func(w *readWorld) ReqID {
		token, first := w.start("ab"), w.begin("ac", "")
		w.do(Commit{Request: txn.CommitRequest{ID: first,
			Votes: []txn.BranchVote{vote(1, 0, 10), vote(2, 2, 10)}}})
		w.persist()
		w.applied(first, 1, 2)
		second := w.begin("bc", "")
		w.do(Commit{Request: txn.CommitRequest{ID: second,
			Votes: []txn.BranchVote{vote(1, 1, 20), vote(2, 2, 20)}}})
		w.persist()
		w.applied(second, 1, 2)
		return w.check(token, true, snap(0, 10), snap(1, 21))
	}, "behind a"},
	{"(whole) a strict read may lack the latest", func(w *readWorld) ReqID {
		token := w.start("ab")
		for _, number := range []uint64{10, 20} {
			id := w.transfer(number)
			w.persist()
			w.applied(id, 1, 2)
		}
		return w.check(token, true, snap(0, 20), snap(1, 20))
	}, "ok"},
	{"(delegated)", func(w *readWorld) ReqID {
		token := w.start("ab")
		w.begin("ab", "a")
		return w.check(token, false, snap(0, 11), snap(1, 11, 10))
	}, "waits"},
	{"(later)", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(10)
		w.persist()
		w.applied(id, 1)
		req := w.check(token, false, snap(0, 11), snap(1, 10))
		w.begin("ab", "a")
		w.applied(id, 2)
		return req
	}, "behind b"},
	{"(unclear)", func(w *readWorld) ReqID {
		token, id := w.start("ab"), w.transfer(0)
		w.persist()
		w.applied(id, 1, 2)
		return w.check(token, false, snap(0, 11), snap(1, 11))
	}, "READ_EXPIRED"},
}

func TestReadLabels(t *testing.T) {
	for _, x := range readLabels {
		t.Run(x.label, func(t *testing.T) {
			w := newReadWorld(t, Config{})
			if got := w.verdict(x.play(w)); got != x.want {
				t.Errorf("%s, want %s", got, x.want)
			}
		})
	}
}

// TestReadWaitsForTheBranchThatLacks: the answer comes when the client can open the snapshot again.
func TestReadWaitsForTheBranchThatLacks(t *testing.T) {
	w := newReadWorld(t, Config{})
	token, id := w.start("ab"), w.transfer(10)
	w.persist()
	w.applied(id, 1)
	req := w.check(token, false, snap(0, 11), snap(1, 11, 10))
	w.applied(id, 2)
	if got := w.verdict(req); got != "behind b" {
		t.Errorf("%s after the commit", got)
	}
	if got := w.verdict(w.check(token, false, snap(0, 11), snap(1, 11))); got != "ok" {
		t.Errorf("%s with a new snapshot", got)
	}
}

// TestReadGivesUp: a branch that cannot be committed does not hold up a reader for long, and the
// refusal names it.
func TestReadGivesUp(t *testing.T) {
	w := newReadWorld(t, Config{})
	token, id := w.start("ab"), w.transfer(10)
	w.persist()
	w.applied(id, 1)
	req := w.check(token, false, snap(0, 11), snap(1, 11, 10))
	w.tick(readWait - 1)
	if got := w.verdict(req); got != "waits" {
		t.Fatalf("%s before its time", got)
	}
	if next := w.m.NextTimer(); next != readWait {
		t.Errorf("the next timer is at %d", next)
	}
	w.tick(1)
	err := w.replies[req].Err
	if txn.ReasonOf(err) != txn.ReasonNotReady || !strings.Contains(fmt.Sprint(err), id.String()) ||
		!strings.Contains(fmt.Sprint(err), `"b"`) {
		t.Errorf("refused with %v", err)
	}
}
