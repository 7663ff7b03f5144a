package owners

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// session stands for a pglog.Client, and follows its files kv.go and failover.go. It implements
// etcdlog.KV and etcdlog.Server.
type session struct {
	*link
	// isUnchecked lets Range read a log that has stopped as if it had not.
	isUnchecked bool
}

// link is the way of one process to a primary.
type link struct {
	pg   *postgres
	name string
	conn *etcdtest.Conn
	// at is guarded by postgres.mu.
	at *primary
}

// flaw is a rule of package pglog that the sessions of a world break.
type flaw string

const (
	failedConditionUnreplicated flaw = "P3"
	readUnreplicated            flaw = "P4"
	warningIgnored              flaw = "P5"
	failoverUnnoticed           flaw = "P7"
)

var errNoAnswer = errors.New("the session has ended, or the commit has warned")

func (pg *postgres) connect(name string, conn *etcdtest.Conn) session {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	return session{link: &link{pg: pg, name: name, conn: conn, at: pg.primary}}
}

// request is one call at one primary.
type request struct {
	*link
	dice dice
	// ctx ends when the watchdog gives the call up. conn leads to the primary to.
	ctx  context.Context
	conn *etcdtest.Conn
	to   *primary
	// timeline is that of the newest primary, and isCurrent is set if the head row has it.
	timeline  int
	isCurrent bool
}

// send makes one round trip. If do returns true, the commit waits for the standby.
func (l *link) send(ctx context.Context, kind string, do func(request) (bool, error)) error {
	pg := l.pg
	r := request{link: l, dice: pg.w.roll(l.name + " " + kind), conn: l.conn}
	var cancel context.CancelFunc
	r.ctx, cancel = context.WithTimeout(ctx, pg.watchdog+r.dice.upTo(250*time.Millisecond))
	defer cancel()
	pg.mu.Lock()
	if l.at.isReplaced && l.at.old == nil {
		l.at = pg.primary
	}
	if r.to, r.timeline = l.at, pg.timeline; r.to.old != nil {
		r.conn = r.to.old.Connect(etcdtest.Faults{Seed: r.dice.Uint64()})
	}
	r.isCurrent = r.to.isReplaced || pg.known == pg.timeline || pg.w.flaw == failoverUnnoticed
	pg.mu.Unlock()
	isDurable, err := do(r)
	if err != nil || !isDurable {
		return err
	}
	return r.awaitStandby(ctx)
}

// awaitStandby returns nil once the standby has all that the call has seen or written. The watchdog
// does not end that wait, unless there is a newer primary.
func (r request) awaitStandby(ctx context.Context) error {
	pg := r.pg
	pg.mu.Lock()
	stall := r.to.stall
	pg.mu.Unlock()
	if stall != nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-stall.over:
		}
		if err := until(ctx, time.Now().Add(r.dice.upTo(time.Millisecond))); err != nil {
			return err
		}
	}
	pg.mu.Lock()
	isReplaced, goesOn := r.to.isReplaced, r.to.old != nil
	pg.mu.Unlock()
	if goesOn {
		<-r.ctx.Done()
		pg.mu.Lock()
		r.at = pg.primary
		pg.mu.Unlock()
	}
	if isReplaced || stall != nil && !stall.isConfirmed && pg.w.flaw != warningIgnored {
		return errNoAnswer
	}
	return nil
}

func (s session) Txn(ctx context.Context, t etcdlog.Txn) (res etcdlog.Result, err error) {
	for {
		var isCurrent bool
		err = s.send(ctx, "txn "+about(t.Then[0].Key), func(r request) (_ bool, err error) {
			if isCurrent = r.isCurrent; !isCurrent {
				return false, nil
			}
			here := t
			here.If = append(slices.Clip(t.If), etcdlog.Cond{Key: primaryKey, Value: r.to.name()})
			res, err = r.conn.Txn(r.ctx, here)
			return res.OK || s.pg.w.flaw != failedConditionUnreplicated || r.isLate(), err
		})
		if err != nil || isCurrent {
			return res, err
		}
		if err := s.followFailover(ctx); err != nil {
			return res, err
		}
	}
}

