package explore

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txn"
)

// keyTable is a table of retained keys on the disk. Its number is its place there, from one.
type keyTable struct{ keys []protocol.KeyRecord }

// moving is a snapshot that gives keys to a table: first the table is durable, then the snapshot,
// and then the machine is told. A crash comes anywhere.
type moving struct {
	move *protocol.Move
	// records are the snapshot's, in the place of the first behind of the log.
	records []stored
	behind  int
	stage   moveStage
}

type moveStage uint8

const (
	tableMissing moveStage = iota
	tableDurable
	snapshotDurable
)

// keyChoices are the steps of keys on their way to a table.
func (w *world) keyChoices(all []choice) []choice {
	m := w.moving
	all = some(all, w.left.Moves > 0 && m == nil && w.m.KeysToMove(), doMove, 0, 0)
	all = some(all, m != nil, doMoveOn, 0, 0)
	return some(all, m != nil && m.stage < snapshotDurable, doMoveFails, 0, 0)
}

// takeKeys takes a step that is about keys.
func (w *world) takeKeys(a int, k kind) {
	switch k {
	case doLook:
		w.look(a)
	case doMove:
		w.move()
	case doMoveOn, doMoveFails:
		w.moveOn(k == doMoveFails)
	default:
		panic(fmt.Sprintf("explore: step %d", k))
	}
}

// move begins to write a snapshot that leaves keys out.
func (w *world) move() {
	m := &moving{move: w.m.MoveKeys(uint64(len(w.tables)+1), true), behind: len(w.log)}
	for r := range w.m.State().RecordsAfter(m.move) {
		m.records = append(m.records, stores(record.Encode(nil, r)))
	}
	w.trace.say("%d keys are on their way to a table", len(m.move.Keys))
	w.moving = m
}

// moveOn takes the next step of the snapshot, or ends it without success.
func (w *world) moveOn(fails bool) {
	m := w.moving
	switch {
	case fails:
		w.trace.say("the snapshot fails")
		w.moving = nil
		w.step(protocol.Moved{Move: m.move, Failed: true})
	case m.stage == tableMissing:
		w.trace.say("their table is durable")
		w.tables = append(w.tables, keyTable{slices.Clone(m.move.Keys)})
		w.asked = append(w.asked, m.move.Table.Number)
		m.stage++
	case m.stage == tableDurable:
		w.trace.say("the snapshot is durable")
		w.log = slices.Concat(m.records, w.log[m.behind:])
		m.stage++
	default:
		w.moving = nil
		w.sights.add("keys are in a table")
		w.step(protocol.Moved{Move: m.move})
	}
}

// look is what the caller of a Begin does before: its answer may be old when the Begin arrives.
func (w *world) look(i int) {
	c := &w.clients[i]
	c.looked, c.found = true, protocol.Looked{}
	key := protocol.KeyOf(txn.BeginRequest{Key: w.sc.Transactions[i].Key})
	for _, n := range w.asked {
		c.found.Upto = max(c.found.Upto, n)
		for _, k := range w.tables[n-1].keys {
			if k.Key.Hash == key.Hash {
				c.found.Found = k
				w.sights.add("a key is found in a table")
			}
		}
	}
	w.trace.say("client %d asks the tables up to %d", i+1, c.found.Upto)
}

// looks reports whether a client has to ask the tables first. Where keys never move there is none.
func (w *world) looks(i int) bool {
	return w.sc.Bounds.Moves > 0 && w.sc.Transactions[i].Key != "" && !w.clients[i].looked
}

// lookAgain is the answer to a Begin whose key may have moved.
func (w *world) lookAgain(i int) {
	w.sights.add("look again")
	w.clients[i].begun, w.clients[i].looked = false, false
}

// askTables has a new epoch ask the tables that its log names. Whoever has looked, and has not
// begun, was a part of the process that has died.
func (w *world) askTables(state *protocol.State) {
	for _, t := range state.Tables() {
		w.asked = append(w.asked, t.Number)
	}
	for i := range w.clients {
		if c := &w.clients[i]; !c.begun {
			c.looked = false
		}
	}
}
