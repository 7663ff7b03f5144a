package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// locker is a coordinator with one lock, which it grants in any order.
type locker struct {
	decider
	// away says what a call meets before it reaches the coordinator, and lost what comes in place
	// of its answer.
	away, lost func(call string) error
	// delay is how long an answer takes.
	delay time.Duration

	mu     sync.Mutex
	token  uint64
	holder string
	until  time.Time
}

func (k *locker) call(name string, f func() (txn.Lock, error)) (txn.Lock, error) {
	if k.away != nil {
		if err := k.away(name); err != nil {
			return txn.Lock{}, err
		}
	}
	k.mu.Lock()
	l, err := f()
	if k.lost != nil {
		if lost := k.lost(name); lost != nil {
			l, err = txn.Lock{}, lost
		}
	}
	k.mu.Unlock()
	time.Sleep(k.delay)
	return l, err
}

func (k *locker) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	last := time.Now().Add(r.Wait)
	for {
		l, err := k.call("acquire", func() (txn.Lock, error) { return k.grant(r) })
		if txn.ReasonOf(err) != txn.ReasonLockHeld || !time.Now().Before(last) {
			return l, err
		}
		select {
		case <-ctx.Done():
			return l, txn.ErrUnknown
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (k *locker) grant(r txn.LockRequest) (txn.Lock, error) {
	holder := r.Session + r.ID.String()
	free := k.holder == "" || !time.Now().Before(k.until)
	switch {
	case free:
		k.token, k.holder, k.until = k.token+1, holder, time.Now().Add(r.TTL)
	case k.holder != holder:
		return txn.Lock{}, txn.Refusef(txn.ReasonLockHeld, "", "another holder has it")
	}
	return txn.Lock{Name: r.Name, Token: k.token, Left: time.Until(k.until)}, nil
}

func (k *locker) RenewLock(_ context.Context, r txn.LockRequest) (txn.Lock, error) {
	return k.call("renew", func() (txn.Lock, error) {
		if r.Token != k.token || !time.Now().Before(k.until) {
			return txn.Lock{}, txn.Refusef(txn.ReasonLockLost, "", "it is not yours")
		}
		k.until = time.Now().Add(r.TTL)
		return txn.Lock{Name: r.Name, Token: k.token, Left: r.TTL}, nil
	})
}

func (k *locker) ReleaseLock(_ context.Context, r txn.LockRequest) error {
	_, err := k.call("release", func() (l txn.Lock, err error) {
		if k.holder == r.Session+r.ID.String() {
			k.holder = ""
		}
		return l, nil
	})
	return err
}

// held reports whether the coordinator holds the lock for the token.
func (k *locker) held(token uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.holder != "" && k.token == token && time.Now().Before(k.until)
}

// loseRenewals is a locker's away that lets no renewal arrive.
func loseRenewals(call string) error {
	if call == "renew" {
		return txn.ErrUnknown
	}
	return nil
}

func lock(t *testing.T, k *locker, opts ...client.LockOption) *client.Lock {
	t.Helper()
	l, err := client.New(k).Lock(t.Context(), "report", opts...)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestLockIsRenewedUntilUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		l := lock(t, k)
		time.Sleep(time.Hour)
		if !k.held(l.Token()) || l.Context().Err() != nil {
			t.Errorf("after an hour it is lost: %v", context.Cause(l.Context()))
		}
		_, err := client.New(k).Lock(t.Context(), "report")
		if !errors.Is(err, client.ErrLockHeld) {
			t.Errorf("another holder: %v", err)
		}
		l.Unlock()
		l.Unlock()
		if k.held(l.Token()) || l.Context().Err() == nil {
			t.Error("it is held after Unlock")
		}
		if next := lock(t, k); next.Token() <= l.Token() {
			t.Errorf("token %d after %d", next.Token(), l.Token())
		} else {
			next.Unlock()
		}
	})
}

