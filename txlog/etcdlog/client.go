package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txlog"
)

const (
	// attemptTimeout limits one attempt. A connection that stays silent this long may be broken, so
	// the next attempt uses another connection.
	attemptTimeout = time.Second
	// minBackoff and maxBackoff bound the delay between two attempts.
	minBackoff = 5 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
	// firstPage limits the values in the first page, each of which may be 1 MiB. Later pages have
	// about pageBytes bytes and at most maxPage values.
	firstPage = 16
	pageBytes = 1 << 20
	maxPage   = 1000
)

// Errors from opening or creating a log, in addition to the errors of a KV. Nothing was changed.
var (
	// ErrUnreachable means that etcd did not answer in time.
	ErrUnreachable = errors.New("etcdlog: no answer from etcd; check the endpoints, and that " +
		"most members run")
	// ErrTooOld means that this version of etcd can lose or duplicate data that a log relies on.
	ErrTooOld = errors.New("etcdlog: etcd is too old; 3.5.14 or 3.6 is needed")
	// ErrOtherCluster means that the endpoints belong to several clusters. It fails an open log.
	ErrOtherCluster = errors.New("etcdlog: another etcd cluster than that of the log has " +
		"answered; check the list of endpoints, or after a restore run `gavel log adopt PLACE`")
)

// client retries calls until etcd responds. Every transaction of this package is idempotent.
type client struct {
	kv KV
	// server is kv as a Server, or nil for etcd.
	server Server
	// cluster is the id of the only cluster whose responses are accepted; 0 accepts any.
	cluster uint64
	// isOpen is set once the log is open. Errors that need an operator are then retried too, so
	// queued appends survive until etcd is repaired.
	isOpen bool
	// timeout limits a call, including retries, until the log is open. 0 means no limit.
	timeout time.Duration
	// unresponsive is set while etcd has not responded for attemptTimeout.
	unresponsive atomic.Bool
	// overdue counts the calls to a Server that are older than attemptTimeout. They are counted
	// separately because a Server may still renew leases while its commits are blocked.
	overdue atomic.Int32
}

// callWithRetry calls f until it gets a definitive response or ctx is done. f returns the id of the
// cluster that responded.
func (c *client) callWithRetry(ctx context.Context, f func(context.Context) (uint64, error)) error {
	begin := time.Now()
	if c.server != nil {
		defer c.trackOverdue()()
	}
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		cluster, err := c.callOnce(ctx, f)
		if err == nil && c.cluster != 0 && cluster != c.cluster {
			return c.otherClusterError()
		}
		if err == nil || isDefinitive(err) || errors.Is(err, ErrOtherCluster) ||
			errors.Is(err, txlog.ErrFailed) || !c.isOpen && needsOperator(err) {
			c.unresponsive.Store(false)
			return err
		}
		if time.Since(begin) >= attemptTimeout {
			c.unresponsive.Store(true)
		}
		if !c.isOpen && c.timeout > 0 && time.Since(begin) >= c.timeout {
			return fmt.Errorf("%w: %w", c.unreachableError(), err)
		}
		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return fmt.Errorf("txlog: %w (%w)", context.Cause(ctx), err)
			}
			return fmt.Errorf("%w: %w (%w)", c.unreachableError(), err, context.Cause(ctx))
		case <-time.After(pause):
		}
	}
}

// trackOverdue counts a call as overdue from attemptTimeout until done is called.
func (c *client) trackOverdue() (done func()) {
	timer := time.AfterFunc(attemptTimeout, func() { c.overdue.Add(1) })
	return func() {
		if !timer.Stop() {
			c.overdue.Add(-1)
		}
	}
}

