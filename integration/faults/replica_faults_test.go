//go:build soak

package faults_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// listFaults returns twenty faults, in which frequent kinds occur several times.
func (r *replicaSet) listFaults() (all []fault) {
	add := func(weight int, name string, inject func() (heal func())) {
		for range weight {
			all = append(all, fault{name, func(*scenario) func() { return inject() }})
		}
	}
	add(5, "kill the owner", func() func() { return r.killReplica(r.findOwner()) })
	add(3, "kill a forwarder", func() func() { return r.killReplica(r.pickForwarder()) })
	add(4, "pause the owner", func() func() { return r.delayHeal(r.pauseReplica(r.findOwner())) })
	add(2, "pause a forwarder", func() func() {
		return r.delayHeal(r.pauseReplica(r.pickForwarder()))
	})
	add(1, "kill the primary", func() func() { return r.killPart(r.LogDatabase.Server()) })
	add(1, "kill the primary and the owner", func() func() {
		owner := r.findOwner()
		return joinHeals(r.killPart(r.LogDatabase.Server()), r.killReplica(owner))
	})
	add(2, "pause the primary", func() func() { return r.delayHeal(r.pausePrimary()) })
	add(1, "kill the primary, and promote", func() func() {
		r.LogDatabase.Server().Kill()
		return r.replacePrimary
	})
	add(1, "pause the primary and the owner, and promote", func() func() {
		resumeOwner := r.pauseReplica(r.findOwner())
		r.pausePrimary()
		return joinHeals(r.replacePrimary, resumeOwner)
	})
	return all
}

// delayHeal ends a fault well within the owner's lease of 2 s, or around its end and the takeover.
func (r *replicaSet) delayHeal(heal func()) func() {
	ms := pickOne(r.random, []int{r.random.IntN(300), 1700 + r.random.IntN(1300)})
	return joinHeals(func() { pause.For(r.ctx, time.Duration(ms)*time.Millisecond) }, heal)
}

func (r *replicaSet) pickForwarder() int {
	return (r.findOwner() + 1 + r.random.IntN(replicas-1)) % replicas
}

func (r *replicaSet) killReplica(i int) (restart func()) {
	r.replicas[i].Load().Kill()
	return func() { r.startReplica(i) }
}

func (r *replicaSet) pauseReplica(i int) (resume func()) {
	return r.pauseProcess(r.replicas[i].Load().PID())
}

func (r *replicaSet) pausePrimary() (resume func()) {
	outage := rig.Outage{Fault: rig.Paused, Part: r.LogDatabase.Server()}
	r.must(outage.Begin())
	return func() { r.must(outage.End(r.ctx)) }
}

// promoteStandby changes the address before the server accepts writes, as a name in DNS may.
func (r *replicaSet) promoteStandby() {
	d := r.LogDatabase
	d.Proxy.SetTarget(fmt.Sprint("127.0.0.1:", d.Standby.Port()))
	r.must(d.Promote(r.ctx))
}

func (r *replicaSet) replacePrimary() {
	old := r.LogDatabase.Server()
	r.promoteStandby()
	old.Kill()
	r.must(errors.Join(old.Stop(r.ctx), r.LogDatabase.StartStandby(r.ctx)))
}
