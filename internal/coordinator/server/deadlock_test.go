package server_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/txn"
)

// TestDeadlock: two clients tell what their transactions wait for, and the younger one gives way.
// Whoever waits for nobody any more is told nothing, and neither is one that has ended.
func TestDeadlock(t *testing.T) { synctest.Test(t, testDeadlock) }

func testDeadlock(t *testing.T) {
	d := deploy(t)
	older, younger := d.begin(txn.BeginRequest{}).ID, d.begin(txn.BeginRequest{}).ID
	session := func(at string, n uint32) txn.LockSession {
		return txn.LockSession{Resource: at, Session: n, Age: time.Hour}
	}
	first := txn.LockWait{ID: older, Resource: "near", Lock: "row (0,1) of acct",
		Sessions: []txn.LockSession{session("near", 1), session("far", 11)},
		Holders:  []txn.LockHolder{{Session: 5}, {ID: younger}}}
	second := txn.LockWait{ID: younger, Resource: "far", Lock: "table acct", Ending: false,
		Sessions: []txn.LockSession{session("far", 12)},
		Holders:  []txn.LockHolder{{Session: 11}}}
	ctx, cancel := context.WithCancel(t.Context())
	waited := make(chan error, 1)
	go func() {
		found, err := d.client.AwaitDeadlock(ctx, first)
		if found != nil {
			t.Errorf("the older one gives way: %v", found)
		}
		waited <- err
	}()
	found, err := d.client.AwaitDeadlock(t.Context(), second)
	want := (&txn.Deadlock{Waits: []txn.LockWait{second, first}}).Error()
	if err != nil || found.Error() != want {
		t.Errorf("%v, %v, want %s", found, err, want)
	}
	cancel()
	if err := <-waited; err == nil {
		t.Error("a wait that has ended has no error")
	}
	if _, err := d.client.Rollback(t.Context(), younger, ""); err != nil {
		t.Error(err)
	}
	short, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	_, err = d.client.AwaitDeadlock(short, second)
	if txn.ReasonOf(err) != txn.ReasonInvalid || short.Err() != nil {
		t.Errorf("one that has ended: %v", err)
	}
	second.Holders = make([]txn.LockHolder, txn.MaxLockHolders+1)
	if _, err := d.client.AwaitDeadlock(short, second); txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("too many holders: %v", err)
	}
}

// TestWaitsLeaveRoomForCalls: however many transactions of a client wait for locks, its other calls
// are answered, also those that have no session.
func TestWaitsLeaveRoomForCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t)
		id := d.begin(txn.BeginRequest{}).ID
		ctx, cancel := context.WithCancel(t.Context())
		var join sync.WaitGroup
		for range 5000 {
			join.Go(func() {
				w := txn.LockWait{ID: id, Resource: "near", Holders: []txn.LockHolder{{Session: 5}}}
				_, _ = d.client.AwaitDeadlock(ctx, w)
			})
		}
		synctest.Wait()
		short, end := context.WithTimeout(t.Context(), time.Minute)
		defer end()
		if _, err := d.client.List(short, txn.ListRequest{}); err != nil {
			t.Errorf("a listing: %v", err)
		}
		if _, err := d.client.Rollback(short, id, ""); err != nil {
			t.Errorf("a rollback: %v", err)
		}
		cancel()
		join.Wait()
	})
}

// TestWaitEndsWithTheServer: a graceful stop does not wait until a transaction has its lock.
func TestWaitEndsWithTheServer(t *testing.T) {
	for name, end := range map[string]func(*server.Server){
		"the server ends":             (*server.Server).Drain,
		"another process has the log": (*server.Server).EndSessions,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := deploy(t)
				id := d.begin(txn.BeginRequest{}).ID
				over := make(chan error, 1)
				go func() {
					_, err := d.client.AwaitDeadlock(t.Context(), txn.LockWait{ID: id})
					over <- err
				}()
				synctest.Wait()
				end(d.server)
				if err := <-over; !errors.Is(err, txn.ErrUnknown) {
					t.Error(err)
				}
			})
		})
	}
}