// TestLockIsLostHereFirst: the holder's context ends while the coordinator still holds the lock for
// it, whatever happens to the renewals.
func TestLockIsLostHereFirst(t *testing.T) {
	unknown := func(call string) error {
		if call == "renew" {
			return txn.ErrUnknown
		}
		return nil
	}
	for name, k := range map[string]*locker{
		"unreachable": {away: unknown, delay: time.Second}, "no answers": {lost: unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := lock(t, k, client.LockTTL(9*time.Second))
				<-l.Context().Done()
				if !errors.Is(context.Cause(l.Context()), client.ErrLockLost) {
					t.Errorf("cause %v", context.Cause(l.Context()))
				}
				if !k.held(l.Token()) {
					t.Error("the coordinator has taken the lock away before")
				}
				l.Unlock()
			})
		})
	}
}

// TestLockSurvivesFailover: for half of the lease nothing answers.
func TestLockSurvivesFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		k := &locker{away: func(string) error {
			if at := time.Since(start); at > time.Second && at < 7*time.Second {
				return txn.ErrUnknown
			}
			return nil
		}}
		l := lock(t, k, client.LockTTL(10*time.Second))
		time.Sleep(time.Minute)
		if err := context.Cause(l.Context()); err != nil {
			t.Errorf("it is lost: %v", err)
		}
		l.Unlock()
	})
}

// TestLockTakenAway: the coordinator says so, and Unlock does no harm to the next holder.
func TestLockTakenAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		l := lock(t, k)
		k.mu.Lock()
		k.holder = ""
		k.until = time.Time{}
		k.mu.Unlock()
		next := lock(t, k)
		<-l.Context().Done()
		if !errors.Is(context.Cause(l.Context()), client.ErrLockLost) {
			t.Errorf("cause %v", context.Cause(l.Context()))
		}
		l.Unlock()
		if !k.held(next.Token()) {
			t.Error("the next holder has lost it")
		}
		next.Unlock()
	})
}

// TestLockAfterLongWait has a whole lease, although the request was sent long ago. An answer that
// was lost does not matter.
func TestLockAfterLongWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		lost := false // guarded by k, as the token is
		k.lost = func(call string) error {
			if call == "acquire" && k.token == 2 && !lost {
				lost = true
				return txn.ErrUnknown
			}
			return nil
		}
		first := lock(t, k)
		time.AfterFunc(50*time.Second, first.Unlock)
		l := lock(t, k, client.LockWait(time.Minute))
		if l.Token() != 2 || l.Context().Err() != nil || !lost {
			t.Errorf("token %d, want the second one: %v", l.Token(), context.Cause(l.Context()))
		}
		time.Sleep(time.Minute)
		if !k.held(2) {
			t.Error("it was not renewed")
		}
		l.Unlock()
	})
}

// TestLockThatIsNotWaitedFor leaves nothing.
func TestLockThatIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{lost: func(call string) error {
			if call == "acquire" {
				return txn.ErrUnknown
			}
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := client.New(k).Lock(ctx, "report"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error %v", err)
		}
		if k.held(1) {
			t.Error("the lock is still held")
		}
	})
}

// TestLockEndsWithItsContext: then it is renewed no longer, also without Unlock.
func TestLockEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		ctx, cancel := context.WithCancel(t.Context())
		l, err := client.New(k).Lock(ctx, "report")
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		time.Sleep(time.Minute)
		if k.held(l.Token()) || l.Context().Err() == nil {
			t.Error("it is still held")
		}
	})
}

// TestPanicReleasesLock by the deferred Unlock.
func TestPanicReleasesLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		func() {
			defer func() { _ = recover() }()
			l := lock(t, k)
			defer l.Unlock()
			_ = client.New(k).InTx(l.Context(), func(context.Context) error {
				panic("in the work")
			})
		}()
		if k.held(1) {
			t.Error("the lock is still held")
		}
	})
}

