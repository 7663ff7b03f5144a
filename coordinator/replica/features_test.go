//go:build integration || soak

package replica

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

// TestReplicasShareOneCoordinator uses each feature from the owner and from a forwarder.
func TestReplicasShareOneCoordinator(t *testing.T) {
	b := newBank(t)
	owner, forwarder := startReplica(b), startForwarder(b)
	if !owner.IsOwner() || forwarder.IsOwner() {
		t.Fatalf("IsOwner is %t and %t", owner.IsOwner(), forwarder.IsOwner())
	}
	for name, pair := range map[string][2]*testNode{
		"owner": {owner, forwarder}, "forwarder": {forwarder, owner},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, this, other := t.Context(), pair[0].client, pair[1].client
			must(t, this.InTx(ctx, b.Transfer, client.GlobalIsolation(client.ReadCommitted)))
			must(t, this.InTx(ctx, b.Transfer, client.Delegate("bank_a")))
			checkKey(t, b, this, other)
			checkCalledService(t, b, this, other)
			checkRead(t, b, this)
			checkLock(t, this, other)
		})
	}
	wantTransfers(b, 8)
	checkDeadlock(t, b, owner.client, forwarder.client)
	wantTransfers(b, 9)
}

// checkKey makes one transfer.
func checkKey(t *testing.T, b *banktest.World, this, other *client.Client) {
	key := client.IdempotencyKey(t.Name(), []byte("10"))
	must(t, this.InTx(t.Context(), b.Transfer, key))
	must(t, other.InTx(t.Context(), b.Transfer, key))
	err := other.InTx(t.Context(), b.Transfer, client.IdempotencyKey(t.Name(), []byte("20")))
	if txn.ReasonOf(err) != txn.ReasonKeyReused {
		t.Errorf("the key with another body: %v", err)
	}
}

// checkCalledService makes one transfer, whose credit is that of the other replica.
func checkCalledService(t *testing.T, b *banktest.World, this, other *client.Client) {
	service := httptest.NewServer(httptx.Handler(other,
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := b.Credit(r.Context()); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})))
	defer service.Close()
	caller := http.Client{Transport: httptx.Transport(service.Client().Transport)}
	must(t, this.InTx(t.Context(), func(ctx context.Context) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, service.URL, nil)
		must(t, err)
		response, err := caller.Do(r)
		if err != nil {
			return err
		}
		return errors.Join(response.Body.Close(), b.Debit(ctx))
	}))
}

func checkRead(t *testing.T, b *banktest.World, c *client.Client) {
	const sum = `SELECT sum(bal)::bigint FROM acct`
	var inA, inB int
	must(t, c.ReadTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(b.A.QueryRow(ctx, sum).Scan(&inA), b.B.QueryRow(ctx, sum).Scan(&inB))
	}, b.A, b.B))
	if inA+inB != 400 {
		t.Errorf("the databases have %d and %d, want 400 together", inA, inB)
	}
}

func checkLock(t *testing.T, this, other *client.Client) {
	lock, err := this.Lock(t.Context(), "report")
	must(t, err)
	if _, err := other.Lock(t.Context(), "report"); !errors.Is(err, client.ErrLockHeld) {
		t.Fatalf("a second holder: %v", err)
	}
	lock.Unlock()
	lock, err = other.Lock(t.Context(), "report", client.LockWait(time.Minute))
	must(t, err)
	lock.Unlock()
}

// checkDeadlock runs two transfers in opposite orders, of which one commits.
func checkDeadlock(t *testing.T, b *banktest.World, this, other *client.Client) {
	var haveFirstRow sync.WaitGroup
	haveFirstRow.Add(2)
	results := make(chan error, 2)
	run := func(c *client.Client, first, second func(context.Context) error) {
		results <- c.InTx(t.Context(), func(ctx context.Context) error {
			err := first(ctx)
			haveFirstRow.Done()
			haveFirstRow.Wait()
			return errors.Join(err, second(ctx))
		})
	}
	go run(this, b.Debit, b.Credit)
	go run(other, b.Credit, b.Debit)
	err := errors.Join(<-results, <-results)
	if _, gaveWay := errors.AsType[*txn.Deadlock](err); !gaveWay {
		t.Errorf("no transaction has given way: %v", err)
	}
}
