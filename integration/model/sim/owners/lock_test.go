package owners

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/txn"
)

// locker is a client that wants named locks, and works under them. Each time it is another session.
type locker struct{ client }

// run takes locks, one after the other, until the faults end.
func (l *locker) run() {
	for n := 0; l.w.ctx.Err() == nil && !l.w.healed.Load(); n++ {
		d := l.w.roll(l.name + " thinks")
		if until(l.w.ctx, time.Now().Add(d.upTo(300*time.Millisecond))) != nil {
			return
		}
		l.work(d, txn.LockRequest{Name: fmt.Sprint("lock ", d.IntN(2)),
			Session: fmt.Sprintf("%-16s", fmt.Sprint(l.name, " ", n)),
			TTL:     time.Second + d.upTo(time.Second), Wait: d.upTo(patience * 9 / 10)})
	}
}

// work takes a lock, renews it for a while, and gives it back, or not.
func (l *locker) work(d dice, r txn.LockRequest) {
	var ok bool
	if r.Token, ok = l.ask(locks.Acquire, r); !ok {
		return
	}
	for range d.IntN(4) {
		if until(l.w.ctx, time.Now().Add(d.upTo(r.TTL*3/2))) != nil {
			return
		}
		if _, ok = l.ask(locks.Renew, r); !ok {
			return
		}
	}
	if !d.some(200) {
		l.ask(locks.Release, r)
	}
}

// ask makes a call until a coordinator has an answer, and reports whether the lock is its own then.
func (l *locker) ask(act locks.Act, r txn.LockRequest) (token uint64, ok bool) {
	var done locks.Call
	for range 3 * len(l.w.procs) {
		answered, err := call(&l.client, l.at, fmt.Sprint("lock ", act),
			func(ctx context.Context, c *coordinator.Coordinator) (locks.Call, error) {
				return l.w.lock(ctx, c, act, r)
			})
		if err == nil && answered.Answer != locks.Open {
			done = answered
			break
		}
		l.at = (l.at + 1) % len(l.w.procs)
	}
	return done.Token, done.Answer == locks.Yes
}

// lock makes a call at a coordinator, and notes what it has answered.
func (w *world) lock(
	ctx context.Context, c *coordinator.Coordinator, act locks.Act, r txn.LockRequest,
) (locks.Call, error) {
	done := locks.Call{Act: act, Name: r.Name, Session: r.Session, Asked: r.Token,
		Begun: time.Since(w.start)}
	var held txn.Lock
	var err error
	switch act {
	case locks.Acquire:
		held, err = c.AcquireLock(ctx, r)
	case locks.Renew:
		held, err = c.RenewLock(ctx, r)
	default:
		err = c.ReleaseLock(ctx, r)
	}
	done.Ended = time.Since(w.start)
	switch reason := txn.ReasonOf(err); {
	case err == nil:
		done.Answer, done.Token, done.Until = locks.Yes, held.Token, done.Ended+held.Left
		w.count(locked)
	case reason == txn.ReasonLockHeld:
		done.Answer = locks.Held
		w.count(lockHeld)
	case reason == txn.ReasonLockLost:
		done.Answer = locks.Lost
		w.count(lockLost)
	case reason != "":
		return done, err // It has changed nothing.
	default:
		done.Ended = locks.Never
	}
	w.say("%s: %d of %s for %s: %d with %d", r.Name, act, r.Session, done.Until, done.Answer,
		done.Token)
	w.locks.Add(done)
	return done, err
}
