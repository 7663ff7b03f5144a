package owners

import (
	"time"
)

// misfortunes plans what goes wrong. Each fault has its own goroutine, which ends with the world.
func (w *world) misfortunes() {
	for _, m := range []struct {
		kind
		do func(dice)
	}{
		{killed, w.kill}, {held, w.hold}, {closed, w.retire}, {cutEtcd, w.cutEtcd},
		{cutClients, w.cutClients}, {cutBanks, w.cutBanks},
		{leasesEnded, func(dice) { w.count(leasesEnded); w.etcd.EndLeases() }},
		{etcdDown, w.etcdDown}, {etcdFull, w.etcdFull}, {restored, w.restore},
		{standbyStalled, w.pg.stallStandby}, {promoted, w.pg.promote},
	} {
		for range w.opt.plan[m.kind] {
			d := w.roll("fault " + m.kind.String())
			at := w.start.Add(time.Duration(d.Int64N(int64(w.opt.horizon))))
			w.join.Go(func() {
				if until(w.ctx, at) == nil && !w.healed.Load() {
					m.do(d)
				}
			})
		}
	}
}

// victim is a process, mostly the owner.
func (w *world) victim(d dice) *process {
	p := w.procs[d.IntN(len(w.procs))]
	if d.some(700) {
		for _, x := range w.procs {
			if x.now().owner() != nil {
				return x
			}
		}
	}
	return p
}

// lasts runs end after a time, or at the healing, whatever comes first.
func (w *world) lasts(d dice, longest time.Duration, end func()) {
	if until(w.ctx, time.Now().Add(d.upTo(longest))) == nil && !w.healed.Load() {
		end()
	}
}

func (w *world) kill(d dice) {
	p := w.victim(d)
	w.count(killed)
	w.say("%s is killed", p.name)
	p.die()
	w.lasts(d, 3*time.Second, p.boot)
}

// hold stops a machine and lets it go on, before the healing: its messages arrive then.
func (w *world) hold(d dice) {
	p := w.victim(d)
	l := p.now()
	if l == nil {
		return
	}
	for_ := min(d.upTo(8*time.Second), time.Until(w.start.Add(w.opt.horizon)))
	w.count(held)
	w.say("%s stands still for %v", p.name, for_)
	p.mu.Lock()
	p.held = time.Now().Add(for_)
	p.mu.Unlock()
	l.conn.Hold(for_)
}

func (w *world) retire(d dice) {
	if l := w.victim(d).now(); l != nil && l.owner() != nil {
		l.retire <- struct{}{}
	}
}

// directions are there, back, or both.
func (d dice) directions() (there, back bool) {
	n := 1 + d.IntN(3)
	return n&1 != 0, n&2 != 0
}

func (w *world) cutEtcd(d dice) {
	l := w.victim(d).now()
	if l == nil {
		return
	}
	there, back := d.directions()
	w.count(cutEtcd)
	w.say("%s is cut from etcd: requests %v, replies %v", l.p.name, there, back)
	l.conn.Cut(there, back)
	w.lasts(d, 8*time.Second, func() { l.conn.Cut(false, false) })
}

func (w *world) cutClients(d dice) {
	w.count(cutClients)
	w.cut(d, func(p *process) *[2]bool { return &p.clients })
}

func (w *world) cutBanks(d dice) {
	w.count(cutBanks)
	w.cut(d, func(p *process) *[2]bool { return &p.banks })
}

func (w *world) cut(d dice, of func(*process) *[2]bool) {
	p := w.victim(d)
	there, back := d.directions()
	set := func(there, back bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		*of(p) = [2]bool{there, back}
	}
	set(there, back)
	w.lasts(d, 5*time.Second, func() { set(false, false) })
}

// mend ends all faults of a machine.
func (p *process) mend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held, p.clients, p.banks = time.Time{}, [2]bool{}, [2]bool{}
	if p.life != nil {
		p.life.conn.Heal()
	}
}

func (w *world) etcdDown(d dice) {
	w.count(etcdDown)
	w.say("etcd has no majority")
	w.etcd.Stop(true)
	w.lasts(d, 4*time.Second, func() { w.etcd.Stop(false) })
}

func (w *world) etcdFull(d dice) {
	w.count(etcdFull)
	w.say("etcd is full")
	if w.roll("overflow").some(500) {
		w.etcd.Overflow()
	} else {
		w.etcd.Fill(true)
	}
	w.lasts(d, 3*time.Second, func() { w.etcd.Fill(false) })
}
