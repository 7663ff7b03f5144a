package client_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// TestLockIsHeldAtLeast so long, and hardly longer than needed, however and whenever its holder
// ends. The time counts from the grant, for which the holder has waited.
func TestLockIsHeldAtLeast(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		atLeast, work time.Duration
		dies          bool
		free          time.Duration
	}{
		{60 * s, 0, false, 60 * s},
		{60 * s, 0, true, 60 * s},
		{60 * s, 21 * s, true, 60 * s},
		{60 * s, 56 * s, false, 60 * s},
		{60 * s, 56 * s, true, 70 * s},
		{60 * s, 59*s + s/2, false, 60*s + s/2},
		{60 * s, 91 * s, false, 91 * s},
		{3 * s, s, false, 3 * s},
		{time.Hour, s, false, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &locker{}
			time.AfterFunc(20*s, lock(t, k).Unlock)
			ctx, die := context.WithCancel(t.Context())
			defer die()
			l, err := client.New(k).Lock(ctx, "report", client.LockWait(time.Minute),
				client.LockAtLeast(c.atLeast))
			if err != nil {
				t.Fatal(err)
			}
			granted := time.Now()
			time.Sleep(c.work)
			if c.dies {
				die()
			} else {
				l.Unlock()
			}
			if took := time.Since(granted); took != c.work || l.Context().Err() == nil {
				t.Errorf("%+v: the work ends after %v: %v", c, took, l.Context().Err())
			}
			for k.held(l.Token()) {
				time.Sleep(s / 2)
			}
			if took := time.Since(granted); took != c.free {
				t.Errorf("%+v: the lock is free after %v", c, took)
			}
		})
	}
}

// TestAtLeastIsRefused beyond its limits, and for the lock of a transaction, which then fails.
func TestAtLeastIsRefused(t *testing.T) {
	k := &locker{}
	c := client.New(k)
	for _, d := range []time.Duration{-1, txn.MaxLockTTL + 1} {
		_, err := c.Lock(t.Context(), "report", client.LockAtLeast(d))
		if txn.ReasonOf(err) != txn.ReasonInvalid || !strings.Contains(err.Error(), "0s and 1h") {
			t.Errorf("%v: %v", d, err)
		}
	}
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		_, _ = c.Lock(ctx, "report", client.LockAtLeast(time.Minute))
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "take it before InTx") || k.token != 0 {
		t.Errorf("in a transaction: %v, token %d", err, k.token)
	}
}

// TestFirstRenewalComesInTime also if the wait for the lock has used a part of the lease. A holder
// that watches LeaseEnd would otherwise stop without a fault.
func TestFirstRenewalComesInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		time.AfterFunc(7*time.Second, lock(t, k).Unlock)
		l := lock(t, k, client.LockWait(time.Minute))
		defer l.Unlock()
		for range 10 {
			time.Sleep(time.Second)
			if left := time.Until(l.LeaseEnd()); left < 9*time.Second {
				t.Fatalf("only %v of the lease are left", left)
			}
		}
	})
}

// TestLeaseEndAnnouncesLoss: the context ends then, and the coordinator's lease after it.
func TestLeaseEndAnnouncesLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &locker{}
		k.away = func(call string) error {
			if call == "renew" {
				return txn.ErrUnknown
			}
			return nil
		}
		l := lock(t, k)
		defer l.Unlock()
		time.Sleep(10 * time.Second)
		end := l.LeaseEnd()
		<-l.Context().Done()
		if !time.Now().Equal(end) || !k.held(l.Token()) {
			t.Errorf("lost %v after its end; held: %v", time.Since(end), k.held(l.Token()))
		}
	})
}
