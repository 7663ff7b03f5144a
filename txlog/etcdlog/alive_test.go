package etcdlog_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// turn is a standby that waits for the log. Its fields are set when came is closed.
type turn struct {
	came  chan struct{}
	store etcdlog.Store
	err   error
	after time.Duration
	// owners gets the addresses of those that it waits for.
	owners chan string
	// end, if closed, tells the standby that the owner has ended.
	end chan struct{}
}

func (s *turn) watch(ctx context.Context, address string) bool {
	s.owners <- address
	select {
	case <-ctx.Done():
		return false
	case <-s.end:
		return true
	}
}

func (s *turn) waits() bool {
	select {
	case <-s.came:
		return false
	default:
		return true
	}
}

// await starts a standby.
func (p *place) await() *turn {
	s := &turn{came: make(chan struct{}), owners: make(chan string, 10),
		end: make(chan struct{})}
	begin, from := time.Now(), p.store()
	go func() {
		defer close(s.came)
		s.store, s.err = from.Await(p.t.Context(), s.watch)
		s.after = time.Since(begin)
	}()
	return s
}

// TestStandbyWaitsForTheOwner: it takes the log when the owner is dead, and the next standby waits
// for the new owner.
func TestStandbyWaitsForTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		first := b.open()
		wire := b.wires[len(b.wires)-1]
		next, third := b.await(), b.await()
		b.put(first, "one")
		if n := len(next.owners); !next.waits() || n != 1 || <-next.owners != "here" {
			t.Fatalf("a standby beside a working owner waits: %v, for %d", next.waits(), n)
		}
		wire.Sever()
		died := time.Now()
		<-next.came
		<-third.came
		if took := time.Since(died); next.err != nil || took > 2*etcdlog.LeaseTime {
			t.Errorf("the standby's turn comes after %v: %v", took, next.err)
		}
		log, err := next.store.Open(t.Context(), txlog.Events{})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		b.put(log, "two")
		if texts, _, err := b.read(); err != nil || !slices.Equal(texts, []string{"one", "two"}) {
			t.Errorf("read %q, %v", texts, err)
		}
		// It had its turn too, and the log has another owner since.
		_, err = third.store.Open(t.Context(), txlog.Events{})
		if _, ok := errors.AsType[*txlog.LockedError](err); !ok {
			t.Errorf("the third process takes the log from the second: %v", err)
		}
		late := b.await()
		time.Sleep(time.Minute)
		synctest.Wait()
		if !late.waits() {
			t.Errorf("the new owner does not show that it works: %v", late.err)
		}
		_ = log.Close()
		<-late.came
	})
}

// TestClosedLogIsFreeAtOnce: the standby does not wait for the end of the lease.
func TestClosedLogIsFreeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		next := b.await()
		time.Sleep(time.Minute)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		<-next.came
		after := next.after - time.Minute
		if next.err != nil || after <= 0 || after > etcdlog.LeaseTime/10 {
			t.Errorf("the standby's turn comes %v after the owner has closed: %v", after, next.err)
		}
	})
}

// TestBrokenConnectionEndsTheWait: the standby does not wait for the lease of a process that has
// ended. If that is a mistake, the owner is deposed, as by any other takeover.
func TestBrokenConnectionEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		next := b.await()
		time.Sleep(time.Minute)
		close(next.end)
		<-next.came
		if after := next.after - time.Minute; next.err != nil || after > etcdlog.LeaseTime/10 {
			t.Errorf("the standby's turn comes %v after the owner has ended: %v", after, next.err)
		}
		second, err := next.store.Open(t.Context(), txlog.Events{})
		if err != nil {
			t.Fatal(err)
		}
		defer second.Close()
		b.put(log, "late")
		if err := b.said(); !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("the first owner: %v", err)
		}
	})
}

// TestLostLeaseIsNoLostLog: etcd ends all leases, again and again. The owner appends, and shows
// standbys that it works.
func TestLostLeaseIsNoLostLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		for range 3 {
			b.etcd.EndLeases()
			if _, there := b.etcd.Keys()["/gavel/bank/alive"]; there {
				t.Fatal("the key outlives its lease")
			}
			if _, err := log.Append(nil, true); err != nil {
				t.Fatal(err)
			}
			time.Sleep(etcdlog.LeaseTime)
			synctest.Wait()
			keys, err := b.etcd.Keys(), b.said()
			got := keys["/gavel/bank/alive"]
			if !slices.Equal(got, keys["/gavel/bank/owner"]) || err != nil {
				t.Errorf("after a lost lease alive is %q, and the log failed with %v", got, err)
			}
		}
		if _, info, err := b.read(); err != nil || info.Frames != 3 || info.Epoch != 1 {
			t.Errorf("read %+v, %v", info, err)
		}
	})
}

// TestLostLeaseShowsAnOwnerThatItIsDeposed: without it, one that has nothing to append would not
// notice, and would not become a standby.
func TestLostLeaseShowsAnOwnerThatItIsDeposed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		b.open()
		b.open()
		b.etcd.EndLeases()
		time.Sleep(time.Minute)
		synctest.Wait()
		if err := b.said(); !errors.Is(err, etcdlog.ErrDeposed) {
			t.Errorf("the first owner: %v", err)
		}
		keys := b.etcd.Keys()
		if got := keys["/gavel/bank/alive"]; !slices.Equal(got, keys["/gavel/bank/owner"]) {
			t.Errorf("alive is %q", got)
		}
	})
}

// TestStandbyOfAnotherKindIsRefused: only while that owner works, so a log can change its kind.
func TestStandbyOfAnotherKindIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := etcdlog.Store{KV: etcdtest.New().Connect(etcdtest.Faults{}), Prefix: "/bank"}
		if err := server.Create(t.Context(), 1, time.Now()); err != nil {
			t.Fatal(err)
		}
		command, replica := server, server
		server.Address, replica.Address, replica.Kind = "server:1", "replica:1", "replica"
		for _, c := range []struct {
			owner, standby etcdlog.Store
			want           error
		}{
			{replica, server, etcdlog.ErrOtherKind}, {server, replica, etcdlog.ErrOtherKind},
			{replica, replica, nil}, {command, replica, nil},
		} {
			log, err := c.owner.Open(t.Context(), txlog.Events{})
			if err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Minute, func() { _ = log.Close() })
			if _, err := c.standby.Await(t.Context(), nil); !errors.Is(err, c.want) {
				t.Errorf("%q awaits %q: %v", c.standby.Address, c.owner.Address, err)
			}
			time.Sleep(2 * time.Minute)
			if _, err := c.standby.Await(t.Context(), nil); err != nil {
				t.Errorf("after the owner has left: %v", err)
			}
		}
	})
}
