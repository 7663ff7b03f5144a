package coordinator

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// by is a request of a session for the lock "report".
func by(session string) txn.LockRequest {
	return txn.LockRequest{Name: "report", Session: session + strings.Repeat("-", 16),
		Label: session}
}

func (w *world) locked(c *Coordinator, r txn.LockRequest) txn.Lock {
	w.t.Helper()
	l, err := c.AcquireLock(w.t.Context(), r)
	if err != nil {
		w.t.Fatal(err)
	}
	return l
}

func wantReason(t *testing.T, err error, want txn.Reason) {
	t.Helper()
	if txn.ReasonOf(err) != want {
		t.Errorf("%v, want %s", err, want)
	}
}

// TestLocksOverARestart: a crash keeps each lock with its holder, for a full lease again. Tokens go
// on to rise.
func TestLocksOverARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		anna, bert := by("anna"), by("bert")
		anna.Token = w.locked(c, anna).Token
		time.Sleep(txn.DefaultLockTTL - time.Second)
		if _, err := c.RenewLock(t.Context(), anna); err != nil {
			t.Fatal(err)
		}
		w.disk = w.disk.CrashClone(rand.New(rand.NewPCG(1, 2)))
		c.Close()

		c = w.open()
		time.Sleep(txn.DefaultLockTTL - time.Second)
		_, err := c.AcquireLock(t.Context(), bert)
		wantReason(t, err, txn.ReasonLockHeld)
		again, err := c.RenewLock(t.Context(), anna)
		if err != nil || again.Token != anna.Token || again.Left != txn.DefaultLockTTL {
			t.Errorf("%+v, %v, want the lock with token %d", again, err, anna.Token)
		}
		bert.Wait = time.Minute
		next, begun := w.locked(c, bert), time.Now()
		if next.Token <= anna.Token {
			t.Errorf("token %d after %d", next.Token, anna.Token)
		}
		if _, err = c.RenewLock(t.Context(), anna); txn.ReasonOf(err) != txn.ReasonLockLost {
			t.Errorf("the first holder renews at %v: %v", begun, err)
		}
	})
}

// TestTokensAfterALogWasSetBack: the log has forgotten which tokens it has given, and gives higher
// ones.
func TestTokensAfterALogWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		backup := w.disk.CrashClone(rand.New(rand.NewPCG(1, 2)))
		last := uint64(0)
		for range 50 {
			r := by("anna")
			r.Token = w.locked(c, r).Token
			if r.Token <= last {
				t.Fatalf("token %d after %d", r.Token, last)
			}
			last = r.Token
			if err := c.ReleaseLock(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
		time.Sleep(time.Millisecond) // in virtual time, in which the disk forces each grant at once
		w.disk = backup
		if l := w.locked(w.open(), by("bert")); l.Token <= last {
			t.Errorf("the older log gives token %d after %d", l.Token, last)
		}
	})
}

// TestLockOfATransaction lasts until its branches are committed, also over a restart.
func TestLockOfATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		id, votes := w.begun(c)
		other, _ := w.begun(c)
		w.locked(c, txn.LockRequest{Name: "report", ID: id})
		w.locked(c, txn.LockRequest{Name: "other", ID: other})
		for _, d := range w.dbs {
			d.set(func(d *fakeDB) { d.down = true })
		}
		w.commit(c, id, votes, txn.AckDecided)
		_, err := c.AcquireLock(t.Context(), by("anna"))
		wantReason(t, err, txn.ReasonLockHeld)
		w.disk = w.disk.CrashClone(rand.New(rand.NewPCG(1, 2)))
		c.Close()

		c = w.open()
		_, err = c.AcquireLock(t.Context(), by("anna"))
		wantReason(t, err, txn.ReasonLockHeld)
		free := by("anna")
		free.Name = "other"
		w.locked(c, free) // Its transaction was never decided.
		for _, d := range w.dbs {
			d.set(func(d *fakeDB) { d.down = false })
		}
		r := by("anna")
		r.Wait = time.Hour
		w.locked(c, r)
		for name, d := range w.dbs {
			if _, committed, _ := d.counts(); committed != 1 {
				t.Errorf("the lock is free before the commit at %s", name)
			}
		}
	})
}

// TestLocksOfClients: clients share the names, and none can take the lock of another away.
func TestLocksOfClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		r := by("anna")
		l, err := c.AcquireLock(w.as("shop"), r)
		if err != nil || l.Principal != "shop" {
			t.Fatalf("%+v, %v", l, err)
		}
		r.Token = l.Token
		_, err = c.RenewLock(w.as("bank"), r)
		wantReason(t, err, txn.ReasonDenied)
		wantReason(t, c.ReleaseLock(w.as("bank"), r), txn.ReasonDenied)
		_, err = c.AcquireLock(w.as("bank"), r)
		wantReason(t, err, txn.ReasonLockHeld)
		begun, _ := w.by(c, "shop")
		_, err = c.AcquireLock(w.as("bank"), txn.LockRequest{Name: "x", ID: begun.ID})
		wantReason(t, err, txn.ReasonDenied)
		for name, want := range map[string]int{"shop": 1, "bank": 0} {
			if all, err := c.Locks(w.as(name), "", "", 10); len(all) != want || err != nil {
				t.Errorf("%s sees %+v, %v", name, all, err)
			}
		}
	})
}

// TestLocksOfAnAdoptedLog: a copy that becomes a separate log knows the holders, and goes on with
// higher tokens.
func TestLocksOfAnAdoptedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		r := by("anna")
		r.Token = w.locked(c, r).Token
		c.Close()
		if _, err := Adopt(w.disk, logDir); err != nil {
			t.Fatal(err)
		}
		c = w.open()
		_, err := c.AcquireLock(t.Context(), by("bert"))
		wantReason(t, err, txn.ReasonLockHeld)
		if l, err := c.RenewLock(t.Context(), r); err != nil || l.Token != r.Token {
			t.Errorf("%+v, %v, want token %d", l, err, r.Token)
		}
		if err := c.ReleaseLock(t.Context(), r); err != nil {
			t.Error(err)
		}
		if l := w.locked(c, by("bert")); l.Token <= r.Token {
			t.Errorf("token %d after %d", l.Token, r.Token)
		}
	})
}

// refusalCounter counts the refusals that an observer receives.
type refusalCounter struct {
	nopObserver
	all, ofTransactions int
}

func (r *refusalCounter) Refused(txn.Reason)                        { r.all++ }
func (r *refusalCounter) TransactionRefused(txn.Reason)             { r.ofTransactions++ }
func (*refusalCounter) Answered(time.Duration)                      {}
func (*refusalCounter) Called(string, string, time.Duration, error) {}

func TestRefusedLockIsNoFailedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, counter := newWorld(t), &refusalCounter{}
		c := w.open(func(cfg *Config) { cfg.Observer = counter })
		*counter = refusalCounter{}
		_, err := c.RenewLock(t.Context(), by("ann"))
		wantReason(t, err, txn.ReasonLockLost)
		_, err = c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"unknown"}})
		wantReason(t, err, txn.ReasonNoResource)
		if counter.all != 2 || counter.ofTransactions != 1 {
			t.Errorf("of two refusals: %+v", counter)
		}
	})
}
