//go:build integration || soak

package clients

import (
	"sync"
)

// party is the libraries that run one behaviour at the same time. A fault that hits them all, such
// as a kill, happens once, when each has reached its place or has left.
type party struct {
	mu      sync.Mutex
	size    int
	waiting int
	round   *round
	// acted is for meetOnce, within a round.
	acted bool
}

type round struct {
	acts []func()
	done chan struct{}
}

// meet waits for the others. Then the acts of all members run, one after the other.
func (p *party) meet(act func()) {
	p.mu.Lock()
	if p.round == nil {
		p.round = &round{done: make(chan struct{})}
	}
	r := p.round
	r.acts = append(r.acts, act)
	p.waiting++
	p.finishAndUnlock()
	<-r.done
}

// meetOnce is meet for an act that only one member does.
func (p *party) meetOnce(act func()) {
	p.meet(func() {
		if !p.acted {
			p.acted = true
			act()
		}
	})
}

// leave is called once for each member.
func (p *party) leave() {
	p.mu.Lock()
	p.size--
	p.finishAndUnlock()
}

func (p *party) finishAndUnlock() {
	defer p.mu.Unlock()
	if p.round == nil || p.waiting < p.size {
		return
	}
	p.acted = false
	for _, act := range p.round.acts {
		act()
	}
	close(p.round.done)
	p.round, p.waiting = nil, 0
}
