//go:build soak

package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const (
	payers = 6
	// patience is for how long a payer waits before it asks again. The first attempt goes on.
	patience = time.Second
	// thinkTime leaves some of the processor to the healing of faults.
	thinkTime = 10 * time.Millisecond
)

// replicaLoad is the users of the replicas.
type replicaLoad struct {
	set *replicaSet
	// ctx ends when no more is to be asked. Calls end with their answers, or with their processes.
	ctx    context.Context
	cancel context.CancelFunc
	users  sync.WaitGroup
	lastN  atomic.Int64
	// newest has the highest N that each replica has committed by the classic plan.
	newest [replicas]atomic.Int64
}

func (r *replicaSet) startLoad() *replicaLoad {
	l := &replicaLoad{set: r}
	l.ctx, l.cancel = context.WithCancel(r.t.Context())
	users := []func(*rand.Rand){l.read, l.holdLocks, l.holdLocks}
	for range payers {
		users = append(users, l.pay)
	}
	for i, use := range users {
		l.users.Go(func() { use(rand.New(rand.NewPCG(testmain.Seed(), uint64(i+1)))) })
	}
	r.t.Cleanup(func() {
		r.killReplicas()
		l.stop()
	})
	return l
}

// stop returns when each call has ended.
func (l *replicaLoad) stop() {
	l.cancel()
	l.users.Wait()
}

// pay makes transfers. It repeats one with a key until that has committed, and sometimes later.
func (l *replicaLoad) pay(random *rand.Rand) {
	var keyed []request
	for pause.For(l.ctx, thinkTime) {
		r := request{Plan: []plan{classic, classic, parallel, delegate, onePhase}[random.IntN(5)],
			From: random.IntN(rig.Accounts), To: random.IntN(rig.Accounts),
			Amount: 1 + random.Int64N(1_000_000)}
		switch n := random.IntN(8); {
		case n == 0 && len(keyed) > 0:
			r = keyed[random.IntN(len(keyed))]
		case n > 2 && r.Plan != delegate: // A key rules a delegate out.
			r.Key = fmt.Sprintf("%016x", random.Uint64())
			keyed = append(keyed, r)
		}
		for !l.attempt(random.IntN(replicas), r) && r.Key != "" && pause.For(l.ctx, thinkTime) {
		}
	}
}

// attempt reports whether a replica has acknowledged a commit in time.
func (l *replicaLoad) attempt(at int, r request) bool {
	r.N = l.lastN.Add(1)
	isCommitted := make(chan bool, 1)
	l.users.Go(func() {
		out, err := apphost.Call[response](context.Background(), l.set.replicas[at].Load(),
			"transfer", r)
		if err != nil {
			out = response{Answer: rig.NoAnswer, Error: err.Error()}
		}
		l.set.history.addAttempt(attempt{r, out})
		if out.Answer == rig.Committed && out.HasRun && r.Plan == classic {
			l.newest[at].Store(r.N)
		}
		isCommitted <- out.Answer == rig.Committed
	})
	select {
	case yes := <-isCommitted:
		return yes
	case <-time.After(patience):
		return false
	}
}

func (l *replicaLoad) pickReplica(random *rand.Rand) *apphost.Process {
	return l.set.replicas[random.IntN(replicas)].Load()
}

func (l *replicaLoad) read(random *rand.Rand) {
	for pause.For(l.ctx, thinkTime) {
		if sum, err := apphost.Call[int64](l.ctx, l.pickReplica(random), "sum", nil); err == nil {
			l.set.history.addSum(sum)
		}
	}
}

// holdLocks takes the lock again and again. Some holders keep it for as long as a takeover takes.
func (l *replicaLoad) holdLocks(random *rand.Rand) {
	for pause.For(l.ctx, thinkTime) {
		p := l.pickReplica(random)
		c := locks.Call{Act: locks.Acquire, Name: lockName, Answer: locks.Yes, Begun: rig.Now(),
			Session: fmt.Sprintf("%016x", random.Uint64())}
		g, err := apphost.Call[grant](context.Background(), p, "lock", c.Session)
		if err != nil {
			continue
		}
		c.Ended, c.Token, c.Until = rig.Now(), g.Token, g.Until
		calls := []locks.Call{c}
		pause.For(l.ctx, []time.Duration{0, thinkTime, 100 * time.Millisecond,
			time.Second}[random.IntN(4)])
		if !p.Ended() {
			c.Act, c.Asked, c.Begun = locks.Release, g.Token, rig.Now()
			// After an error the lease ends the lock.
			_, _ = apphost.Call[any](context.Background(), p, "unlock", c.Session)
			c.Ended = rig.Now()
			calls = append(calls, c)
		}
		l.set.history.addHolder(calls)
	}
}
