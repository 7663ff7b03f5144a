package owners

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// process is a machine that runs a coordinator, life after life. Its witness is a file.
type process struct {
	w       *world
	name    string
	witness fence

	mu   sync.Mutex
	life *life
	// held: the machine stands still until then.
	held time.Time
	// clients and banks are the cut directions of the ways to them.
	clients, banks [2]bool
}

// life is one process: a standby that becomes the owner, is deposed, and is a standby again.
type life struct {
	w    *world
	p    *process
	conn *etcdtest.Conn
	ctx  context.Context
	kill context.CancelFunc
	// retire has it close its coordinator.
	retire chan struct{}
	// The following fields are set only in worlds with an adoption. isAfterAdoption and
	// isAfterFences describe the moment at which the process started.
	witnesses                                *witness.Group
	isOnCopy, isAfterAdoption, isAfterFences bool

	mu sync.Mutex
	c  *coordinator.Coordinator
}

// boot starts a life, unless there is one.
func (p *process) boot() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.life != nil || p.w.ctx.Err() != nil {
		return
	}
	d := p.w.roll("life " + p.name)
	l := &life{w: p.w, p: p, retire: make(chan struct{}, 1)}
	server := p.w.etcd
	if c := p.w.copy; c != nil {
		l.isAfterAdoption, l.isAfterFences = c.isAdopted.Load(), c.countFences() == len(p.w.banks)
		if l.isOnCopy = c.isChosenBy(p); l.isOnCopy {
			server = c.etcd
		}
	}
	l.conn = server.Connect(p.w.opt.etcd(d.Uint64()))
	if p.w.healed.Load() {
		l.conn.Heal()
	}
	l.ctx, l.kill = context.WithCancel(p.w.ctx)
	p.life = l
	p.w.join.Go(l.run)
}

// die ends the process at this moment. What it has sent is on its way.
func (p *process) die() {
	p.mu.Lock()
	l := p.life
	p.life = nil
	p.mu.Unlock()
	if l != nil {
		l.conn.Sever()
		l.kill()
	}
}

// now is the life of the process, or nil.
func (p *process) now() *life {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.life
}

// owner is its coordinator, or nil for a standby.
func (l *life) owner() *coordinator.Coordinator {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.c
}

// toBanks is the way from this life to the participants, and toClients that from clients to it.
func (l *life) toBanks() func() line {
	return func() line {
		l.p.mu.Lock()
		defer l.p.mu.Unlock()
		return line{dead: l.ctx.Err() != nil, held: l.p.held, there: l.p.banks[0],
			back: l.p.banks[1]}
	}
}

func (p *process) toClients() func() line {
	l := p.now()
	return func() line {
		p.mu.Lock()
		defer p.mu.Unlock()
		return line{dead: l == nil || l.ctx.Err() != nil, held: p.held, there: p.clients[0],
			back: p.clients[1]}
	}
}

// run waits for the log, opens it and owns it, again and again.
func (l *life) run() {
	defer l.kill()
	var kv etcdlog.KV = l.conn
	if l.w.copy != nil {
		l.witnesses = l.newWitnessGroup()
		defer l.witnesses.Close()
	}
	if l.w.pg != nil && !l.isOnCopy {
		kv = l.w.pg.connect(l.p.name, l.conn)
	}
	for l.ctx.Err() == nil {
		s, err := l.await(etcdlog.Store{KV: kv, Prefix: prefix, Address: l.p.name})
		var c *coordinator.Coordinator
		if err == nil {
			c, err = coordinator.Open(l.ctx, l.config(s))
		}
		_, locked := errors.AsType[*txlog.LockedError](err)
		switch {
		case err == nil:
			if !l.own(c) {
				return
			}
		case l.ctx.Err() != nil:
			return
		case locked || errors.Is(err, txlog.ErrMoved):
		case errors.Is(err, txlog.ErrNoSpace):
			// An operator makes space, and it is started again.
			_ = until(l.ctx, time.Now().Add(time.Second))
		default:
			l.w.stops(l, err)
			return
		}
	}
}

