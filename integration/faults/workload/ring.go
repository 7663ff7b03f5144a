package workload

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

// PostgreSQL rejects an overdraft when it prepares or commits, and MariaDB rejects it at once.
const (
	PostgresOverdraftCheck = `CREATE FUNCTION covered() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			IF (SELECT balance FROM account WHERE id = NEW.id) < 0 THEN
				RAISE check_violation USING MESSAGE = 'the account is overdrawn';
			END IF;
			RETURN NULL;
		END $$;
		CREATE CONSTRAINT TRIGGER covered AFTER UPDATE ON account
			DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION covered()`
	MariaDBOverdraftCheck = `ALTER TABLE account ADD CONSTRAINT covered CHECK (balance >= 0)`
)

func (a *application) connectRing() error {
	pool, err := sql.Open("mysql", a.config.Databases[MariaDB])
	if err != nil {
		return err
	}
	store, err := DialStore(a.config.KV)
	a.mariaDB, a.kv = sqltx.NewMySQL(MariaDB.String(), pool), kvtx.New(KV.String(), store)
	return err
}

func (a *application) moveInRing(ctx context.Context, n int64, random *rand.Rand) error {
	spec := SpecOf(n)
	writers := [Resources]func(context.Context, Work) error{a.writePostgres, a.writeMariaDB,
		a.writeKV, a.callService}
	for r := range Resources {
		var err error
		switch account, amount := random.IntN(rig.Accounts), spec.Amounts[r]; spec.Access[r] {
		case Writes:
			err = writers[r](ctx, Work{N: n, Amount: amount, Changes: ListChanges(account, amount)})
		case Reads:
			err = a.readBalance(ctx, r, account)
		}
		// The branch must fail even if the application ignores the error. Only MariaDB undoes just
		// the failed statement.
		if err != nil && (spec.Pattern != Overdraft || r == MariaDB) {
			return err
		}
	}
	return nil
}

func (a *application) readBalance(ctx context.Context, r Resource, account int) error {
	const query = "SELECT balance FROM account WHERE id = "
	switch r {
	case PostgreSQL:
		return a.postgres[0].QueryRow(ctx, query+"$1", account).Scan(new(int64))
	case MariaDB:
		return a.mariaDB.QueryRowContext(ctx, query+"?", account).Scan(new(int64))
	case KV:
		_, _, err := a.kv.Get(ctx, BalanceKey(account))
		return err
	}
	return a.callService(ctx, Work{})
}

func (a *application) writePostgres(ctx context.Context, w Work) error {
	for _, c := range w.Changes {
		if _, err := a.postgres[0].Exec(ctx, balanceSQL, c.Account, c.Amount); err != nil {
			return err
		}
	}
	_, err := a.postgres[0].Exec(ctx, ledgerSQL, w.N, w.Amount)
	return err
}

func (a *application) writeMariaDB(ctx context.Context, w Work) error {
	for _, c := range w.Changes {
		_, err := a.mariaDB.ExecContext(ctx,
			"UPDATE account SET balance = balance + ? WHERE id = ?", c.Amount, c.Account)
		if err != nil {
			return err
		}
	}
	_, err := a.mariaDB.ExecContext(ctx, "INSERT INTO ledger VALUES (?, ?)", w.N, w.Amount)
	return err
}

func (a *application) writeKV(ctx context.Context, w Work) error {
	minimum := int64(-rig.Balance)
	var ops []kv.Op
	for _, c := range w.Changes {
		ops = append(ops, kv.Op{Kind: kv.OpAdd, Key: []byte(BalanceKey(c.Account)),
			Delta: c.Amount, Minimum: &minimum})
	}
	_, err := a.kv.Apply(ctx, append(ops,
		kv.Op{Kind: kv.OpPut, Key: []byte(AmountKey(w.N)), Value: fmt.Append(nil, w.Amount)},
		kv.Op{Kind: kv.OpAdd, Key: []byte(CountKey(w.N)), Delta: 1})...)
	return err
}

// callService does not retry. After a lost response the transaction rolls back.
func (a *application) callService(ctx context.Context, w Work) error {
	branch := &serviceBranch{}
	_, err := client.Join(ctx, Service.String(),
		func(ctx context.Context, _ client.OpenOptions) (_ client.Branch, err error) {
			w.Branch, err = client.NameFrom(ctx, Service.String())
			return branch, err
		})
	if err != nil {
		return err
	}
	w.Call = 1
	branch.err = postJSON(ctx, a.config.ServiceHTTP, "/work", w, new(any))
	return branch.err
}

// serviceBranch leaves the vote to the service, unless the call has failed.
type serviceBranch struct{ err error }

// Review implements client.Branch.
func (b *serviceBranch) Review(context.Context) client.Review {
	if b.err != nil {
		return client.Review{Finding: client.FoundFailed, Reason: b.err.Error(), Err: b.err}
	}
	return client.Review{Finding: client.FoundWriter, Elsewhere: true}
}

// Prepare implements client.Branch.
func (*serviceBranch) Prepare(context.Context, txn.Name) client.Ending { return client.Ending{} }

// Finish implements client.Branch.
func (*serviceBranch) Finish(context.Context, bool) client.Ending { return client.Ending{} }
