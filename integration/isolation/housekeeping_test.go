//go:build soak

package isolation_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// features selects what the transfers use. All of them write at both databases.
type features struct{ outbox, delegate, locks bool }

// TestStrictReadsWithoutLocalTransactions: no read ends with ErrLocalCommits, whatever gavel itself
// commits at the databases.
func TestStrictReadsWithoutLocalTransactions(t *testing.T) {
	broker := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(broker.Close)
	for name, f := range map[string]features{"plain": {}, "outbox": {outbox: true},
		"delegate": {delegate: true}, "everything": {outbox: true, delegate: true, locks: true}} {
		t.Run(name, func(t *testing.T) {
			database := rig.DatabaseConfig{Socket: true, MaxConns: 2 * bankWriters}
			config := rig.Config{Coordinators: 1,
				Databases: []rig.DatabaseConfig{database, database}}
			if f.outbox {
				config.Flags = []string{"--publish", "*=" + broker.URL}
			}
			reads := 5000
			if f.delegate {
				reads = 1000 // They are slower.
			}
			if os.Getenv("GAVEL_FULL") == "" {
				reads /= 10
			}
			f.readDuringTransfers(t, rig.New(t, config), reads)
		})
	}
}

func (f features) readDuringTransfers(t *testing.T, r *rig.Rig, reads int) {
	c := client.New(r.Conn)
	// The names are reused, so the fence updates its rows as well as inserting them.
	freeLocks := make(chan string, bankWriters)
	for i := range bankWriters {
		freeLocks <- fmt.Sprint("writer ", i)
	}
	defer rig.Repeat(t.Context(), bankWriters, func(call int64) error {
		lockName := <-freeLocks
		err := f.runTransfer(t.Context(), r, c, call, lockName)
		freeLocks <- lockName
		if err != nil {
			t.Errorf("transfer: %v", err)
		}
		return err
	}).Stop()
	var reading sync.WaitGroup
	for range readers {
		reading.Go(func() {
			for range reads / readers {
				if err := checkSum(t.Context(), r, c, client.Strict); err != nil {
					t.Errorf("read: %v", err)
					return
				}
			}
		})
	}
	reading.Wait()
}

func (f features) runTransfer(
	ctx context.Context, r *rig.Rig, c *client.Client, n int64, lockName string,
) error {
	options := []client.Option{client.Ack([]txn.AckLevel{txn.AckApplied, txn.AckDecided}[n%2])}
	if f.delegate {
		options = append(options, client.Delegate(rig.BankA))
	}
	if f.locks {
		lock, err := c.Lock(ctx, lockName)
		if err != nil {
			return err
		}
		defer lock.Unlock()
		ctx = lock.Context()
	}
	return c.InTx(ctx, func(ctx context.Context) error {
		for i, d := range r.Databases {
			err := d.Move(ctx, n, random.IntN(rig.Accounts), int64(1-2*i))
			if err == nil && f.outbox {
				err = errors.Join(d.Tx.Publish(ctx, pgxtx.Message{Topic: "paid"}),
					d.Tx.Notify(ctx, "paid", ""))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, options...)
}