// await waits as a standby. Meanwhile the witness learns how far the log comes, as in the command.
func (l *life) await(s etcdlog.Store) (etcdlog.Store, error) {
	ctx, stop := context.WithCancelCause(l.ctx)
	defer stop(nil)
	l.w.join.Go(func() {
		for ctx.Err() == nil {
			tip, err := s.Tip(ctx)
			if err == nil && tip.Epoch > 0 {
				err = l.p.witness.admit(tip.Fence, true)
			}
			if errors.Is(err, participant.ErrRegression) || errors.Is(err, participant.ErrFenced) {
				stop(err)
			}
			_ = until(ctx, time.Now().Add(time.Second))
		}
	})
	free, err := s.Await(ctx, l.watch)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return free, err
}

// tenure opens the log of a store for a coordinator.
type tenure struct{ etcdlog.Store }

func (t tenure) Open(ctx context.Context, e txlog.Events) (coordinator.Log, error) {
	log, err := t.Store.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return log, nil
}

func (l *life) config(s etcdlog.Store) coordinator.Config {
	d, o := l.w.roll("config "+l.p.name), &l.w.opt
	cfg := coordinator.Config{
		Tenure: tenure{s}, Witness: &l.p.witness, Workers: 2, Classic: o.classic,
		DefaultTimeout: o.timeout, Grace: 200 * time.Millisecond, SweepEvery: o.sweepEvery,
		CallTimeout: o.callTimeout, SnapshotEvery: o.snapshotEvery,
		Rand:   rand.New(rand.NewPCG(d.Uint64(), 0)),
		Logger: slog.New(slog.DiscardHandler),
	}
	if l.w.log != nil {
		cfg.Logger = l.w.log.With("at", l.p.name)
	}
	for _, b := range l.w.banks {
		cfg.Resources = append(cfg.Resources, coordinator.Resource{Name: b.name, Kind: "bank",
			Manager: adapter{l, b, new(atomic.Bool)}})
	}
	if l.witnesses != nil {
		cfg.Witness = l.witnesses
		for i, r := range cfg.Resources {
			cfg.Resources[i].Manager = databaseAdapter{r.Manager.(adapter)}
		}
	}
	return cfg
}

// own runs a coordinator until it fails, is closed, or dies. It reports whether the process goes on
// as a standby.
func (l *life) own(c *coordinator.Coordinator) bool {
	l.w.count(tenures)
	l.w.reopened()
	if l.w.copy != nil {
		l.w.copy.checkOwner(l)
	}
	l.w.say("%s owns the log with epoch %d", l.p.name, c.Epoch())
	l.mu.Lock()
	l.c = c
	l.mu.Unlock()
	select {
	case <-l.ctx.Done():
	case <-l.retire:
		l.w.count(closed)
	case <-c.Failed():
	}
	l.mu.Lock()
	l.c = nil
	l.mu.Unlock()
	err := c.Err()
	_ = c.Close()
	switch {
	case l.ctx.Err() != nil:
		return false
	case err == nil:
	case errors.Is(err, etcdlog.ErrDeposed), errors.Is(err, participant.ErrFenced):
		l.w.count(deposed)
		l.w.say("%s is deposed", l.p.name)
	default:
		l.w.stops(l, err)
		return false
	}
	// It leaves the log to others for a moment.
	return until(l.ctx, time.Now().Add(l.w.roll("pause "+l.p.name).upTo(time.Second))) == nil
}

// watch is the connection of a standby to an owner. It breaks when that process dies, mostly, and
// sometimes while it works.
func (l *life) watch(ctx context.Context, address string) bool {
	d := l.w.roll(fmt.Sprint("watch ", l.p.name, address))
	p := l.w.process(address)
	if p == nil {
		return false
	}
	owner := p.now()
	if owner == nil {
		// A connection that is refused from the start proves nothing.
		return false
	}
	var mistake <-chan time.Time
	if l.w.fails(d, l.w.opt.mistaken) {
		mistake = time.After(d.upTo(5 * time.Second))
	}
	select {
	case <-ctx.Done():
		return false
	case <-mistake:
		l.w.count(mistakes)
		return true
	case <-owner.ctx.Done():
		return d.some(700)
	}
}
