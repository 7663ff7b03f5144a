//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

type statement = func(context.Context) error

// failing is a statement that fails, or keeps its branch from committing, with the code of that.
// Its statement is nil where the resource has no such thing.
type failing struct {
	run  statement
	code string
}

// place is a resource where a transaction goes wrong that is well at bank_a.
type place struct {
	resource string
	// work can commit, and wait ends with its context.
	work, wait statement
	// wrong is refused at once, late when the branch ends, and lost ends the session.
	wrong, late, lost failing
	// survivesErrors is true if a failed statement undoes only itself.
	survivesErrors bool
}

// places has one of each kind of database object, and a coordinator of all.
type places struct {
	*gaveltest.Gavel
	well *sqltx.DB
	all  map[string]place
}

func newPlaces(t *testing.T) *places {
	t.Helper()
	bank, shop := newBank(t), newShop(t)
	pool, err := pgxpool.New(t.Context(), banktest.B.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	resources := []gaveltest.Resource{gaveltest.KV("seats"),
		gaveltest.Of("stock", openStock(t, maria)),
		newBankResource(t, rig.BankA), newBankResource(t, rig.BankB)}
	p := &places{Gavel: gaveltest.New(t, resources...), well: bank.SQLA}
	byPgx := pgxtx.New("bank_b", pool)
	p.all = map[string]place{
		"pgxtx": postgresPlace(func(ctx context.Context, text string, args ...any) error {
			_, err := byPgx.Exec(ctx, text, args...)
			return err
		}),
		"sqltx at PostgreSQL": postgresPlace(
			func(ctx context.Context, text string, args ...any) error {
				_, err := bank.SQLB.ExecContext(ctx, text, args...)
				return err
			}),
		"sqltx at MariaDB": mariaPlace(shop.stock),
		"kvtx":             kvPlace(p.Store("seats")),
	}
	return p
}

func postgresPlace(exec func(context.Context, string, ...any) error) place {
	do := func(text string, args ...any) statement {
		return func(ctx context.Context) error { return exec(ctx, text, args...) }
	}
	return place{
		resource: "bank_b", work: do(credit, 30), wait: do(`SELECT pg_sleep(600)`),
		wrong: failing{do(credit, -200), "23514"},
		late:  failing{do(`INSERT INTO once VALUES (1), (1)`), "23505"},
		lost:  failing{do(`SELECT pg_terminate_backend(pg_backend_pid())`), "57P01"},
	}
}

func mariaPlace(stock *sqltx.DB) place {
	do := func(text string, args ...any) statement {
		return func(ctx context.Context) error {
			_, err := stock.ExecContext(ctx, text, args...)
			return err
		}
	}
	return place{
		resource: "stock", work: do(take, 30), wait: do(`DO SLEEP(600)`),
		wrong: failing{do(take, 200), "23000"},
		lost:  failing{do(`KILL CONNECTION_ID()`), "70100"},

		survivesErrors: true,
	}
}

func kvPlace(seats *kvtx.DB) place {
	return place{
		resource: "seats",
		work:     func(ctx context.Context) error { return seats.Put(ctx, "1A", nil) },
		wrong: failing{code: "23514", run: func(ctx context.Context) error {
			_, err := seats.Add(ctx, "free", -1, kvtx.AtLeast(0))
			return err
		}},
	}
}

// abort is a way in which a transaction is rolled back. It is of no use where a statement is nil.
type abort struct {
	failing
	// end is what the function makes of the statement's error.
	end func(error) error
	// fault is what fails at the resource beside that.
	fault gaveltest.Op
	// timeout is the client's, and expires the coordinator's.
	timeout, expires time.Duration
	// nowhere: the reason lies at no resource. unnamed: the coordinator gives no id.
	nowhere, unnamed bool
}

// aborts are all ways at one resource.
func (p *places) aborts(at place) map[string]abort {
	returned := func(err error) error { return err }
	ignored := func(error) error { return nil }
	const soon = 200 * time.Millisecond
	work := failing{run: at.work}
	conflict := failing{at.work, "40001"}
	handled := at.wrong
	if at.survivesErrors {
		handled = failing{}
	}
	return map[string]abort{
		"a statement fails": {failing: at.wrong, end: returned},
		"its error is wrapped": {failing: at.wrong,
			end: func(err error) error { return fmt.Errorf("pay: %w", err) }},
		"its error is put into other words": {failing: handled,
			end: func(error) error { return errPoor }},
		"its error is ignored":     {failing: handled, end: ignored},
		"the branch cannot end":    {failing: at.late, end: returned},
		"the session is lost":      {failing: at.lost, end: returned},
		"nobody notices the loss":  {failing: at.lost, end: ignored},
		"a statement takes long":   {failing: failing{run: at.wait}, end: returned, timeout: soon},
		"nobody notices the limit": {failing: failing{run: at.wait}, end: ignored, timeout: soon},
		"the vote is No":           {failing: conflict, end: returned, fault: gaveltest.Prepare},
		"the resource is refused":  {failing: work, end: returned, fault: gaveltest.Begin},
		"it is refused at once": {failing: work, end: returned, fault: gaveltest.Begin,
			unnamed: true},
		"the coordinator does not wait": {failing: failing{run: p.untilOver}, end: returned,
			expires: soon, nowhere: true},
		"the function does not want to": {failing: work, nowhere: true,
			end: func(error) error { return errPoor }},
	}
}

// untilOver waits until the coordinator has rolled the transaction back.
func (p *places) untilOver(context.Context) error {
	p.Settle()
	return nil
}

// hasty is a coordinator with another timeout than its client has been told of.
type hasty struct {
	*gaveltest.Gavel
	timeout time.Duration
	// refused is set if a branch, which enlists in the background, was not accepted.
	refused *atomic.Bool
}

func (h hasty) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	if r.ID.IsZero() && h.timeout > 0 {
		r.Timeout = h.timeout
	}
	begun, err := h.Gavel.Begin(ctx, r)
	if err != nil {
		h.refused.Store(true)
	}
	return begun, err
}

