//go:build integration || soak

package clients

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// These rows run transactions during migrations and backups. A backup locks the whole server, so
// the libraries meet before the lock is requested.

// migration is an online ALTER TABLE at a bank.
type migration struct {
	*testdb.Migration
	bank string
	// write inserts a row into the table, and takes the migration to the stage under test.
	write []step
}

// inEachStage runs a check while the table is being copied, and while the ALTER waits for the
// branch's metadata lock. The row that the check commits must survive.
func inEachStage(check func(*trial, *migration)) func(*trial, string) {
	return inStages(check, true, false)
}

// duringCopy omits the second stage. A backup cannot block commits in that stage, because
// BACKUP STAGE waits for the ALTER.
func duringCopy(check func(*trial, *migration)) func(*trial, string) {
	return inStages(check, true)
}

func inStages(check func(*trial, *migration), areCopying ...bool) func(*trial, string) {
	return func(c *trial, bank string) {
		for _, isCopying := range areCopying {
			c.openAccount()
			ctx := c.t.Context()
			created, err := testdb.NewMigration(ctx, c.mysql[bank].AdminSQL, newName(), isCopying)
			if c.must(err); err != nil {
				return
			}
			m, insert := &migration{Migration: created, bank: bank}, sql(bank, created.Insert)
			m.write = []step{insert, c.call(func() { c.must(m.AwaitLock(ctx)) })}
			if isCopying {
				m.write = []step{c.call(func() { c.must(m.AwaitCopy(ctx)) }), insert}
			}
			check(c, m)
			c.must(m.Wait())
			if c.number(bank, m.Count) != 1 {
				c.errorf("the migration has lost a committed row (copying: %v)", isCopying)
			}
		}
	}
}

// attachedMigration: a request is lost, and the copy ends before the coordinator gets the next one.
func attachedMigration(c *trial, m *migration) {
	c.interceptRetry(loseRequest, func(*exchange) { c.must(m.AwaitLock(c.t.Context())) })
	c.expectCommit(c.attempt(c.transferThen(m.write...)))
}

// backupTime exceeds backupTimeout, and the 5 s for which clients wait for their own statements.
const backupTime, backupTimeout = 7 * time.Second, 5 * time.Second

// attachedBackup: XA COMMIT waits for a backup, beyond the transaction's timeout.
func attachedBackup(c *trial, m *migration) {
	c.expectCommit(c.attemptOnly(c.transferThen())) // A new process could miss the timeout.
	c.openAccount()
	tx := c.transferThen(m.write...).within(backupTimeout)
	c.expectCommit(c.attemptDuringBackup(tx, []string{m.bank}, func() {
		c.must(m.AwaitLock(c.t.Context()))
		<-time.After(backupTime)
	}))
}

// attachedServiceBackup: the XA COMMIT of a called service waits for a backup.
func attachedServiceBackup(c *trial, bank string) {
	c.settings.Registered = true
	call := request(c.startService(), c.update(bank, 1))
	c.expect(c.attempt(single(call)), "the first call", ok) // A new process could miss the timeout.
	o := c.attemptDuringBackup(single(call).within(backupTimeout), []string{bank},
		func() { <-time.After(backupTime) })
	c.expect(o, "the call", ok)
	c.expectSum(2)
}

// attachedConcurrent: both servers block commits, and both must get their XA COMMIT.
func attachedConcurrent(c *trial) {
	for _, bank := range banks {
		if c.mysql[bank] == nil || productOf(c.mysql[bank]) != "mariadb" {
			return
		}
	}
	c.expectCommit(c.attemptDuringBackup(c.transferThen(), banks[:], func() {}))
}

