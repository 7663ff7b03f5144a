package protocol

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/gavel-tx/gavel/txn"
)

// move is a snapshot that takes keys out of memory, and that is not durable yet.
type move struct {
	*Move
	records []Record
	// behind is how much of the log the snapshot replaces.
	behind int
}

// moveKeys begins to move keys to a table, and says what the table gets.
func (h *history) moveKeys(d *datadriven.TestData) string {
	if !h.m.KeysToMove() {
		return "too few keys\n"
	}
	h.move = move{Move: h.m.MoveKeys(h.num(d, "table", 1), !d.HasArg("apart")),
		behind: len(h.durable)}
	h.move.records = slices.Collect(h.m.State().RecordsAfter(h.move.Move))
	var seqs []string
	for _, k := range h.move.Keys {
		seqs = append(seqs, fmt.Sprint(k.ID.Seq()))
	}
	t := h.move.Table
	return fmt.Sprintf("table %d of %d keys up to %d: %s, merged %d\n", t.Number, t.Keys, t.Last,
		strings.Join(seqs, " "), h.move.Merged)
}

// moved ends the move. The snapshot takes the place of the log before it.
func (h *history) moved(d *datadriven.TestData) string {
	failed := d.HasArg("failed")
	if !failed {
		h.durable = slices.Concat(h.move.records, h.durable[h.move.behind:])
	}
	h.m.Step(Moved{Move: h.move.Move, Failed: failed})
	return h.ready()
}

// looked is what the caller of a Begin has found in the tables.
func (h *history) looked(d *datadriven.TestData) Looked {
	l := Looked{Upto: h.num(d, "upto", 0)}
	if d.HasArg("found") {
		k := KeyOf(txn.BeginRequest{Key: h.arg(d, "key"), Body: []byte(h.arg(d, "stored"))})
		// A table has only a part of the body's hash.
		clear(k.Body[TableBody:])
		l.Found = KeyRecord{Key: k, ID: txn.NewID(testLog, txn.Seq(h.num(d, "found", 0)))}
	}
	return l
}

// TestSmallTablesAreMerged: however many keys there are, there are few tables to ask.
func TestSmallTablesAreMerged(t *testing.T) {
	s := NewState(testLog)
	m := New(s, Config{TableKeys: 4}, 0)
	s.High = 1 << 20
	most, merges := 0, 0
	for n := range uint64(200) {
		for i := range uint64(4) {
			seq := 1 + n*4 + i
			s.keys.add(KeyRecord{Key: Key{Hash: [16]byte{byte(seq), byte(seq >> 8)}},
				ID: txn.NewID(testLog, txn.Seq(seq))})
		}
		mv := m.MoveKeys(n+1, true)
		if len(mv.Merged) > 0 {
			merges++
		}
		m.Step(Moved{Move: mv})
		most = max(most, len(s.Tables()))
	}
	if s.Keys() != 800 || most > 200/mergeTables+mergeTables || merges != 200/mergeTables {
		t.Errorf("%d keys, up to %d tables, %d merges", s.Keys(), most, merges)
	}
	// All but the last table go with their outcomes.
	last := s.tables[len(s.tables)-1]
	if err := s.Apply(RangeRecord{Low: last.Last, High: s.High}); err != nil {
		t.Fatal(err)
	}
	if len(s.Tables()) != 1 || s.Keys() != int(last.Keys) {
		t.Errorf("left are %v", s.Tables())
	}
}

// TestOpenDecisionsWaitForNoSnapshot: their keys stay in memory. Others are not refused for that.
func TestOpenDecisionsWaitForNoSnapshot(t *testing.T) {
	m, h := newTestMachine(t, Config{TableKeys: 1, Block: 64})
	for i := range 2 * maxKeysFactor {
		m.Step(Begin{Req: 1,
			Request: txn.BeginRequest{Resources: []string{"a"}, Key: fmt.Sprint(i)}})
		r := m.Ready().Replies[0]
		if r.Err != nil {
			t.Fatalf("with %d open decisions: %v", i, r.Err)
		}
		m.Step(Commit{Req: 2,
			Request: txn.CommitRequest{ID: r.Begun.ID, Votes: []txn.BranchVote{yes(1)}}})
		h.ready()
		h.persist()
		h.ready()
	}
}

// TestMoveIsAsTheSnapshotSays: whatever a log says, the state after a move is that of its snapshot,
// and after one that failed it is what it was. No key is lost on the way, nor comes up twice.
func TestMoveIsAsTheSnapshotSays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &Machine{state: randomState(t), cfg: Config{TableKeys: 1}}
		before, keys := render(m.state), m.state.Keys()
		if !m.KeysToMove() {
			return
		}
		failed := m.MoveKeys(1, true)
		if m.state.Keys() != keys {
			t.Errorf("%d keys while they move, want %d", m.state.Keys(), keys)
		}
		m.Step(Moved{Move: failed, Failed: true})
		slices.Sort(before)
		if diff := cmp.Diff(before, slices.Sorted(slices.Values(render(m.state)))); diff != "" {
			t.Errorf("a move that failed changes the state:\n%s", diff)
		}
		move := m.MoveKeys(2, true)
		again := NewState(testLog)
		for r := range m.state.RecordsAfter(move) {
			if err := again.Apply(r); err != nil {
				t.Fatalf("apply %+v: %v", r, err)
			}
		}
		m.Step(Moved{Move: move})
		if diff := cmp.Diff(render(m.state), render(again)); diff != "" {
			t.Errorf("the snapshot says something else:\n%s", diff)
		}
		if m.state.Keys() != keys || int(move.Table.Keys) != len(move.Keys) {
			t.Errorf("%d keys after the move, want %d", m.state.Keys(), keys)
		}
	})
}
