package owners

import (
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
)

// options are what a seed has drawn for its world. Rates are in 1,000.
type options struct {
	// horizon is when all faults end.
	horizon            time.Duration
	clients, perClient int
	// think is the longest pause of a client, and latency the longest ordinary delay of a message
	// outside of etcd.
	think, latency time.Duration

	// lose and double are rates of messages to participants and coordinators.
	lose, double int
	// refuse, late and die are rates of clients: a branch that votes No, one whose PREPARE arrives
	// late, and clients that die. announce is how many use the parallel plan.
	refuse, late, die, announce int
	// slow is how many take their time before they prepare.
	slow int
	// keys is how many transactions have an idempotency key.
	keys int
	// mistaken are standbys that take a broken connection for the end of the owner.
	mistaken int
	classic  bool
	// kv scales the faults between coordinators and etcd.
	kv int

	timeout, sweepEvery, callTimeout time.Duration
	snapshotEvery                    int64
	// plan is how often each fault happens.
	plan [kinds]int
}

// maybe is zero mostly, else from 1 to most: a world with every fault in it gets nowhere.
func (d dice) maybe(rate, most int) int {
	if !d.some(rate) {
		return 0
	}
	return 1 + d.IntN(most)
}

func (d dice) draw() options {
	o := options{
		horizon: time.Duration(2+d.IntN(9)) * time.Second / 2,
		clients: 1 + d.IntN(3), perClient: 1 + d.IntN(4),
		latency: d.upTo(50 * time.Millisecond),
		lose:    d.maybe(400, 80), double: d.maybe(400, 80),
		refuse: d.maybe(300, 200), late: d.maybe(400, 200), die: d.maybe(300, 100),
		announce: d.IntN(1000), slow: d.maybe(600, 1000), keys: d.maybe(400, 1000),
		mistaken: d.maybe(400, 900), classic: d.some(100),
		kv:            d.maybe(500, 100),
		timeout:       time.Duration(1+d.IntN(6)) * time.Second / 2,
		sweepEvery:    time.Duration(1+d.IntN(4)) * time.Second / 2,
		callTimeout:   time.Duration(2+d.IntN(8)) * 100 * time.Millisecond,
		snapshotEvery: int64(1+d.IntN(20)) << 9,
	}
	o.think = o.horizon / time.Duration(o.perClient)
	for _, p := range []struct {
		kind
		rate, most int
	}{
		{killed, 600, 3}, {held, 400, 2}, {closed, 200, 2}, {cutEtcd, 400, 2},
		{cutClients, 200, 2}, {cutBanks, 200, 2}, {leasesEnded, 200, 2}, {etcdDown, 150, 1},
		{etcdFull, 100, 1}, {restored, 150, 1},
	} {
		o.plan[p.kind] = d.maybe(p.rate, p.most)
	}
	return o
}

// etcd are the faults of one connection to etcd.
func (o *options) etcd(seed uint64) etcdtest.Faults {
	return etcdtest.Faults{Seed: seed, Refused: o.kv, Lost: o.kv, Slow: o.kv / 4, Twice: o.kv,
		Lateness: 3 * time.Second}
}

// kind is something that a run must have seen.
type kind uint8

const (
	killed kind = iota
	held
	closed
	cutEtcd
	cutClients
	cutBanks
	leasesEnded
	etcdDown
	etcdFull
	restored

	tenures
	deposed
	mistakes
	lost
	late
	doubled
	refused
	zombie
	owned
	dead
	existing
	committed
	rolledBack
	read
	readAgain
	locked
	lockHeld
	lockLost
	foundOut
	nothingLost
	// A usual run need not see these.
	unnoticeable
	outgrown
	// Only a log in PostgreSQL has these.
	standbyStalled
	waitsCancelled
	promoted
	visibleLost
	twoPrimaries
	followed
	stoppedByFailover
	accepted
	// Only worlds with an adoption have these.
	copyRefused
	originalRefused
	halfCommitted
	readRefused

	kinds
)

func (k kind) String() string {
	return [kinds]string{"kills", "pauses", "orderly ends", "cuts from etcd", "cuts from clients",
		"cuts from databases", "leases ended", "etcd down", "etcd full", "restores",
		"tenures", "deposed", "mistaken takeovers", "lost", "late", "doubled", "votes no",
		"late PREPAREs", "votes by right", "dead clients", "keys used again", "committed",
		"rolled back", "reads accepted", "reads with snapshots behind",
		"locks granted", "locks held by others", "locks lost",
		"restores found out", "restores without loss", "restores that nobody can notice",
		"restores outgrown by takeovers",
		"stalled standbys", "cancelled waits", "promotions", "visible frames lost", "two primaries",
		"failovers followed", "stops after a failover", "failovers accepted",
		"starts on a copy refused", "starts on a replaced log refused",
		"adoptions that left half a commit", "reads refused for another log"}[k]
}

// tally counts what has happened, by kind.
type tally [kinds]int

func (t *tally) add(o *tally) {
	for k := range t {
		t[k] += o[k]
	}
}

// missing are the kinds that have never happened and should have.
func (t *tally) missing() (names []string) {
	for k, n := range t[:copyRefused] {
		if n == 0 && kind(k) != unnoticeable && kind(k) != outgrown {
			names = append(names, kind(k).String())
		}
	}
	return names
}

func (t *tally) String() string {
	var parts []string
	for k, n := range t {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s=%d", kind(k), n))
		}
	}
	return strings.Join(parts, ", ")
}
