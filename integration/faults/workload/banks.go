package workload

import (
	"context"
	"database/sql"
	"math/rand/v2"
	"time"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// CounterSchema extends rig.Schema. Some transfers add the same amount to the counter of both
	// databases, and record the new value. The records show the order of these transfers.
	CounterSchema = `CREATE TABLE counter AS SELECT 0::bigint AS value;
		CREATE TABLE counter_history (n bigint NOT NULL, value bigint NOT NULL)`

	countSQL = `WITH counted AS (UPDATE counter SET value = value + $2 RETURNING value)
		INSERT INTO counter_history SELECT $1, value FROM counted`
	balanceSQL = `UPDATE account SET balance = balance + $2 WHERE id = $1`
	ledgerSQL  = `INSERT INTO ledger (n, amount) VALUES ($1, $2)`

	// cancelAfter is enough for most transfers, but not for a restart of the coordinator.
	cancelAfter = 150 * time.Millisecond
)

// Variant is the way in which a transfer runs and commits.
type Variant struct {
	Ack      txn.AckLevel
	Plan     txn.Plan
	Delegate string
	IsQueued bool
	// Counts and CancelsEarly apply only in a storm.
	Counts, CancelsEarly bool
}

// VariantOf mixes all plans. Transfer 1 of a round uses the classic plan, and waits for its
// branches.
func VariantOf(n int64) Variant {
	v := Variant{Ack: txn.AckApplied, IsQueued: n%4 == 2, Counts: n%2 == 1, CancelsEarly: n%4 == 2}
	if n%4 == 0 || n%4 == 3 {
		v.Ack = txn.AckDecided
	}
	if n%16 == 0 || n%16 == 3 {
		v.Plan = txn.PlanClassic
	}
	if n%5 == 0 || n%5 == 2 {
		v.Delegate = rig.BankA
	}
	return v
}

// moveBetweenBanks takes its locks in a fixed order, which prevents deadlocks.
func (a *application) moveBetweenBanks(ctx context.Context, n int64, random *rand.Rand) error {
	var err error
	variant, credit := VariantOf(n), 1+random.Int64N(9)
	for i, amount := range []int64{-credit, credit} {
		db, account := a.postgres[i], random.IntN(rig.Accounts)
		if !variant.IsQueued {
			_, err = db.Exec(ctx, rig.MoveSQL, account, amount, n)
		} else if err = db.QueueExactly(ctx, 1, balanceSQL, account, amount); err == nil {
			err = db.Queue(ctx, ledgerSQL, n, amount)
		}
		if err == nil && a.config.IsStorm && variant.Counts {
			_, err = db.Exec(ctx, countSQL, n, credit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *application) connectDelegate() error {
	pool, err := sql.Open("mysql", a.config.Databases[1])
	a.mariaDB = sqltx.NewMySQL(rig.BankB, pool)
	return err
}

// moveToDelegate begins odd transfers at the delegate. They use only odd accounts, so the two
// orders cannot deadlock.
func (a *application) moveToDelegate(ctx context.Context, n int64, random *rand.Rand) error {
	writers := []func(context.Context, Work) error{a.writePostgres, a.writeMariaDB}
	credit, first := 1+random.Int64N(9), int(n%2)
	for i, amount := range []int64{-credit, credit} {
		changes := []Change{{2*random.IntN(rig.Accounts/2) + first, amount}}
		err := writers[(first+i)%2](ctx, Work{N: n, Amount: amount, Changes: changes})
		if err != nil {
			return err
		}
	}
	return nil
}