// TestAborted: however a transaction is rolled back, its error has the id and the resource, and
// tells the code once.
func TestAborted(t *testing.T) {
	p := newPlaces(t)
	for kind, at := range p.all {
		for name, c := range p.aborts(at) {
			if c.run == nil {
				continue
			}
			t.Run(kind+"/"+name, func(t *testing.T) {
				a, id := p.abort(t, at, c)
				where := at.resource
				if c.nowhere {
					where = ""
				}
				if a.Resource != where || a.SQLState != c.code || a.ID != id {
					t.Errorf("resource %q, SQLSTATE %q, id %s, want %q, %q and %s",
						a.Resource, a.SQLState, a.ID, where, c.code, id)
				}
				text := a.Error()
				if c.code != "" && strings.Count(text, c.code) != 1 ||
					strings.Count(text, "SQLSTATE") > 1 || !c.unnamed &&
					strings.Count(text, id.String()) != 1 {
					t.Errorf("the code or the id is not told once: %s", text)
				}
			})
		}
	}
	p.Settle()
}

// abort has a transaction end so, and returns its id too.
func (p *places) abort(t *testing.T, at place, c abort) (a *client.AbortedError, id txn.ID) {
	t.Helper()
	// An earlier case may have left a prepared branch, and a wait for that would name its resource.
	p.Settle()
	reached, decider := false, hasty{p.Gavel, c.expires, new(atomic.Bool)}
	err := client.New(decider).InTx(t.Context(), func(ctx context.Context) error {
		if _, err := p.well.ExecContext(ctx, debit, 1); err != nil {
			return err
		}
		if !c.unnamed {
			var err error
			if id, err = client.IDFrom(ctx); err != nil {
				return err
			}
		}
		if c.fault != 0 {
			p.FailNext(c.fault, at.resource)
		} else if err := at.work(ctx); err != nil {
			return err
		}
		reached = true
		return c.end(c.run(ctx))
	}, client.Timeout(c.timeout))
	// A limit that ends an earlier statement or an enlistment is another case: it names that
	// resource. This case needs a limit that lasts until they are done.
	early := !reached || decider.refused.Load()
	if limit := c.timeout + c.expires; early && limit > 0 && limit < time.Minute {
		c.timeout, c.expires = 2*c.timeout, 2*c.expires
		return p.abort(t, at, c)
	}
	if left := p.Unhappened(); len(left) > 0 {
		t.Fatalf("did not fail: %v", left)
	}
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok {
		t.Fatalf("error %v, want an AbortedError", err)
	}
	return a, id
}