// attemptDuringBackup blocks commits at some banks, between PREPARE and the decision. Each session
// must wait in XA COMMIT before and after during. The backup then ends.
func (c *trial) attemptDuringBackup(tx step, at []string, during func()) outcome {
	var ends []func()
	var watcher sync.WaitGroup
	begin := sync.OnceFunc(func() {
		sessions := map[string]int{}
		for _, bank := range at {
			sessions[bank] = c.attachedSession(bank)
		}
		c.party.meetOnce(func() {
			for _, bank := range at {
				ends = append(ends, c.blockCommits(bank))
			}
		})
		watcher.Go(func() {
			c.watchCommits(sessions, during)
			c.party.meet(func() {
				for _, end := range ends {
					end()
				}
			})
		})
	})
	c.intercept("CommitTransaction", func(*exchange) { begin() })
	o := c.attemptOnly(tx)
	begin()
	watcher.Wait()
	c.stopIntercepting()
	c.awaitFree(banks[:]...)
	_, err := c.awaitOwner()
	c.must(err)
	return o
}

func (c *trial) watchCommits(sessions map[string]int, during func()) {
	for bank, session := range sessions {
		if !testmain.Poll(c.limit, func() bool { return c.isCommitting(bank, session) }) {
			c.errorf("the client has not sent XA COMMIT to %s", bank)
			return
		}
	}
	during()
	for bank, session := range sessions {
		if !c.isCommitting(bank, session) {
			c.errorf("the client has interrupted its waiting XA COMMIT at %s", bank)
		}
	}
}

func (c *trial) isCommitting(bank string, session int) bool {
	return c.hasSession(bank, fmt.Sprint("info LIKE 'XA COMMIT%' AND id = ", session))
}

func (c *trial) hasSession(bank, condition string) bool {
	return c.number(bank, "SELECT COUNT(*) FROM information_schema.processlist "+
		"WHERE id <> CONNECTION_ID() AND "+condition) > 0
}

// blockCommits does what mariadb-backup does at its end.
func (c *trial) blockCommits(bank string) (end func()) {
	conn, err := c.mysql[bank].AdminSQL.Conn(c.t.Context())
	if c.must(err); err != nil {
		return func() {}
	}
	for _, stage := range []string{"START", "BLOCK_COMMIT"} {
		_, err := conn.ExecContext(c.t.Context(), "BACKUP STAGE "+stage)
		c.must(err)
	}
	return func() { xabranch.Discard(conn) }
}

// mysqlBackupLock: the insert of gavel's row waits for a dump's lock. The dump waits for an UPDATE
// of another program, which waits for the branch.
func mysqlBackupLock(c *trial, bank string) {
	c.expectBackupVictim(bank, func(closeCycle func()) outcome {
		return c.attemptOnly(c.transferThen(c.call(closeCycle)))
	})
}

// expectBackupVictim checks a transfer that calls closeCycle after its updates.
func (c *trial) expectBackupVictim(bank string, transfer func(closeCycle func()) outcome) {
	var others sync.WaitGroup
	closeCycle := sync.OnceFunc(func() {
		rival := c.update(bank, 0).Text
		others.Go(func() { c.must(execMySQL(c.t.Context(), c.mysql[bank], rival)) })
		c.awaitSession(bank, `info = "`+rival+`"`)
		c.party.meetOnce(func() {
			others.Go(func() { c.takeReadLock(bank) })
			c.awaitSession(bank, "info LIKE 'FLUSH%' AND state LIKE 'Waiting%'")
		})
	})
	o := transfer(closeCycle)
	closeCycle()
	others.Wait()
	c.awaitFree(banks[:]...)
	if c.expectRollback(o, aborted); !o.Retryable {
		c.errorf("the victim of a backup's lock is not retryable: %+v", o)
	}
	c.run()
}

func (c *trial) awaitSession(bank, condition string) {
	if !testmain.Poll(c.limit, func() bool { return c.hasSession(bank, condition) }) {
		c.errorf("no session has %s", condition)
	}
}

// takeReadLock gets and releases the lock with which a dump begins.
func (c *trial) takeReadLock(bank string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
	defer cancel()
	conn, err := c.mysql[bank].AdminSQL.Conn(ctx)
	if err == nil {
		defer xabranch.Discard(conn)
		_, err = conn.ExecContext(ctx, "FLUSH TABLES WITH READ LOCK")
	}
	if err != nil {
		c.errorf("the backup has not got its lock: %w", err)
	}
}
