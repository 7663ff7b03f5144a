package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/txn"
)

// transfer also prints its isolation level.
func transfer(ctx context.Context) error {
	var level string
	err := bankA.QueryRow(ctx, debit+` RETURNING current_setting('transaction_isolation')`).Scan(&level)
	fmt.Println(level)
	return errors.Join(err, bankB.QueueExactly(ctx, 1, credit))
}

func retryTransfer(ctx context.Context) (err error) {
	// {{go.md: client.IdempotencyKey}}
	return err
}

func delegateDecision(ctx context.Context) error {
	return c.InTx(ctx, transfer, {{go.md span: client.Delegate}}, {{go.md span: client.Ack}})
}

func runGroup(ctx context.Context) error {
	// {{groups.md: pgxtx.NewGroup}}
	left, err := transfer("alice", "bob", 30)
	fmt.Println(left)
	return err
}

func useReadCommitted(ctx context.Context) error {
	// {{isolation.md: client.ReadCommitted}}
	var callers errgroup.Group
	callers.SetLimit(4)
	for range 40 {
		callers.Go(func() error {
			return c.InTx(ctx, func(ctx context.Context) error {
				id, used, amount := "bob", 0, 1
				// {{isolation.md: FROM customer}}
				return nil
			}, client.Retry(3))
		})
	}
	return callers.Wait()
}

func useSnapshot(ctx context.Context) (err error) {
	fn := transfer
	// {{isolation.md: client.RepeatableRead}}
	return err
}

func useSerializable(ctx context.Context) (err error) {
	withdraw := transfer
	// {{isolation.md: client.Serializable}}
	return err
}

func readTotal(ctx context.Context) (err error) {
	var a, b, strict int
	// {{reads.md: c.ReadTx}}
	fn := func(ctx context.Context) error {
		return bankA.QueryRow(ctx, `SELECT bal FROM acct`).Scan(&strict)
	}
	err = errors.Join(err, {{reads.md span: c.ReadTx}})
	fmt.Println(a, b, "strict", strict)
	return err
}

// readStandby reads its own write until the standby answers. The primary answers while it lags.
func readStandby(ctx context.Context) error {
	primary, replica1, replica2 := poolA, openPool("STANDBY"), openPool("STANDBY")
	// {{reads.md: pgxtx.Replicas}}
	err := c.InTx(ctx, func(ctx context.Context) error { return bankA.Queue(ctx, debit) })
	for isStandby := false; err == nil && !isStandby; {
		err = c.ReadTx(ctx, func(ctx context.Context) error {
			const query = `SELECT pg_is_in_recovery() FROM acct WHERE bal = 940`
			return bankA.QueryRow(ctx, query).Scan(&isStandby)
		}, bankA, client.Eventual)
	}
	fmt.Println(session.Token())
	return err
}

func electLeader(ctx context.Context) error {
	group := "leader"
	work := func(ctx context.Context) error { return c.InTx(ctx, transfer) }
	// {{locks.md: client.LockWait}}
}

func lockTransaction(ctx context.Context) error {
	// The lock of an earlier run may not be released yet.
	name := fmt.Sprint("job-", os.Getpid())
	return c.InTx(ctx, func(ctx context.Context) error {
		if _, err := {{locks.md span: c.Lock(ctx, name)}}; err != nil {
			return err
		}
		return transfer(ctx)
	})
}

func publishMessage(ctx context.Context) (err error) {
	// {{messages.md: bankA.Publish}}
	return err
}

func consumeMessage(ctx context.Context) (err error) {
	messageID := "first"
	// {{messages.md: bankB.Once}}
	return err
}

func sendNotification(ctx context.Context) error {
	return c.InTx(ctx, func(ctx context.Context) error {
		payload := "from Go"
		return errors.Join(transfer(ctx), {{messages.md span: bankA.Notify}})
	})
}

func useStore(ctx context.Context) error {
	store := dialStore("STOCK")
	stock := {{kv.md span: kvtx.New}}
	return c.InTx(ctx, func(ctx context.Context) error {
		// {{kv.md: stock.Add}}
		fmt.Println(left, "apples")
		return errors.Join(err, bankA.Queue(ctx, debit))
	}, client.Retry(20))
}
