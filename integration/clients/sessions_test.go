//go:build integration || soak

package clients

import (
	"fmt"
	"math"
	"os"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
)

// The limits for a branch with one statement of the application, which they include.
const (
	maxTrips           = 3
	maxStatements      = 10
	maxPlainStatements = 7
)

// extraCosts has what a driver adds to these limits. asyncpg reads the isolation level from a
// command tag. psycopg2 sends its own BEGIN, and must end a transaction to update its state.
var extraCosts = map[string]struct{ trips, statements, plainTrips, plainStatements int }{
	"asyncpg":  {statements: 1, plainStatements: 1},
	"psycopg2": {trips: 3, statements: 4, plainTrips: 2, plainStatements: 1},
}

// warmRuns is more than the runs after which a driver prepares a statement.
const warmRuns = 8

// roundTrips bounds the cost of a transaction on connections that have been used before.
func roundTrips(c *trial) {
	p := c.usePlainCommit()
	debit, credit := c.update(bankA, -1), c.update(bankB, 1)
	extra := extraCosts[c.library.name]
	c.expectCost(p, "a transfer", transaction(debit, credit),
		2*(maxTrips+extra.trips), 2*(maxStatements+extra.statements))
	c.expectCost(p, "a plain commit", single(debit),
		maxTrips+extra.plainTrips, maxPlainStatements+extra.plainStatements)
	if c.failure() != nil {
		return
	}

	hold := proxy.Fault{Statement: proxy.Prepare, Act: proxy.HoldReply}
	first, second := p.Arm(hold), p.Arm(hold)
	defer p.Disarm()
	second.Release()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		c.waitFor("a second PREPARE in parallel with the first", second.Caught())
		first.Release()
	})
	c.openAccount()
	c.expectMove("a transfer with a slow PREPARE")
}

// expectCost takes the cheapest of several runs, because a pool may check its connection.
func (c *trial) expectCost(p *proxy.Postgres, what string, tx step, wantTrips, wantStatements int) {
	trips, statements := math.MaxInt, math.MaxInt
	for range warmRuns {
		p.TakeCounts()
		c.expect(c.attemptOnly(tx), what, ok)
		t, s := p.TakeCounts()
		trips, statements = min(trips, t), min(statements, s)
	}
	c.t.Logf("%s: %s takes %d round trips and %d statements",
		c.library.name, what, trips, statements)
	if trips > wantTrips || statements > wantStatements {
		c.errorf("%s takes %d round trips and %d statements, want at most %d and %d",
			what, trips, statements, wantTrips, wantStatements)
	}
}

// warmUp fills what the client and the driver cache for each connection.
func (c *trial) warmUp() {
	for range warmRuns / burstSize {
		c.expect(c.attemptOnly(c.burst()...), "a transfer", ok)
	}
	c.openAccount()
}

// sessionReset: one session loses its prepared statements, and the roles of another change.
func sessionReset(c *trial) {
	change := func(text string) { c.expect(c.attemptOnly(autocommit(bankB, text)), text, ok) }
	c.warmUp()
	c.expect(c.attemptOnly(autocommit(bankA, "DISCARD ALL")), "DISCARD ALL", ok)
	c.expectMove("the transaction after DISCARD ALL")

	finisher := newName()
	c.exec(bankB, "CREATE ROLE "+finisher+" IN ROLE gavel_owner")
	c.changeBranch(func(branch object) { branch["owner"].(object)["finisher"] = finisher })
	c.expectMove("the transaction before REVOKE")
	c.exec(bankB, "REVOKE gavel_owner FROM "+finisher)
	c.expectRollback(c.attempt(transaction(c.debit, c.credit)), aborted)

	// Without an owner role, the session's role owns the branch.
	c.openAccount()
	c.changeBranch(func(branch object) { delete(branch["owner"].(object), "role") })
	change("SET ROLE gavel_owner")
	c.expectMove("the transaction after SET ROLE")
	change("RESET ROLE")
	c.expectNoOrphan(bankB)
}

// expectNoOrphan wants a transfer to fail, because no coordinator could finish its second branch.
func (c *trial) expectNoOrphan(database string) {
	o := c.attemptOnly(transaction(c.debit, c.credit))
	if name := c.prepared(database); name != "" {
		c.errorf("a branch stays prepared in the database %s", database)
		c.exec(database, "ROLLBACK PREPARED '"+name+"'")
	}
	c.awaitFree(bankA, database)
	if c.expectRollback(o); o.Retryable {
		c.errorf("a mistake in the configuration is retryable: %+v", o)
	}
	if c.number(database, `SELECT bal FROM acct WHERE id = $1`, c.account) != start {
		c.errorf("a branch has committed in the database %s", database)
	}
}

// unknownDatabase: the connection leads to a copy of the bank, such as a test database.
func unknownDatabase(c *trial) {
	c.settings.Databases[bankB] = dsn(direct(), unregistered)
	c.exec(unregistered, `INSERT INTO acct VALUES ($1, $2)`, c.account, start)
	c.expectNoOrphan(unregistered)

	// The coordinator may now report the other branch's failure, and not the wrong database.
	c.debit = add(bankA, c.account, 200_000)
	c.expectNoOrphan(unregistered)
}

// changedIdentity: a connection has passed the check for one identity, and then gets another.
func changedIdentity(c *trial) {
	c.warmUp()
	c.changeBranch(func(branch object) {
		branch["at"].(object)["identity"].(object)["database"] = 1
	})
	// A failed check must not count as a passed check.
	for range 2 {
		if o := c.attemptOnly(transaction(c.debit, c.credit)); o.SQLState != "3D000" {
			c.errorf("another identity was accepted: %+v", o)
		}
	}
	c.awaitFree(banks[:]...)
	c.expectChanges(0, 0)
}

// movedDatabase: behind pgbouncer, one connection gets a new session, and then another database.
func movedDatabase(c *trial) {
	alias := newName()
	c.usePooler()
	c.settings.Databases[bankB] = dsn(pooler, alias)
	c.must(c.routePooler(alias, bankB))
	c.warmUp()
	c.must(c.routePooler(alias, bankB))
	c.expectMove("the transaction in a new session")
	c.must(c.routePooler(alias, unregistered))
	c.exec(unregistered, `INSERT INTO acct VALUES ($1, $2)`, c.account, start)
	c.expectNoOrphan(unregistered)
}

// routePooler makes pgbouncer serve a database under an alias, with new sessions. The connections
// of its clients stay open.
func (w *world) routePooler(alias, database string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx := w.t.Context()
	console, err := pgconn.Connect(ctx, dsn(pooler, "pgbouncer"))
	if err != nil {
		return err
	}
	defer console.Close(ctx)
	config, err := console.Exec(ctx, "SHOW CONFIG").ReadAll()
	if err != nil {
		return err
	}
	var file string
	for _, row := range config[0].Rows {
		if string(row[0]) == "conffile" {
			file = string(row[1])
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	// The last entry for a name counts.
	text = fmt.Appendf(text, "[databases]\n%s = host=127.0.0.1 port=%d dbname=%s user=app "+
		"password=secret pool_mode=transaction\n", alias, server.Port(), database)
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return err
	}
	for _, command := range []string{"RELOAD", "RECONNECT " + alias, "WAIT_CLOSE " + alias} {
		if err := console.Exec(ctx, command).Close(); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	return nil
}