func (c *client) callOnce(
	ctx context.Context, f func(context.Context) (uint64, error),
) (uint64, error) {
	limit := attemptTimeout
	if c.server != nil {
		if limit = c.timeout; c.isOpen || limit == 0 {
			return f(ctx)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return f(ctx)
}

// serverName returns the name of the storage system, for error messages.
func (c *client) serverName() string {
	if c.server == nil {
		return "etcd"
	}
	return c.server.Name()
}

// serverError wraps a sentinel error and replaces its text, which names etcd.
type serverError struct {
	text string
	kind error
}

func (e serverError) Error() string { return e.text }

func (e serverError) Unwrap() error { return e.kind }

func (c *client) unreachableError() error {
	if c.server == nil {
		return ErrUnreachable
	}
	return serverError{"txlog: no answer from " + c.server.Name(), ErrUnreachable}
}

func (c *client) otherClusterError() error {
	if c.server == nil {
		return ErrOtherCluster
	}
	return serverError{"txlog: the log at " + c.server.Name() + " was accepted, adopted or " +
		"replaced meanwhile, or its address leads to several servers; check the address with " +
		"`gavel log stat PLACE`, and start again", ErrOtherCluster}
}

func (c *client) setBackError() error {
	if c.server == nil {
		return ErrSetBack
	}
	return serverError{"txlog: " + c.server.Name() + " has lost acknowledged records, in a " +
		"failover or a restore; stop all coordinators, and run `gavel log adopt PLACE`", ErrSetBack}
}

// isDefinitive reports whether err is a response from etcd that a retry would not change.
func isDefinitive(err error) bool {
	return errors.Is(err, ErrFull) || errors.Is(err, ErrCompacted) || errors.Is(err, ErrNoLease)
}

// needsOperator reports whether err persists until an operator intervenes.
func needsOperator(err error) bool {
	return errors.Is(err, ErrDenied) || errors.Is(err, ErrNoStatus) || errors.Is(err, ErrDamaged) ||
		errors.Is(err, ErrUnfit)
}

// checkServer returns an error if the server is unsuitable for a log.
func (c *client) checkServer(ctx context.Context) error {
	if c.server != nil {
		return c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
			return c.cluster, c.server.Check(ctx)
		})
	}
	var version string
	err := c.callWithRetry(ctx, func(ctx context.Context) (_ uint64, err error) {
		version, err = c.kv.Version(ctx)
		return c.cluster, err
	})
	if err != nil {
		return err
	}
	return Supports(version)
}

// Supports returns an error that wraps [ErrTooOld] if a log must not rely on this version of etcd.
func Supports(version string) error {
	found := make([]int, 3)
	_, err := fmt.Sscanf(version, "%d.%d.%d", &found[0], &found[1], &found[2])
	if err != nil || slices.Compare(found, []int{3, 5, 14}) < 0 {
		return fmt.Errorf("%w (got %q)", ErrTooOld, version)
	}
	return nil
}

func (c *client) runTxn(ctx context.Context, t Txn) (res Result, err error) {
	err = c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		res, err = c.kv.Txn(ctx, t)
		return res.Cluster, err
	})
	return res, err
}

func (c *client) readPage(ctx context.Context, r Range) (p Page, err error) {
	err = c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		p, err = c.kv.Range(ctx, r)
		return p.Cluster, err
	})
	if errors.Is(err, ErrOtherCluster) && p.Mismatch != nil {
		err = p.Mismatch
	}
	return p, err
}

// getValue returns the value of a key, or nil if the key does not exist.
func (c *client) getValue(ctx context.Context, key string, revision int64) ([]byte, error) {
	p, err := c.readPage(ctx, Range{From: key, To: key + "\x00", Limit: 1, Revision: revision})
	if err != nil || len(p.Pairs) == 0 {
		return nil, err
	}
	return p.Pairs[0].Value, nil
}

// forEachPair calls fn for every key of a range, in order. It prefetches the next page.
func (c *client) forEachPair(ctx context.Context, r Range, fn func(Pair) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var next Page
	var err error
	read := func() { next, err = c.readPage(ctx, r) }
	r.Limit = firstPage
	for read(); ; wg.Wait() {
		if err != nil {
			return err
		}
		pairs := next.Pairs
		more := len(pairs) == r.Limit
		if more {
			r.From, r.Limit = pairs[len(pairs)-1].Key+"\x00", nextPageLimit(pairs)
			wg.Go(read)
		}
		for _, pair := range pairs {
			if err := fn(pair); err != nil {
				return err
			}
		}
		if !more {
			return nil
		}
	}
}

// nextPageLimit sizes the next page from the previous page, because frame sizes vary widely.
func nextPageLimit(pairs []Pair) int {
	size := 0
	for _, p := range pairs {
		size += len(p.Value)
	}
	return min(max(1, len(pairs)*pageBytes/max(1, size)), 8*len(pairs), maxPage)
}
