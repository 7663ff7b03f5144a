package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// Each database has Accounts accounts, numbered from 0, that start with Balance. A transfer writes
// a ledger row with its number wherever it changes a balance.
const (
	Accounts = 64
	Balance  = 1000

	// MoveSQL takes the account, the amount and the transfer's number.
	MoveSQL = `WITH moved AS (UPDATE account SET balance = balance + $2 WHERE id = $1)
		INSERT INTO ledger (n, amount) VALUES ($3, $2)`
	// SumSQL adds up the balances.
	SumSQL = `SELECT sum(balance) FROM account`
)

// failurePause keeps a load from spinning while a database refuses connections.
const failurePause = 10 * time.Millisecond

// Schema returns the tables of transfers for PostgreSQL.
func Schema() string { return strings.Join(MariaDBSchema(), ";\n") }

// MariaDBSchema is [Schema] as separate statements.
func MariaDBSchema() []string {
	rows := make([]string, Accounts)
	for id := range rows {
		rows[id] = fmt.Sprintf("(%d, %d)", id, Balance)
	}
	return []string{"CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL)",
		"CREATE TABLE ledger (n bigint NOT NULL, amount bigint NOT NULL)",
		"INSERT INTO account VALUES " + strings.Join(rows, ", ")}
}

// Move changes a balance for transfer n, in the transaction of ctx.
func (d *Database) Move(ctx context.Context, n int64, account int, amount int64) error {
	if d.MariaDB == nil {
		_, err := d.Tx.Exec(ctx, MoveSQL, account, amount, n)
		return err
	}
	_, err := d.SQLTx.ExecContext(ctx, "UPDATE account SET balance = balance + ? WHERE id = ?",
		amount, account)
	if err == nil {
		_, err = d.SQLTx.ExecContext(ctx, "INSERT INTO ledger VALUES (?, ?)", n, amount)
	}
	return err
}

// Transfer moves money from the first database to all others, and records it in the ledger. It
// returns the result of InTx.
func (r *Rig) Transfer(ctx context.Context, c *client.Client, options ...client.Option) error {
	n := r.Ledger.NextNumber()
	err := c.InTx(ctx, func(ctx context.Context) error {
		random := rand.New(rand.NewPCG(testmain.Seed(), uint64(n)))
		credit := 1 + random.Int64N(9)
		amount := -credit * int64(len(r.Databases)-1)
		// The fixed order of the databases prevents deadlocks.
		for _, d := range r.Databases {
			if err := d.Move(ctx, n, random.IntN(Accounts), amount); err != nil {
				return err
			}
			amount = credit
		}
		id, err := client.IDFrom(ctx)
		if err == nil {
			r.Ledger.Record(Event{N: n, ID: id, At: Now()})
		}
		return err
	}, options...)
	r.Ledger.Record(NewAnswerEvent(n, err))
	return err
}

// Load is a group of callers that repeat an operation.
type Load struct {
	stop      context.CancelFunc
	callers   sync.WaitGroup
	isStopped atomic.Bool
}

// StartLoad repeats [Rig.Transfer] until [Load.Stop] or [Rig.Close]. The calls use the variants in
// turn, which default to the two acknowledgement levels.
func (r *Rig) StartLoad(
	ctx context.Context, c *client.Client, callers int, variants ...[]client.Option,
) *Load {
	if variants == nil {
		variants = [][]client.Option{{client.Ack(txn.AckApplied)}, {client.Ack(txn.AckDecided)}}
	}
	ctx, cancel := context.WithCancel(ctx)
	load := Repeat(ctx, callers, func(call int64) error {
		return r.Transfer(ctx, c, variants[call%int64(len(variants))]...)
	})
	r.addCloser(func() error { cancel(); load.Stop(); return nil })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loads = append(r.loads, load)
	return load
}

func (r *Rig) hasRunningLoad() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.loads, func(l *Load) bool { return !l.isStopped.Load() })
}

// Repeat runs an operation concurrently until [Load.Stop] or the end of ctx. Calls are numbered
// from 0. A caller pauses after an error, which the operation must record itself.
func Repeat(ctx context.Context, callers int, operation func(call int64) error) *Load {
	ctx, stop := context.WithCancel(ctx)
	l := &Load{stop: stop}
	var calls atomic.Int64
	for range callers {
		l.callers.Go(func() {
			for ctx.Err() == nil {
				if operation(calls.Add(1)-1) != nil {
					pause.For(ctx, failurePause)
				}
			}
		})
	}
	return l
}

// Stop lets the running calls finish, and waits for them.
func (l *Load) Stop() {
	l.stop()
	l.callers.Wait()
	l.isStopped.Store(true)
}
