package server_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/txn"
)

// running are the transactions that the coordinator knows and has not finished.
func (d *deployment) running() []txn.Result {
	d.t.Helper()
	all, err := d.client.List(d.t.Context(), txn.ListRequest{})
	if err != nil {
		d.t.Fatal(err)
	}
	return all
}

// TestBegunAhead: a client that begins one transaction after the other gets the next ones without
// waiting. They work like any other. What it does not use ends by itself, without a trace.
func TestBegunAhead(t *testing.T) { synctest.Test(t, testBegunAhead) }

func testBegunAhead(t *testing.T) {
	d := deploy(t)
	d.begin(txn.BeginRequest{})
	const transfers = 20
	quick := 0
	d.net.delay.Store(int64(time.Millisecond))
	for range transfers {
		start := time.Now()
		b := d.begin(txn.BeginRequest{Label: "transfer", Timeout: time.Minute})
		if time.Since(start) == 0 {
			quick++
		}
		if b.Timeout > time.Minute || b.Timeout < time.Minute-time.Second {
			t.Errorf("%v remain", b.Timeout)
		}
		d.transfer(b, 1)
		if r := d.commit(b.ID); r.Outcome != txn.OutcomeCommitted {
			t.Errorf("%+v", r)
		}
	}
	d.net.delay.Store(0)
	if quick < transfers-3 {
		t.Errorf("%d of %d did not wait", quick, transfers)
	}
	d.want("20", "-20")
	time.Sleep(2 * time.Second)
	if all := d.running(); len(all) != 1 { // the first one above, which nobody has ended
		t.Errorf("still running: %+v", all)
	}
}

// TestStockEndsWithItsSession: a coordinator that asks for the end of a session, as before it
// stops, is not left with unused transactions. Nor is one whose client closes, or comes back after
// its connection broke.
func TestStockEndsWithItsSession(t *testing.T) {
	ends := map[string]func(d *deployment){
		"the coordinator's word": func(d *deployment) { d.server.EndSessions() },
		"the client's close": func(d *deployment) {
			if err := d.client.Close(); err != nil {
				d.t.Error(err)
			}
		},
		"a broken connection": func(d *deployment) {
			if err := d.net.last.Load().Close(); err != nil {
				d.t.Error(err)
			}
			synctest.Wait()
			if _, err := d.client.Outcome(d.t.Context(), txn.ID{}); err == nil {
				d.t.Error("there is a transaction without a number")
			}
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := deployWith(t, server.Options{})
				first := d.begin(txn.BeginRequest{})
				var join sync.WaitGroup
				for range 8 {
					join.Go(func() {
						for range 5 {
							// A commit would wait for work, while the stock grows old.
							id := d.begin(txn.BeginRequest{}).ID
							if _, err := d.client.Rollback(t.Context(), id, "test"); err != nil {
								t.Error(err)
							}
						}
					})
				}
				join.Wait()
				// The answer to the last order waits up to 100 ms for another one.
				time.Sleep(200 * time.Millisecond)
				if n, err := d.coordinator.Active(t.Context()); err != nil || n < 2 {
					t.Errorf("%d run, %v: nothing is in stock", n, err)
				}
				end(d)
				synctest.Wait()
				if n, err := d.coordinator.Active(t.Context()); err != nil || n != 1 {
					t.Errorf("%d run beside %s, %v", n-1, first.ID, err)
				}
			})
		})
	}
}
