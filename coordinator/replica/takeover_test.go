//go:build integration || soak

package replica

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// TestSurvivorFinishesWhatTheOwnerLeft: the owner has acknowledged a commit that bank_b lacks, and
// falls silent. When it is back, it forwards.
func TestSurvivorFinishesWhatTheOwnerLeft(t *testing.T) {
	b := newBank(t)
	gauges := [2]*metrics.Metrics{metrics.New(), metrics.New()}
	owner := startReplica(b, func(c *Config) { c.Coordinator.Observer = gauges[0] })
	must(t, owner.client.InTx(t.Context(), b.Transfer))
	owner.toB.Silence(proxy.ToTarget)
	must(t, owner.client.InTx(t.Context(), b.Transfer, client.Ack(txn.AckDecided),
		client.Plan(txn.PlanClassic)))
	wantOwnerGauge(t, gauges[0], 1)
	owner.toLog.Silence(proxy.ToTarget)
	survivor := startReplica(b, func(c *Config) { c.Coordinator.Observer = gauges[1] })
	wantTransfers(b, 2)
	must(t, survivor.client.InTx(t.Context(), b.Transfer))

	owner.resume()
	testmain.Await(t, "the old owner forwards", func() bool {
		return owner.router.current.Load().conn != nil
	})
	owner.toLog.Silence(proxy.ToTarget) // It cannot take the log back from a slow survivor.
	must(t, owner.client.InTx(t.Context(), b.Transfer))
	wantTransfers(b, 4)
	wantOwnerGauge(t, gauges[0], 0)
	wantOwnerGauge(t, gauges[1], 1)
}

func wantOwnerGauge(t *testing.T, m *metrics.Metrics, want float64) {
	t.Helper()
	registry := prometheus.NewRegistry()
	must(t, registry.Register(m))
	testmain.Await(t, "the gauge of the owner follows the tenure", func() bool {
		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			if strings.HasSuffix(f.GetName(), "_owner") {
				return f.GetMetric()[0].GetGauge().GetValue() == want
			}
		}
		return false
	})
}

// TestInterruptedCommitTellsWhatHappened: the owner's connection to the log falls silent just
// before a commit, made in process or by a forwarder. The record may be in the log.
func TestInterruptedCommitTellsWhatHappened(t *testing.T) {
	for name, c := range map[string]struct {
		silent      proxy.Direction
		isForwarded bool
	}{
		"reply lost, in process":  {proxy.ToClient, false},
		"request lost, forwarded": {proxy.ToTarget, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			owner, survivor := startReplica(b), startForwarder(b)
			caller := map[bool]*testNode{false: owner, true: survivor}[c.isForwarded]
			must(t, caller.client.InTx(t.Context(), b.Transfer))
			result := make(chan error, 1)
			go func() {
				result <- caller.client.InTx(t.Context(), func(ctx context.Context) error {
					err := b.Transfer(ctx)
					_, idErr := client.IDFrom(ctx)
					owner.toLog.Silence(c.silent)
					survivor.resume()
					return errors.Join(err, idErr)
				})
			}()
			testmain.Await(t, "the survivor takes over", survivor.IsOwner)
			if !c.isForwarded {
				owner.resume() // Only the log can tell it that there is a new owner.
			}
			if err := <-result; err != nil || c.silent == proxy.ToTarget {
				banktest.WantAborted(t, err)
				wantTransfers(b, 1)
			} else {
				wantTransfers(b, 2)
			}
		})
	}
}

// TestUnansweredCommitIsInDoubt: the owner's own commit waits for the log until its caller gives
// up, and commits afterwards.
func TestUnansweredCommitIsInDoubt(t *testing.T) {
	b := newBank(t)
	owner := startReplica(b)
	must(t, owner.client.InTx(t.Context(), b.Transfer))
	err := owner.client.InTx(t.Context(), func(ctx context.Context) error {
		err := b.Transfer(ctx)
		_, idErr := client.IDFrom(ctx)
		owner.toLog.Silence(proxy.ToClient)
		return errors.Join(err, idErr)
	}, client.AskFor(time.Second), client.Wait(time.Second), client.Plan(txn.PlanClassic))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Fatalf("got %v, want an outcome in doubt", err)
	}
	owner.resume()
	must(t, owner.client.Await(t.Context(), client.IDOf(err)))
	wantTransfers(b, 2)
}

// TestCloseFailsNoTransaction: a running one is waited for, although it needs a row that a new one
// holds. A later one goes to the next owner.
func TestCloseFailsNoTransaction(t *testing.T) {
	b := newBank(t)
	owner := startReplica(b, func(c *Config) { c.Drain = time.Minute })
	other := startForwarder(b)
	must(t, other.client.InTx(t.Context(), b.Transfer))
	closed, next, hasRows := make(chan error, 1), make(chan error, 1), make(chan struct{})
	must(t, other.client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := client.IDFrom(ctx)
		must(t, err)
		go func() { closed <- owner.Close() }()
		awaitRefusal(t, owner, txn.ReasonShutdown)
		if !owner.IsOwner() {
			t.Fatal("Close has not waited for a running transaction")
		}
		go func() {
			next <- other.client.InTx(t.Context(), func(ctx context.Context) error {
				defer close(hasRows)
				return b.Transfer(ctx)
			})
		}()
		<-hasRows
		return b.Transfer(ctx)
	}))
	must(t, errors.Join(<-next, <-closed))
	other.resume()
	must(t, other.client.InTx(t.Context(), b.Transfer))
	wantTransfers(b, 4)
}

// awaitRefusal waits until Begin is refused for a reason, which it repeats until its context ends.
func awaitRefusal(t *testing.T, n *testNode, reason txn.Reason) {
	testmain.Await(t, "Begin is refused with "+string(reason), func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/5)
		defer cancel()
		begun, err := n.Begin(ctx, txn.BeginRequest{Timeout: time.Second})
		if err == nil {
			_, err = n.Rollback(t.Context(), begun.ID, "only a question")
		}
		return txn.ReasonOf(err) == reason
	})
}

// TestReplicaFailsWithItsLog: a log that has stopped is reported, and not used.
func TestReplicaFailsWithItsLog(t *testing.T) {
	b := newBank(t)
	owner := startReplica(b)
	must(t, banktest.B.Exec(t.Context(), "logs",
		`UPDATE gavel.log_head SET system = system + 1 WHERE name = '`+b.Name+`'`))
	<-owner.Failed()
	if err := owner.Err(); err == nil || !strings.Contains(err.Error(), "has stopped") {
		t.Errorf("Err is %v", err)
	}
	awaitRefusal(t, owner, txn.ReasonFailed)
}
