//go:build soak

package storm_test

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// fault strikes, and returns when it is healed.
type fault struct {
	name string
	// weight is how often it comes among twenty.
	weight int
	strike func(r *rig, dice *rand.Rand)
}

func faults() []fault {
	return []fault{
		{"kill the owner", 5, func(r *rig, _ *rand.Rand) { r.killReplica(r.awaitOwner()) }},
		{"kill a forwarder", 3, func(r *rig, d *rand.Rand) { r.killReplica(r.pickForwarder(d)) }},
		{"pause the owner", 4, func(r *rig, d *rand.Rand) { r.pauseReplica(r.awaitOwner(), d) }},
		{"pause a forwarder", 2,
			func(r *rig, d *rand.Rand) { r.pauseReplica(r.pickForwarder(d), d) }},
		{"kill the primary", 1, func(r *rig, _ *rand.Rand) {
			r.primary.Kill()
			r.must(r.primary.Restart(r.t.Context()))
		}},
		{"kill the primary and the owner", 1, func(r *rig, _ *rand.Rand) {
			owner := r.awaitOwner()
			r.primary.Kill()
			r.replicas[owner].Load().Kill()
			r.must(r.primary.Restart(r.t.Context()))
			r.startReplica(owner)
		}},
		{"pause the primary", 2, func(r *rig, d *rand.Rand) {
			defer r.suspendPrimary()()
			pause.For(r.t.Context(), drawPause(d))
		}},
		{"kill the primary, and promote", 1, func(r *rig, _ *rand.Rand) {
			r.primary.Kill()
			r.removeServer(r.promoteStandby())
			r.startStandby()
		}},
		{"pause the primary and the owner, and promote", 1, func(r *rig, _ *rand.Rand) {
			defer r.suspend(r.replicas[r.awaitOwner()].Load().PID())()
			r.suspendPrimary()
			r.removeServer(r.promoteStandby())
			r.startStandby()
		}},
	}
}

// drawFaults returns n faults. Each twenty have all kinds.
func drawFaults(dice *rand.Rand, n int) (drawn []fault) {
	var deck []fault
	for _, f := range faults() {
		for range f.weight {
			deck = append(deck, f)
		}
	}
	for len(drawn) < n {
		dice.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		drawn = append(drawn, deck...)
	}
	return drawn[:n]
}

// drawPause is well below the owner's lease of 2 s, or around its end and the takeover.
func drawPause(dice *rand.Rand) time.Duration {
	if dice.IntN(2) == 0 {
		return time.Duration(dice.IntN(300)) * time.Millisecond
	}
	return time.Duration(1700+dice.IntN(1300)) * time.Millisecond
}

func (r *rig) pickForwarder(dice *rand.Rand) int {
	return (r.awaitOwner() + 1 + dice.IntN(replicas-1)) % replicas
}

func (r *rig) killReplica(i int) {
	r.replicas[i].Load().Kill()
	r.startReplica(i)
}

func (r *rig) pauseReplica(i int, dice *rand.Rand) {
	defer r.suspend(r.replicas[i].Load().PID())()
	pause.For(r.t.Context(), drawPause(dice))
}

// suspendPrimary stops the processes of the server one by one: each has its own process group.
func (r *rig) suspendPrimary() (resume func()) {
	pids := queryServer[int](r, r.primary,
		`SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()`)
	return r.suspend(append([]int{r.primary.PID()}, pids...)...)
}

func (r *rig) suspend(pids ...int) (resume func()) {
	send := func(signal syscall.Signal) {
		for _, pid := range pids {
			if err := syscall.Kill(pid, signal); !errors.Is(err, syscall.ESRCH) {
				r.must(err)
			}
		}
	}
	send(syscall.SIGSTOP)
	return func() { send(syscall.SIGCONT) }
}
