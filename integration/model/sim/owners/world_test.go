package owners

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// world is everything that a seed makes: three machines for coordinators, an etcd, participants,
// clients, and what goes wrong. It lives in one bubble of testing/synctest.
type world struct {
	seed uint64
	opt  options
	etcd *etcdtest.Etcd
	// pg is nil unless the log is in PostgreSQL, and flaw is empty unless a test plants one.
	pg     *postgres
	flaw   flaw
	banks  []*bank
	procs  []*process
	ledger ledger
	// copy is nil unless the world has an adoption.
	copy *logCopy

	// ctx ends with the world, and join has all that works in it.
	ctx   context.Context
	end   context.CancelFunc
	join  sync.WaitGroup
	start time.Time
	// healed: no faults happen any longer.
	healed atomic.Bool

	mu    sync.Mutex
	rolls map[string]uint64
	tally tally
	// sum is a checksum over the history. What happens at one moment counts in any order.
	sum uint64
	// broken is the first broken promise.
	broken string
	// out, if not nil, gets the history, and log those of the coordinators.
	out io.Writer
	log *slog.Logger
	set setback
	// locks are the calls about named locks.
	locks locks.History
}

const (
	prefix = "/gavel/bank"
	logID  = txn.LogID(0xabc)
	// onPostgres is the first seed of the worlds whose log is in PostgreSQL.
	onPostgres = 1_000_000_000_000_000_000
)

func newWorld(seed uint64, out io.Writer) *world {
	w := &world{seed: seed, out: out, rolls: map[string]uint64{}, start: time.Now(),
		etcd: etcdtest.New(), ledger: ledger{ids: map[txn.ID]*entry{}}}
	w.opt = w.roll("options").draw()
	w.ctx, w.end = context.WithCancel(context.Background())
	for i := range 2 + w.roll("banks").IntN(2) {
		w.banks = append(w.banks, newBank(w, i))
	}
	for _, name := range []string{"g1", "g2", "g3"} {
		w.procs = append(w.procs, &process{w: w, name: name})
	}
	if out != nil {
		w.log = slog.New(slog.NewTextHandler(writer{w}, nil))
	}
	w.etcd.OnPut(w.checkEpoch)
	if seed >= onPostgres {
		w.pg = newPostgres(w)
	}
	if seed%onPostgres >= withAdoption {
		w.copy = newLogCopy(w)
	}
	return w
}

func (w *world) process(name string) *process {
	for _, p := range w.procs {
		if p.name == name {
			return p
		}
	}
	return nil
}

func (w *world) bank(name string) *bank { return w.banks[name[0]-'a'] }

func (w *world) count(k kind) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tally[k]++
}

// say adds a line to the history.
func (w *world) say(format string, args ...any) {
	text := fmt.Sprintf("%12.6f  ", time.Since(w.start).Seconds()) + fmt.Sprintf(format, args...)
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 0x100000001b3
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sum += h
	if w.out != nil {
		fmt.Fprintln(w.out, text)
	}
}

// writer puts the coordinators' lines into the history, not into its checksum.
type writer struct{ w *world }

func (x writer) Write(b []byte) (int, error) {
	x.w.mu.Lock()
	defer x.w.mu.Unlock()
	return x.w.out.Write(b)
}

