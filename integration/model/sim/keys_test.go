package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// drawKeys chooses how many names clients have for keys, and how few keys move to a table. It draws
// from a source of its own.
func (o *options) drawKeys(seed uint64) {
	s := swarm{rand.New(rand.NewPCG(seed, 2))}
	o.keyNames = 3
	if !o.full {
		return
	}
	if s.some(500) {
		o.keyNames = 200
	}
	o.machine.TableKeys = s.between(1, 3)
}

// openKeys opens the tables that the log names.
func (f *full) openKeys(state *protocol.State) {
	var faults []error
	f.keys, faults = core.OpenKeys(vfs.Hooked(f.w.disk.mem, f.w.disk.hook), logDir, state)
	for _, err := range faults {
		if f.w.disk.wreck == nil && !f.w.disk.errored {
			f.w.fail(corruptionDetected, "a table that was not damaged is refused: %v", err)
		}
	}
}

// look asks the tables, as the caller of a Begin does.
func (f *full) look(b protocol.Begin) (protocol.Begin, error) {
	return core.Look(f.keys, f.ID(), b)
}

func (b *bare) look(e protocol.Begin) (protocol.Begin, error) { return e, nil }

// tabled notes what a snapshot has made of the tables. Without space, or with a disk that fails,
// the coordinator goes on as long as its log does.
func (f *full) tabled(err error) {
	d := f.w.disk
	if err != nil && !d.errored && !errors.Is(err, txlog.ErrNoSpace) && !vfs.NoSpace(err) {
		f.w.fail(assertion, "no snapshot is made on a good disk: %v", err)
	}
	names, _ := d.mem.List(logDir)
	n := 0
	for _, name := range names {
		if _, ok := keytable.ParseName(name); ok {
			n++
		}
	}
	switch {
	case n > f.tables:
		f.w.count[keysMoved]++
	case n < f.tables:
		f.w.count[tablesGone]++
	}
	f.tables = n
}

// look brings a Begin to the loop with what the tables say about its key, which may be old by then.
func (r *request) look(l *life) {
	b, ok := r.event.(protocol.Begin)
	if !ok || b.Request.Key == "" || !r.w.opt.full {
		r.take(l, r.event)
		return
	}
	b, err := l.driver.look(b)
	if err != nil {
		if !r.w.disk.errored && r.w.disk.wreck == nil {
			r.w.fail(corruptionDetected, "a table that was not damaged is refused: %v", err)
		}
		r.w.travel(front, back, func() {
			r.finish(protocol.Reply{Err: txn.Refusef(txn.ReasonFailed, "", "%v", err)}, true)
		})
		return
	}
	l.after(r.w.spread(r.w.opt.diskLatency), func() { r.take(l, b) })
}

// retained says what each key of the world stands for, by a state and the tables that it names.
func (w *world) retained(mem *vfs.Mem, state *protocol.State) ([]string, error) {
	tables, faults := core.OpenKeys(mem, logDir, state)
	if faults != nil {
		return nil, errors.Join(faults...)
	}
	inMemory := map[[16]byte]txn.ID{}
	for r := range state.Records() {
		if k, ok := r.(protocol.KeyRecord); ok {
			inMemory[k.Key.Hash] = k.ID
		}
	}
	var all []string
	for _, e := range w.ledger.all {
		if e.key == "" {
			continue
		}
		b, err := core.Look(tables, logID, protocol.Begin{Request: txn.BeginRequest{Key: e.key}})
		if err != nil {
			return nil, err
		}
		id := cmp.Or(inMemory[protocol.KeyOf(b.Request).Hash], b.Looked.Found.ID)
		if !id.IsZero() && id.Seq() >= state.Low {
			all = append(all, fmt.Sprintf("%s is that of %d\n", e.key, id.Seq()))
		}
	}
	slices.Sort(all)
	return slices.Compact(all), tables.Close()
}
