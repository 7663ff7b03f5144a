package etcdtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Errors of a connection. After either, the caller cannot tell whether the call took effect.
var (
	ErrRefused = errors.New("etcdtest: connection refused")
	ErrLost    = errors.New("etcdtest: the connection broke before the reply came")
)

// Faults configures random network faults. Rates are per 1,000 calls.
type Faults struct {
	// Seed determines the faults and the delays.
	Seed uint64
	// A Refused call never arrives. A Lost call arrives, but the connection breaks before the
	// response. A Slow call arrives, but gets no response before its context is done.
	Refused, Lost, Slow int
	// Twice is the rate of requests that arrive a second time, up to Lateness later.
	Twice    int
	Lateness time.Duration
}

// Usual returns a configuration with faults of every kind.
func Usual(seed uint64) Faults {
	return Faults{Seed: seed, Refused: 80, Lost: 80, Slow: 80, Twice: 80,
		Lateness: 2 * time.Second}
}

// The bounds of a message's latency.
const (
	minDelay = 100 * time.Microsecond
	maxDelay = time.Millisecond
)

// Conn is the connection of one process. It implements etcdlog.KV.
type Conn struct {
	etcd   *Etcd
	faults Faults

	mu sync.Mutex
	// calls counts the calls of each kind.
	calls map[string]uint64
	// dead: simulates a dead process or a closed port.
	dead                        bool
	dropResponses, dropRequests bool
	// pausedUntil is the end of a simulated pause of the process.
	pausedUntil time.Time
	refusal     error
	before      func()
	sent        []etcdlog.Txn
}

// Connect returns a new connection with these faults.
func (e *Etcd) Connect(f Faults) *Conn {
	return &Conn{etcd: e, faults: f, calls: map[string]uint64{}}
}

// Sever refuses every call until Mend is called.
func (c *Conn) Sever() { c.withLock(func() { c.dead = true }) }

// Mend undoes Sever, Cut, Hold and Refuse. The random Faults remain.
func (c *Conn) Mend() {
	c.withLock(func() {
		c.dead, c.dropResponses, c.dropRequests, c.refusal, c.pausedUntil =
			false, false, false, nil, time.Time{}
	})
}

// Heal calls Mend and also disables the random Faults.
func (c *Conn) Heal() {
	c.Mend()
	c.withLock(func() { c.faults = Faults{Seed: c.faults.Seed} })
}

// Cut drops all requests, or all replies, or both. The process is not notified.
func (c *Conn) Cut(requests, replies bool) {
	c.withLock(func() { c.dropRequests, c.dropResponses = requests, replies })
}

// Hold simulates a pause of the process: messages in both directions are delayed until d passes.
func (c *Conn) Hold(d time.Duration) { c.withLock(func() { c.pausedUntil = time.Now().Add(d) }) }

// Refuse makes every call fail with err. A nil err restores normal operation.
func (c *Conn) Refuse(err error) { c.withLock(func() { c.refusal = err }) }

// Before calls f once, just before the next transaction is sent.
func (c *Conn) Before(f func()) { c.withLock(func() { c.before = f }) }

func (c *Conn) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// Sent returns all transactions that the process has sent.
func (c *Conn) Sent() []etcdlog.Txn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.sent)
}

// faultRand is the source of randomness for one call.
type faultRand struct{ *rand.Rand }

func (d faultRand) hitsRate(rate int) bool { return rate > 0 && d.IntN(1000) < rate }

func (d faultRand) nextDelay() time.Duration {
	return minDelay + time.Duration(d.Int64N(int64(maxDelay-minDelay)))
}

// nextRand returns the random source for the next call of a kind, and the current fault rates.
func (c *Conn) nextRand(kind string) (faultRand, Faults) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls[kind]++
	h := c.faults.Seed
	for i := range len(kind) {
		h = (h ^ uint64(kind[i])) * 0x100000001b3
	}
	return faultRand{rand.New(rand.NewPCG(h, c.calls[kind]))}, c.faults
}

// arrival is a request that is delivered at a set time, even if its caller has stopped waiting.
type arrival struct {
	at time.Time
	do func()
}

// scheduleArrival queues a request for later delivery. The caller holds mu.
func (e *Etcd) scheduleArrival(a arrival) {
	i, _ := slices.BinarySearchFunc(e.late, a, func(x, a arrival) int {
		if x.at.After(a.at) {
			return 1
		}
		return -1
	})
	e.late = slices.Insert(e.late, i, a)
}

// roundTrip sends a request, runs do at the cluster and waits for the response. The error comes
// from do, the network or the context.
func roundTrip[T any](
	ctx context.Context, c *Conn, kind string, do func(*Etcd) (T, error),
) (res T, err error) {
	d, f := c.nextRand(kind)
	at, err := c.sendRequest(ctx, d, f)
	if err != nil {
		return res, err
	}
	late := func() { _, _ = do(c.etcd) }
	if err := sleepUntil(ctx, at); err != nil {
		c.etcd.lockAndCatchUp()
		defer c.etcd.mu.Unlock()
		c.etcd.scheduleArrival(arrival{at, late})
		return res, err
	}
	c.etcd.lockAndCatchUp()
	if c.etcd.down {
		c.etcd.mu.Unlock()
		<-ctx.Done()
		return res, ctx.Err()
	}
	res, err = do(c.etcd)
	if d.hitsRate(f.Twice) {
		again := time.Duration(d.Int64N(int64(f.Lateness)))
		c.etcd.scheduleArrival(arrival{at.Add(again), late})
	}
	c.etcd.mu.Unlock()
	if failed := c.awaitResponse(ctx, d, f); failed != nil {
		var none T
		return none, failed
	}
	return res, err
}

