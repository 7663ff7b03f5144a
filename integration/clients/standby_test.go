//go:build integration || soak

package clients

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// A commitFault is applied to a session whose COMMIT waits for the standby.
type commitFault struct {
	name  string
	apply func(c *trial, pid int)
	// repeats is true if the fault also ends later waits of the session.
	repeats bool
}

// signalSession returns a fault that calls a function of PostgreSQL for the waiting session.
func signalSession(function string) func(*trial, int) {
	return func(c *trial, pid int) {
		c.exec(bankA, `SELECT `+function+`(pid) FROM pg_stat_activity
			WHERE pid = $1 AND wait_event = 'SyncRep'`, pid)
	}
}

func cutConnections(c *trial, _ int) {
	p, err := c.front.postgres()
	if c.must(err); err == nil {
		p.Cut()
	}
}

// TestPlainCommitWithoutStandby: a commit that the synchronous standby lacks is in doubt, and the
// error's statement waits until the data shows the outcome.
func TestPlainCommitWithoutStandby(t *testing.T) {
	t.Parallel()
	config := newServerConfig(nil)
	config.Settings["synchronous_standby_names"] = "*"
	config.Settings["synchronous_commit"] = "local"
	server := testdb.StartPostgres(t, config)
	standby := testdb.StartPostgres(t, newServerConfig(server))
	w := newWorldAt(t, server)
	testdb.Exec(t, server, bankA, "ALTER ROLE app SET synchronous_commit = on")
	trials := newStandbyTrials(w)
	inParallel := func(f func(*standbyTrial)) {
		var wg sync.WaitGroup
		for _, c := range trials {
			wg.Go(func() { f(c) })
		}
		wg.Wait()
	}
	inParallel((*standbyTrial).commitWithWarning)
	for _, fault := range []commitFault{{name: "late"}, {name: "cut", apply: cutConnections},
		{name: "cancelled", apply: signalSession("pg_cancel_backend"), repeats: true},
		{name: "terminated", apply: signalSession("pg_terminate_backend")}} {
		standby.Kill()
		inParallel(func(c *standbyTrial) { c.startWait(fault, c.debitWith(fault)) })
		err := standby.Restart(t.Context())
		inParallel(func(c *standbyTrial) { c.waiter.Wait() })
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range trials {
		if err := c.failure(); err != nil {
			t.Errorf("%s: %v", c.library.name, err)
		}
	}
}

type standbyTrial struct {
	*trial
	// commit runs a transaction of sql steps.
	commit func(...step) outcome
	waiter sync.WaitGroup
}

func newStandbyTrials(w *world) (trials []*standbyTrial) {
	for _, language := range allLanguages {
		d := &drivers{t: w.t, language: language}
		for _, l := range language.libraries {
			if l.isIn(transports + " psycopg2") {
				c := w.newTrial(l, d.get(w.t, l), nil, hang)
				c.usePlainCommit()
				c.settings.Databases[bankB] = dsn(c.direct, bankB) // Its connection is never cut.
				// Java adds the patience to the limit of a COMMIT.
				c.settings.PatienceMS = 1000
				trials = append(trials, &standbyTrial{trial: c, commit: c.attemptOnly})
			}
		}
	}
	for _, name := range []string{"pgxtx", "sqltx"} {
		c := w.newTrial(&library{name: name}, nil, nil, hang)
		c.usePlainCommit()
		trials = append(trials, &standbyTrial{trial: c, commit: newGoCommitter(c)})
	}
	return trials
}

func newGoCommitter(c *trial) func(...step) outcome {
	pool, err := pgxpool.New(c.t.Context(), c.settings.Databases[bankA])
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(pool.Close)
	db := stdlib.OpenDB(*pool.Config().ConnConfig)
	c.t.Cleanup(func() { _ = db.Close() })
	sdk, viaPgx, viaSQL := client.New(gaveltest.New(c.t)), pgxtx.New(bankA, pool),
		sqltx.New(bankA, db, sqltx.PostgreSQL)
	return func(steps ...step) outcome {
		tx := steps[0]
		err := sdk.InTx(c.t.Context(), func(ctx context.Context) (err error) {
			if c.library.name == "pgxtx" {
				_, err = viaPgx.Exec(ctx, tx.Steps[0].Text)
			} else {
				_, err = viaSQL.ExecContext(ctx, tx.Steps[0].Text)
			}
			return err
		}, client.Timeout(time.Duration(tx.TimeoutMS)*time.Millisecond))
		if doubt, is := errors.AsType[*client.InDoubtError](err); is {
			return outcome{Kind: inDoubt, Message: doubt.Error(), WaitSQL: doubt.WaitSQL}
		}
		if err != nil {
			return outcome{Kind: aborted, Message: err.Error()}
		}
		return outcome{Kind: ok}
	}
}

// commitWithWarning: other warnings of a COMMIT leave no doubt. COMMIT runs a cursor WITH HOLD.
func (c *standbyTrial) commitWithWarning() {
	const warn = `DECLARE noisy CURSOR WITH HOLD FOR SELECT pg_advisory_unlock(1)`
	c.expect(c.commit(single(sql(bankA, warn))), "a commit with another warning", ok)
}

// debitWith debits a new account. It retries if the timeout expires before the COMMIT is sent.
func (c *standbyTrial) debitWith(fault commitFault) (o outcome) {
	c.openAccount()
	timeout := hang
	// After a lost connection, the Go SDK asks for the outcome until the timeout.
	if fault.apply == nil || c.driver == nil {
		timeout = time.Second
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ; timeout <= hang; timeout *= 2 {
			o = c.commit(single(c.update(bankA, -30)).within(timeout))
			// A COMMIT is also in doubt if the server's idle timeout has just ended its session.
			hasEnded := o.Kind == inDoubt && c.isFree(bankA)
			debit, _ := c.changes(c.account)
			if !slices.Contains(rolledBack, o.Kind) && (!hasEnded || debit != 0) {
				return
			}
		}
	}()
	pid := 0
	testmain.Poll(hang, func() bool {
		if pid == 0 {
			pid = c.number(bankA, `SELECT coalesce(min(pid), 0) FROM pg_stat_activity
				JOIN acct ON xmax = backend_xid WHERE id = $1 AND wait_event = 'SyncRep'`,
				c.account)
		}
		if pid != 0 && fault.apply != nil {
			fault.apply(c.trial, pid)
		}
		return pid != 0 && !fault.repeats || hasClosed(done)
	})
	<-done
	if fault.apply == nil {
		if debit, _ := c.changes(c.account); debit != 0 {
			c.errorf("the client has cancelled its COMMIT: the debit is visible without a standby")
		}
	}
	return o
}

func hasClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// startWait follows the error's advice, and returns when the statement waits at the server.
func (c *standbyTrial) startWait(fault commitFault, o outcome) {
	if o.Kind != inDoubt || o.WaitSQL == "" {
		c.errorf("%s: the commit ended with %+v, want a doubt with a statement", fault.name, o)
		return
	}
	conn, err := pgx.Connect(c.t.Context(), dsn(c.direct, bankA))
	if c.must(err); err != nil {
		return
	}
	pid, done := conn.PgConn().PID(), make(chan struct{})
	c.waiter.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*hang)
		defer cancel()
		_, err := conn.Exec(ctx, o.WaitSQL)
		c.expectChanges(-30, 0)
		c.must(errors.Join(err, conn.Close(ctx)))
	})
	if !testmain.Poll(hang, func() bool {
		return hasClosed(done) || c.number(bankA, `SELECT count(*) FROM pg_stat_activity
			WHERE pid = $1 AND wait_event IN ('PgSleep', 'SyncRep')`, pid) == 1
	}) || hasClosed(done) {
		c.errorf("%s: the error's statement does not wait for the standby", fault.name)
	}
}
