//go:build integration || soak

package clients

import (
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// attachedBehaviours returns the rows about branches that stay on their connections.
func attachedBehaviours() []behaviour {
	row := func(name, only string, check func(*trial, string)) behaviour {
		return behaviour{name: name, only: only, check: atProduct("mariadb", check)}
	}
	return []behaviour{
		row("attached-metadata-lock", "jdbc "+mysqlSessions, attachedMetadataLock),
		row("attached-visible", mysqlDrivers, attachedVisible),
		row("attached-no-release", mysqlDrivers, attachedNoRelease),
		row("attached-lost-reply", mysqlDrivers, attachedLostReply),
		row("attached-in-doubt", mysqlDrivers, attachedInDoubt),
		row("attached-takeover", mysqlDrivers, attachedTakeover),
		row("attached-migration", mysqlDrivers, inEachStage(attachedMigration)),
		row("attached-backup", mysqlDrivers, duringCopy(attachedBackup)),
		{name: "attached-concurrent", only: mysqlDrivers, check: attachedConcurrent},
		row("attached-old-begin", mysqlDrivers, attachedOldBegin),
		row("attached-rollback", mysqlSessions, attachedRollback),
		row("attached-late", mysqlSessions, attachedLate),
		row("attached-paused", mysqlDrivers, attachedPaused),
		row("attached-service", mysqlCallees, attachedService),
		row("attached-service-lost-reply", mysqlCallees, attachedServiceLostReply),
		row("attached-service-backup", mysqlCallees, attachedServiceBackup),
	}
}

func atProduct(product string, check func(*trial, string)) func(*trial) {
	return atEachMySQL(func(c *trial, bank string) {
		if productOf(c.mysql[bank]) == product {
			check(c, bank)
		}
	})
}

// interceptCommits separates the requests that name attached branches from the others.
func (c *trial) interceptCommits(attached, plain func(*exchange)) {
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.request["attached"] != nil {
			attached(x)
		} else if plain != nil {
			plain(x)
		}
	})
}

// attachedMetadataLock: the branch only reads the table, so no lock of InnoDB protects the table.
func attachedMetadataLock(c *trial, bank string) {
	const lockTimeout = 1205
	table := newName()
	c.exec(bank, "CREATE TABLE "+table+" (n INT)")
	var isLocked atomic.Bool
	c.interceptCommits(func(*exchange) {
		err := execMySQL(c.t.Context(), c.mysql[bank], "DROP TABLE "+table+" NOWAIT")
		isLocked.Store(xabranch.Number(err) == lockTimeout)
	}, nil)
	c.expectCommit(c.attempt(c.transferThen(sql(bank, "SELECT * FROM "+table))))
	if !isLocked.Load() {
		c.errorf("the prepared branch had no metadata lock")
	}
}

// attachedVisible: the client waits for the coordinator's branches, but not for its own.
func attachedVisible(c *trial, bank string) {
	c.settings.PlainCommit = false // Otherwise a lone branch is never attached.
	var waits atomic.Int32
	c.interceptCommits(func(*exchange) {}, func(*exchange) { waits.Add(1) })
	c.expectCommit(c.attemptOnly(c.transferThen(), c.call(func() { c.expectChanges(-30, 30) })))
	if waits.Swap(0) == 0 {
		c.errorf("the client did not wait for the other database")
	}
	c.expect(c.attemptOnly(transaction(c.update(bank, 1)).over(bank)), "one branch", ok)
	if a, b := c.changes(c.account); a+b != 1 || waits.Load() != 0 {
		c.errorf("one branch changed %+d, after %d further requests", a+b, waits.Load())
	}
}

// attachedNoRelease: no response but a release or a rollback lets the client finish its branch.
func attachedNoRelease(c *trial, bank string) {
	branches := []object{{"branch": 1, "state": "BRANCH_STATE_PREPARED"},
		{"branch": 2, "state": "BRANCH_STATE_PREPARED"}}
	for _, r := range []struct {
		name   string
		status int
		body   object
	}{
		{"a commit without a release", http.StatusOK,
			object{"transaction": object{"outcome": "OUTCOME_COMMITTED", "branches": branches}}},
		{"a final refusal", http.StatusBadRequest, object{"code": "invalid_argument"}},
	} {
		c.openAccount()
		c.interceptCommits(c.replyWith(r.status, r.body),
			func(*exchange) { c.expectDetached(bank, r.name) })
		c.expectCommit(c.attempt(c.transferThen()))
	}
	// The abort of a gateway is no outcome. The client may ask again, or detach.
	c.openAccount()
	c.interceptRetry(c.replyWith(http.StatusConflict, object{"code": "aborted"}), func(*exchange) {
		if c.prepared(bank) == "" {
			c.errorf("the client has finished its branch after a gateway's abort")
		}
	})
	c.expectCommit(c.attempt(c.transferThen()))
}

