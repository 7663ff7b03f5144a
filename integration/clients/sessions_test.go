//go:build integration || soak

package clients

import (
	"fmt"
	"os"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
)

// cost is what a transaction sends to the databases, including the application's statements.
// sqlBytes grows if a large statement loses its cached plan.
type cost struct{ trips, statements, messages, sqlBytes int }

// maxCosts has the costs of a transfer and of a plain commit, with one UPDATE for each branch.
//
// A branch has ten statements. All drivers except psycopg and pg add a savepoint. asyncpg reads
// the isolation level from a command tag. psycopg2 sends its own BEGIN, and must end a transaction
// to update its state. The starter's first branch opens without an id, so its tag is a separate
// statement. Hibernate loads an account before it updates the account.
var maxCosts = map[string]struct{ transfer, plain cost }{
	"psycopg":        {cost{6, 20, 12, 1100}, cost{3, 7, 6, 300}},
	"asyncpg":        {cost{6, 24, 6, 2000}, cost{3, 8, 3, 450}},
	"psycopg2":       {cost{12, 30, 12, 2000}, cost{5, 8, 5, 400}},
	"pg-client":      {cost{6, 20, 44, 250}, cost{3, 7, 9, 150}},
	"jdbc":           {cost{6, 22, 80, 900}, cost{3, 7, 18, 100}},
	"template-boot4": {cost{4, 23, 78, 900}, cost{2, 7, 15, 100}},
	"jpa-boot4":      {cost{6, 25, 84, 900}, cost{3, 8, 18, 100}},
}

// After warmRuns, a client has prepared all its statements.
const warmRuns = 12

// boundCosts runs transactions on connections that have been used before.
func (c *trial) boundCosts(debit, credit step) *proxy.Postgres {
	p, limits := c.usePlainCommit(), maxCosts[c.library.name]
	c.expectCost(p, "a transfer", transaction(debit, credit), limits.transfer)
	c.expectCost(p, "a plain commit", single(debit), limits.plain)
	return p
}

// roundTrips bounds the cost of a transaction, and wants its branches prepared in parallel.
func roundTrips(c *trial) {
	p := c.boundCosts(c.update(bankA, -1), c.update(bankB, 1))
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

// expectCost wants one run within the limit. In other runs, the client may still prepare its
// statements, or a pool may check its connection.
func (c *trial) expectCost(p *proxy.Postgres, what string, tx step, limit cost) {
	var got cost
	for range 2 * warmRuns {
		p.TakeCounts()
		p.TakeRequests()
		c.expect(c.attemptOnly(tx), what, ok)
		got.trips, got.statements = p.TakeCounts()
		got.messages, got.sqlBytes = p.TakeRequests()
		if got.trips <= limit.trips && got.statements <= limit.statements &&
			got.messages <= limit.messages && got.sqlBytes <= limit.sqlBytes {
			c.t.Logf("%s: %s takes %+v", c.library.name, what, got)
			return
		}
	}
	c.errorf("%s takes too many round trips or too much SQL: %+v, want at most %+v",
		what, got, limit)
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
	c.settings.Databases[bankB] = dsn(c.direct, unregistered)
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
	c.settings.Databases[bankB] = dsn(c.pooler, alias)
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
	console, err := pgconn.Connect(ctx, dsn(w.pooler, "pgbouncer"))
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
		"password=secret pool_mode=transaction\n", alias, w.server.Port(), database)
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
