package etcdlog_test

import (
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/internal/logtest"
)

// place is one for logtest: each opening is a process with its own connection.
type place struct {
	t     *testing.T
	etcd  *etcdtest.Etcd
	wires []*etcdtest.Conn
	// seed draws the faults of the connections; 0 means none.
	seed uint64

	mu sync.Mutex
	// failed is the last failure of an owner, and rounds were confirmed.
	failed error
	rounds []uint64
}

func (p *place) store() etcdlog.Store {
	var faults etcdtest.Faults
	if p.seed != 0 {
		faults = etcdtest.Usual(p.seed<<32 + uint64(len(p.wires)))
	}
	w := p.etcd.Connect(faults)
	p.wires = append(p.wires, w)
	return etcdlog.Store{KV: w, Prefix: "/gavel/bank", Address: "here", MaxPending: 1}
}

func (p *place) Open(e txlog.Events) (logtest.Log, error) {
	log, err := p.store().Open(p.t.Context(), e)
	if err != nil {
		return nil, err
	}
	return log, nil
}

func (p *place) Crash() {
	for _, w := range p.wires {
		w.Sever()
	}
}

// Break lets another process take the log over.
func (p *place) Break() {
	log, err := p.store().Open(p.t.Context(), txlog.Events{})
	if err != nil {
		p.t.Error(err)
		return
	}
	p.t.Cleanup(func() { _ = log.Close() })
}

func (p *place) Fill(full bool) { p.etcd.Fill(full) }

func TestContract(t *testing.T) {
	for name, seed := range map[string]uint64{"reliable": 0, "faults": 1, "other faults": 2} {
		t.Run(name, func(t *testing.T) {
			logtest.Run(t, func(t *testing.T, empty bool) logtest.Place {
				p := &place{t: t, etcd: etcdtest.New(), seed: seed}
				if !empty {
					if err := p.store().Create(t.Context(), 0xabc, time.Now()); err != nil {
						t.Fatal(err)
					}
				}
				return p
			})
		})
	}
}