// interceptRetry applies a fault to the first request for a commit, and passes the second to retry.
func (c *trial) interceptRetry(fault, retry func(*exchange)) {
	var calls atomic.Int32
	c.intercept("CommitTransaction", func(x *exchange) {
		switch calls.Add(1) {
		case 1:
			fault(x)
		case 2:
			retry(x)
		}
	})
}

func refusalBody(code, reason string) object {
	info := object{"type": "google.rpc.ErrorInfo", "debug": object{"reason": reason}}
	return object{"code": code, "details": []object{info}}
}

func (c *trial) replyWith(status int, body object) func(*exchange) {
	return func(x *exchange) {
		x.reply = http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
			out.WriteHeader(status)
			c.must(json.NewEncoder(out).Encode(body))
		})
	}
}

func (c *trial) expectDetached(bank, after string) {
	name := c.prepared(bank)
	if name == "" {
		c.errorf("the client has finished its branch after %s", after)
	} else if !testmain.Poll(c.limit, func() bool { return c.lockHolder(bank, name) == 0 }) {
		c.errorf("the branch stays attached after %s", after)
	}
}

// attachedSession returns the session that has the account's prepared branch, or 0.
func (c *trial) attachedSession(bank string) int {
	if name := c.prepared(bank); name != "" {
		return c.lockHolder(bank, name)
	}
	return 0
}

// expectAttachedRetry checks the request that follows a fault.
func (c *trial) expectAttachedRetry(bank, after string) func(*exchange) {
	return func(x *exchange) {
		if x.request["attached"] == nil || c.attachedSession(bank) == 0 {
			c.errorf("the client has given up its branch after %s", after)
		}
	}
}

func loseRequest(x *exchange) { x.lose = true }

func loseReply(x *exchange) {
	x.forward()
	x.lose = true
}

// transientFaults returns the faults after which a client keeps its branches, and asks again.
func (c *trial) transientFaults() map[string]func(*exchange) {
	return map[string]func(*exchange){
		"a lost request": loseRequest,
		"a transient refusal": c.replyWith(http.StatusTooManyRequests,
			refusalBody("resource_exhausted", "OVERLOADED")),
		"a reply without an outcome": c.replyWith(http.StatusOK,
			object{"transaction": object{"outcome": "OUTCOME_UNKNOWN"}}),
	}
}

// attachedLostReply: the release is lost, or the server's reply to XA COMMIT.
func attachedLostReply(c *trial, bank string) {
	faults := c.transientFaults()
	faults["a lost reply"] = loseReply
	for name, fault := range faults {
		c.interceptRetry(fault, c.expectAttachedRetry(bank, name))
		c.expectCommit(c.attempt(c.transferThen()))
		c.openAccount()
	}
	c.withLostReply(bank, "XA COMMIT", func() { c.expectCommit(c.attempt(c.transferThen())) })
}

// attachedInDoubt: at the end of the outcome timeout, the client leaves its branch to the
// coordinator.
func attachedInDoubt(c *trial, _ string) {
	c.settings.PatienceMS = shortTimeout.Milliseconds()
	c.intercept("CommitTransaction", loseReply)
	c.intercept("GetTransaction", loseRequest)
	c.expect(c.attemptOnly(c.transferThen()), "the transaction", inDoubt)
	c.awaitFree(banks[:]...)
	c.expectChanges(-30, 30)
}

// attachedTakeover: the coordinator dies after its decision, and the new owner releases the branch.
func attachedTakeover(c *trial, bank string) {
	kill := sync.OnceFunc(func() { c.party.meetOnce(func() { c.must(c.failOver()) }) })
	defer kill()
	var calls atomic.Int32
	var isReleased atomic.Bool
	c.interceptCommits(func(x *exchange) {
		if calls.Add(1) == 1 {
			loseReply(x)
			kill()
			return
		}
		result, _ := x.forward()["transaction"].(object)
		branches, _ := result["branches"].([]any)
		hasRelease := func(b any) bool { return b.(object)["released"] == true }
		if slices.ContainsFunc(branches, hasRelease) && c.attachedSession(bank) != 0 {
			isReleased.Store(true)
		}
	}, nil)
	c.expectCommit(c.attempt(c.transferThen()))
	if !isReleased.Load() {
		c.errorf("the client has no release from the new owner")
	}
}

// attachedOldBegin: a participant need not announce support.
func attachedOldBegin(c *trial, bank string) {
	c.intercept("BeginTransaction", func(x *exchange) {
		branches, _ := x.forward()["branches"].([]any)
		for _, branch := range branches {
			delete(branch.(object), "mayStayAttached")
		}
	})
	c.interceptCommits(func(*exchange) { c.errorf("the branch is attached without support") },
		func(*exchange) { c.expectDetached(bank, "a Begin without support") })
	c.expectCommit(c.attempt(c.transferThen()))
}