// fail notes the first broken promise, which ends the world.
func (w *world) fail(format string, args ...any) {
	w.say("BROKEN: "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.broken == "" {
		w.broken = fmt.Sprintf(format, args...)
	}
	w.end()
}

// checkEpoch wants each frame to be one of the owner at the moment at which it is put: at most one
// epoch appends.
func (w *world) checkEpoch(owner []byte, key string, frame []byte) {
	var o struct{ Epoch txn.Epoch }
	err := json.Unmarshal(owner, &o)
	if epoch := binary.LittleEndian.Uint32(frame[24:]); err != nil || txn.Epoch(epoch) != o.Epoch {
		w.fail("epoch %d appends %s, and the owner is %s: %v", epoch, key, owner, err)
	}
}

// create makes the log.
func (w *world) create() {
	made := etcdlog.Store{KV: w.etcd.Connect(etcdtest.Faults{}), Prefix: prefix}
	if err := made.Create(w.ctx, logID, time.Now()); err != nil {
		w.fail("create the log: %v", err)
	}
}

// run lets everything happen, and judges it.
func (w *world) run() {
	defer w.join.Wait()
	defer w.end()
	w.create()
	for _, p := range w.procs {
		p.boot()
	}
	var clients sync.WaitGroup
	for i := range w.opt.clients {
		c := &client{w: w, name: fmt.Sprint("client ", i), at: i % len(w.procs)}
		clients.Go(c.run)
	}
	clients.Go((&client{w: w, name: "auditor"}).wonder)
	clients.Go((&client{w: w, name: "reader"}).read)
	for i := range w.roll("lockers").IntN(4) {
		c := &locker{client: client{w: w, name: fmt.Sprint("locker ", i), at: i % len(w.procs)}}
		clients.Go(c.run)
	}
	w.misfortunes()
	if w.copy != nil {
		w.copy.adopt()
	}
	if until(w.ctx, w.start.Add(w.opt.horizon)) == nil {
		w.heal()
		w.settle()
	}
	w.end()
	clients.Wait()
	if twice := w.etcd.Rewritten(); len(twice) > 0 {
		w.fail("frames were written twice: %q", twice)
	}
}

// heal ends all faults.
func (w *world) heal() {
	w.say("faults end here")
	w.healed.Store(true)
	w.etcd.Fill(false)
	w.etcd.Stop(false)
	if w.pg != nil {
		w.pg.catchUp()
		w.pg.accept()
	}
	for _, p := range w.procs {
		p.mend()
		p.boot()
	}
}

// rest bounds the time from the end of the faults until nothing is in doubt.
const rest = 10 * time.Second

// settle waits until nothing is left to do, twice: what was told must be in the log, and not only
// in the memory of the process that has told it.
func (w *world) settle() {
	if w.setBack() {
		w.judgeSetBack()
		return
	}
	for _, again := range []bool{true, false} {
		if !w.calm() {
			return
		}
		if again {
			for _, p := range w.procs {
				if p.now().owner() != nil {
					p.die()
					p.boot()
				}
			}
		}
	}
	if w.copy != nil {
		w.copy.checkTransactions()
		return
	}
	w.ask()
}

// calm waits for the end of all work. It returns false if that does not come.
func (w *world) calm() bool {
	began, why := time.Now(), ""
	for time.Since(began) < rest+w.opt.timeout {
		if until(w.ctx, time.Now().Add(97*time.Millisecond)) != nil {
			return false
		}
		if why = w.unrest(); why == "" {
			return true
		}
	}
	w.fail("%v after the faults, %s", time.Since(began), why)
	return false
}

// unrest is what there is to wait for, if anything.
func (w *world) unrest() string {
	if w.copy != nil {
		return w.copy.describeUnrest()
	}
	for _, b := range w.banks {
		if all := b.prepared(); len(all) > 0 {
			return fmt.Sprintf("%v stays prepared at %s", all, b.name)
		}
	}
	for _, p := range w.procs {
		if c := p.now().owner(); c != nil {
			if n, err := c.Active(w.ctx); err != nil || n > 0 {
				return fmt.Sprintf("%d transactions are not over: %v", n, err)
			}
			return ""
		}
	}
	return "no process owns the log"
}

// ask has the owner say how each transaction ended.
func (w *world) ask() {
	for _, p := range w.procs {
		c := p.now().owner()
		if c == nil {
			continue
		}
		for _, e := range w.ledger.all {
			r, err := c.Outcome(w.ctx, e.id)
			w.check(e, r, err)
		}
		w.once()
		return
	}
	w.fail("the owner has gone without a reason")
}

// stops takes the end of a process that does not want to go on. Only a log that was set back is a
// reason.
func (w *world) stops(l *life, err error) {
	w.say("%s stops: %v", l.p.name, err)
	l.p.mu.Lock()
	if l.p.life == l {
		l.p.life = nil
	}
	l.p.mu.Unlock()
	w.mu.Lock()
	reason := w.set.lost || w.set.token
	w.mu.Unlock()
	if w.pg != nil && w.pg.restartIfStopped(l.p, err) ||
		w.copy != nil && w.copy.restartIfRefused(l, err) {
		return
	}
	if !reason && !errors.Is(err, context.Canceled) {
		w.fail("%s stops: %v", l.p.name, err)
	}
}

// ends is the LSN at which the log in a backup ends.
func ends(keys map[string][]byte) (lsn uint64) {
	var snap struct{ LSN uint64 }
	_ = json.Unmarshal(keys[prefix+"/snap"], &snap)
	lsn = max(1, snap.LSN)
	for key, frame := range keys {
		if strings.HasPrefix(key, prefix+"/f/") {
			lsn = max(lsn, binary.LittleEndian.Uint64(frame[16:])+uint64(len(frame)))
		}
	}
	return lsn
}