// isLate reports whether the call has reached another primary than it was sent to.
func (r request) isLate() bool {
	r.pg.mu.Lock()
	defer r.pg.mu.Unlock()
	return r.conn == r.link.conn && r.to.isReplaced
}

// about is what a log keeps at a key, without the number of a frame or a chunk.
func about(key string) string {
	return path.Base(key[:min(len(key), len(prefix)+3)])
}

func (s session) Range(ctx context.Context, keys etcdlog.Range) (p etcdlog.Page, err error) {
	for {
		var isCurrent bool
		err = s.send(ctx, "range "+about(keys.From), func(r request) (_ bool, err error) {
			isCurrent = r.isCurrent
			p, err = r.conn.Range(r.ctx, keys)
			return s.pg.w.flaw != readUnreplicated || r.isLate(), err
		})
		if err != nil || isCurrent || s.isUnchecked {
			return p, err
		}
		if err := s.followFailover(ctx); errors.Is(err, errStopped) {
			p.Cluster, p.Mismatch = ^p.Cluster, err
			return p, nil
		} else if err != nil {
			return p, err
		}
	}
}

// readHead is a round trip that writes WAL.
func (s session) readHead(ctx context.Context) (head request, err error) {
	err = s.send(ctx, "head", func(r request) (bool, error) {
		head = r
		_, err := r.conn.Version(r.ctx)
		return true, err
	})
	return head, err
}

// followFailover asks the participants, which are the witnesses.
func (s session) followFailover(ctx context.Context) error {
	pg := s.pg
	head, err := s.readHead(ctx)
	if err != nil || head.isCurrent {
		return err
	}
	if !pg.isLossless {
		return errStopped
	}
	unchecked := etcdlog.Store{KV: session{s.link, true}, Prefix: prefix, Patience: time.Minute}
	tip, err := unchecked.Tip(ctx)
	if err != nil {
		return err
	}
	objects := slices.ContainsFunc(pg.w.banks, func(b *bank) bool {
		seen := b.last()
		return seen.Epoch > tip.Epoch || seen.LSN > tip.LSN
	})
	if now, err := s.readHead(ctx); err != nil || now.isCurrent {
		return err
	}
	if objects {
		return fmt.Errorf("%w, and a witness objects", errStopped)
	}
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if pg.primary == head.to && pg.known != head.timeline {
		pg.known = head.timeline
		pg.w.count(followed)
	}
	return nil
}

func (s session) Name() string { return "PostgreSQL" }

func (s session) Check(ctx context.Context) error {
	_, err := s.readHead(ctx)
	return err
}

func (s session) Space(context.Context) (used, quota int64, err error) { return 0, -1, nil }

func (s session) Version(context.Context) (string, error) { return "", errors.ErrUnsupported }

func (s session) Grant(ctx context.Context, ttl time.Duration) (lease int64, err error) {
	err = s.send(ctx, "grant", func(r request) (_ bool, err error) {
		lease, err = r.conn.Grant(r.ctx, ttl)
		return false, err
	})
	return lease, err
}

// Renew succeeds at an old primary, whose copy has another number for the lease.
func (s session) Renew(ctx context.Context, lease int64) error {
	return s.send(ctx, "renew", func(r request) (bool, error) {
		if r.conn != s.conn {
			return false, nil
		}
		return false, r.conn.Renew(r.ctx, lease)
	})
}

func (s session) Revoke(ctx context.Context, lease int64) error {
	return s.send(ctx, "revoke", func(r request) (bool, error) {
		return false, r.conn.Revoke(r.ctx, lease)
	})
}

func (s session) Changed(ctx context.Context, key string, after int64) error {
	return s.send(ctx, "changed", func(r request) (bool, error) {
		return false, r.conn.Changed(r.ctx, key, after)
	})
}