// sendRequest returns the request's arrival time, or an error if it does not arrive.
func (c *Conn) sendRequest(ctx context.Context, d faultRand, f Faults) (at time.Time, err error) {
	c.mu.Lock()
	now := time.Now()
	at = now.Add(d.nextDelay())
	if c.pausedUntil.After(now) {
		at = c.pausedUntil.Add(at.Sub(now))
	}
	dead, dropRequests, refusal := c.dead, c.dropRequests, c.refusal
	c.mu.Unlock()
	switch {
	case dropRequests:
		<-ctx.Done()
		return at, ctx.Err()
	case dead || d.hitsRate(f.Refused):
		refusal = ErrRefused
	case refusal == nil:
		return at, nil
	}
	if err := sleepUntil(ctx, at); err != nil {
		return at, err
	}
	return at, refusal
}

// awaitResponse returns an error if the response does not arrive.
func (c *Conn) awaitResponse(ctx context.Context, d faultRand, f Faults) error {
	lost, slow := d.hitsRate(f.Lost), d.hitsRate(f.Slow)
	at := time.Now().Add(d.nextDelay())
	c.mu.Lock()
	if c.pausedUntil.After(at) {
		at = c.pausedUntil
	}
	c.mu.Unlock()
	if err := sleepUntil(ctx, at); err != nil {
		return err
	}
	c.mu.Lock()
	dropResponses, dead := c.dropResponses, c.dead
	c.mu.Unlock()
	switch {
	case lost || dead:
		return ErrLost
	case slow || dropResponses:
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func sleepUntil(ctx context.Context, at time.Time) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(at)):
		return nil
	}
}

// Txn implements etcdlog.KV.
func (c *Conn) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	c.mu.Lock()
	c.sent = append(c.sent, t)
	before := c.before
	c.before = nil
	c.mu.Unlock()
	if before != nil {
		before()
	}
	kind := "removal"
	if len(t.Then) > 0 && t.Then[0].End == "" {
		kind = "txn " + keyKind(t.Then[0].Key)
	}
	return roundTrip(ctx, c, kind, func(e *Etcd) (etcdlog.Result, error) {
		return e.runTxn(t)
	})
}

// keyKind returns the kind of a log's key, without the frame or chunk number.
func keyKind(key string) string {
	for _, kind := range []string{"/f/", "/s/"} {
		if strings.Contains(key, kind) {
			return kind
		}
	}
	return path.Base(key)
}

// Range implements etcdlog.KV.
func (c *Conn) Range(ctx context.Context, r etcdlog.Range) (etcdlog.Page, error) {
	return roundTrip(ctx, c, "range "+keyKind(r.From), func(e *Etcd) (etcdlog.Page, error) {
		return e.readPage(r)
	})
}

// Space implements etcdlog.KV.
func (c *Conn) Space(ctx context.Context) (used, quota int64, err error) {
	s, err := roundTrip(ctx, c, "space", func(e *Etcd) ([2]int64, error) {
		return [2]int64{e.used, e.quota}, nil
	})
	return s[0], s[1], err
}

// Version implements etcdlog.KV.
func (c *Conn) Version(ctx context.Context) (string, error) {
	return roundTrip(ctx, c, "version", func(e *Etcd) (string, error) { return e.version, nil })
}

// Grant implements etcdlog.Leases.
func (c *Conn) Grant(ctx context.Context, ttl time.Duration) (int64, error) {
	return roundTrip(ctx, c, "grant", func(e *Etcd) (int64, error) {
		if e.quota > 0 && e.used >= e.quota {
			return 0, etcdlog.ErrFull
		}
		return e.grantLease(time.Now(), ttl), nil
	})
}

// Renew implements etcdlog.Leases.
func (c *Conn) Renew(ctx context.Context, lease int64) error {
	_, err := roundTrip(ctx, c, "renew", func(e *Etcd) (struct{}, error) {
		return struct{}{}, e.renewLease(time.Now(), lease)
	})
	return err
}

// Revoke implements etcdlog.Leases.
func (c *Conn) Revoke(ctx context.Context, lease int64) error {
	_, err := roundTrip(ctx, c, "revoke", func(e *Etcd) (struct{}, error) {
		return struct{}{}, e.revokeLease(lease)
	})
	return err
}

// Changed implements etcdlog.KV.
func (c *Conn) Changed(ctx context.Context, key string, after int64) error {
	for {
		w, err := roundTrip(ctx, c, "changed", func(e *Etcd) (watch, error) {
			return e.watchKey(key, after), nil
		})
		if err != nil || w.changed {
			return err
		}
		var ends <-chan time.Time
		if !w.end.IsZero() {
			ends = time.After(time.Until(w.end))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.wake:
		case <-ends:
		}
	}
}