// TestLostLockRollsBack: a transaction under the lock ends with it.
func TestLostLockRollsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{away: loseRenewals}
		l := lock(t, k)
		defer l.Unlock()
		for _, met := range []func(context.Context) error{context.Context.Err,
			func(context.Context) error { return nil }} {
			err := client.New(k).InTx(l.Context(), func(ctx context.Context) error {
				<-ctx.Done()
				return met(ctx)
			})
			a, ok := errors.AsType[*client.AbortedError](err)
			if !ok || !errors.Is(err, client.ErrLockLost) || a.Retryable {
				t.Errorf("error %v", err)
			}
		}
	})
}

// TestPausedHolderLearnsOfTheLoss, although it meets something else first when it wakes up: the end
// of its time, or of its session while the timer of the lease has not run yet.
func TestPausedHolderLearnsOfTheLoss(t *testing.T) {
	errSession := errors.New("the database has ended the session")
	for i := range 100 {
		synctest.Test(t, func(t *testing.T) {
			k := &locker{away: loseRenewals}
			l := lock(t, k)
			defer l.Unlock()
			timeout := []time.Duration{time.Second, time.Minute}[i%2]
			err := client.New(k).InTx(l.Context(), func(context.Context) error {
				time.Sleep(time.Until(l.LeaseEnd()))
				return errSession
			}, client.Timeout(timeout))
			if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, errSession) {
				t.Errorf("with a timeout of %v: %v", timeout, err)
			}
		})
	}
}

// TestCallUnderLock: a called process does not know the lock of a session, and needs not know that
// of a transaction.
func TestCallUnderLock(t *testing.T) {
	k := &locker{}
	c := client.New(k)
	session := client.WithLockToken(t.Context(), txn.LockToken{Name: "report", Token: 1})
	err := c.InTx(session, func(ctx context.Context) error {
		_, _ = client.Carry(ctx)
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "the call was not sent") {
		t.Errorf("under the lock of a session: %v", err)
	}
	err = c.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := c.Lock(ctx, "report"); err != nil {
			return err
		}
		call, err := client.Carry(ctx)
		if err != nil {
			return err
		}
		return call.Done(nil, nil)
	})
	if err != nil {
		t.Errorf("under the lock of the transaction: %v", err)
	}
}

// TestTokenWithinTransaction: the branches of a transaction that has begun would not check it.
func TestTokenWithinTransaction(t *testing.T) {
	err := client.New(&locker{}).InTx(t.Context(), func(ctx context.Context) error {
		return writer("a").do(client.WithLockToken(ctx, txn.LockToken{Name: "report", Token: 1}))
	})
	if err == nil || !strings.Contains(err.Error(), "use WithLockToken before InTx") {
		t.Errorf("error %v", err)
	}
}

// TestLockOfTransaction has the transaction as its holder, and must come first.
func TestLockOfTransaction(t *testing.T) {
	k := &locker{}
	c := client.New(k)
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		l, err := c.Lock(ctx, "report")
		if err != nil {
			return err
		}
		l.Unlock()
		id, err := client.IDFrom(ctx)
		if err != nil || k.holder != id.String() {
			t.Errorf("holder %s, want %s: %v", k.holder, id, err)
		}
		got := client.LockTokens(l.Context())
		if len(got) != 1 || got[0] != (txn.LockToken{Name: "report", Token: l.Token()}) {
			t.Errorf("tokens %v", got)
		}
		_, err = c.Lock(ctx, "report")
		if err == nil || !strings.Contains(err.Error(), "already") {
			t.Errorf("the same lock again: %v", err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	err = c.InTx(t.Context(), func(ctx context.Context) error {
		if err := writer("a").do(ctx); err != nil {
			return err
		}
		_, err := c.Lock(ctx, "other")
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "before the first statement") {
		t.Errorf("a lock after a statement: %v", err)
	}
}