// keepsSession reports whether the connection survives the function. It needs bare connections.
func (c *trial) keepsSession(bank string, run func()) bool {
	c.openAccount()
	mark := "@mark = '" + c.account + "'"
	c.expect(c.attemptOnly(local(bank, sql(bank, "SET "+mark))), "the mark", ok)
	run()
	return c.attemptOnly(local(bank, sql(bank, "SELECT 1 / CAST("+mark+" AS int)"))).Kind == ok
}

// expectKeptSession retries, because a client on a busy machine may finish late.
func (c *trial) expectKeptSession(bank, after string, run func()) {
	if !testmain.Poll(c.limit, func() bool { return c.keepsSession(bank, run) }) {
		c.errorf("the connection is closed after %s", after)
	}
}

// attachedRollback: the other branch refuses to prepare.
func attachedRollback(c *trial, bank string) {
	other := banks[1-slices.Index(banks[:], bank)]
	tx := c.transferThen(c.update(other, 200_000))
	c.expectRollback(c.attempt(tx), aborted)
	// The coordinator does not get the first request, so only the client can have rolled back.
	c.interceptCommits(c.replyWith(http.StatusConflict, refusalBody("aborted", "VOTE_UNKNOWN")),
		func(*exchange) {
			if c.prepared(bank) != "" {
				c.errorf("the client has not rolled its branch back")
			}
		})
	c.expectRollback(c.attempt(tx), aborted)
}

// attachedLate: after a second, a KILL of the adapter may be on its way.
func attachedLate(c *trial, bank string) {
	c.interceptCommits(func(x *exchange) {
		x.forward()
		<-time.After(time.Second)
	}, nil)
	if c.keepsSession(bank, func() { c.expectCommit(c.attemptOnly(c.transferThen())) }) {
		c.errorf("the connection is reused after a late commit")
	}
}

// attachedPaused: the coordinator may not kill sessions, so the server must end the idle session.
func attachedPaused(c *trial, _ string) {
	c.interceptCommits(func(x *exchange) {
		c.must(syscall.Kill(c.driver.PID(), syscall.SIGSTOP))
		x.forward()
		c.awaitFree(banks[:]...)
		c.must(syscall.Kill(c.driver.PID(), syscall.SIGCONT))
	}, nil)
	for _, c.settings.PlainCommit = range []bool{false, true} {
		c.openAccount()
		c.expectCommit(c.attemptOnly(c.joinLate().within(5 * time.Second)))
	}
}

// joinLate is a transfer that begins with one bank.
func (c *trial) joinLate() step {
	return single(c.update(bankA, -30), join(bankB), c.update(bankB, 30))
}

// attachedService: a service keeps its branch attached, until its 10 connections are exhausted.
func attachedService(c *trial, bank string) {
	c.settings.Registered = true
	url := c.startService()
	c.expect(c.attempt(single(request(url, c.update(bank, 1)), c.call(func() {
		<-time.After(2 * time.Second)
		if c.lockHolder(bank, c.prepared(bank)) == 0 {
			c.errorf("the service has detached its branch without need")
		}
	}))), "one call", ok)
	for _, callers := range []int{1, 3} {
		var all sync.WaitGroup
		for range callers {
			all.Go(func() { c.expectManyCalls(bank, url) })
		}
		all.Wait()
	}
}

func (c *trial) expectManyCalls(bank, url string) {
	var accounts []string
	var calls []step
	for range 12 {
		account := c.newAccount()
		accounts = append(accounts, account)
		calls = append(calls, request(url, update(bank, account, 1)))
	}
	c.expect(c.attemptOnly(single(calls...)), "more calls than connections", ok)
	for _, account := range accounts {
		if a, b := c.changes(account); a+b != 1 {
			c.errorf("a call changed its balance by %+d, want +1", a+b)
		}
	}
}

// attachedServiceLostReply: a service asks again for the decision of its caller.
func attachedServiceLostReply(c *trial, bank string) {
	c.settings.Registered = true
	url := c.startService()
	for name, fault := range c.transientFaults() {
		c.openAccount()
		var calls atomic.Int32
		retried := make(chan struct{})
		c.intercept("EnlistBranch", func(x *exchange) {
			if x.request["attached"] == nil {
				return
			}
			switch calls.Add(1) {
			case 1:
				fault(x)
			case 2:
				c.expectAttachedRetry(bank, name)(x)
				close(retried)
			}
		})
		await := c.call(func() { c.waitFor("the service's retry after "+name, retried) })
		c.expect(c.attempt(single(request(url, c.update(bank, 1)), await)), "the call", ok)
		if c.expectSum(1); c.failure() != nil {
			return
		}
	}
}
