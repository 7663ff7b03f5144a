//go:build integration || soak

package clients

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestLostClient stops each client between its two PREPAREs. The transactions have longTimeout, so
// only the detection of lost clients can free their rows. With -v, it prints how long that takes.
func TestLostClient(t *testing.T) {
	t.Parallel()
	// Without the other flags, the setting silent-client of gavel init applies.
	w := newWorld(t, func(c *rig.Config) { c.Flags = []string{"--grace", "1s"} })
	_, err := w.admin[bankB].Exec(t.Context(),
		`CREATE TABLE IF NOT EXISTS gate (id text UNIQUE INITIALLY DEFERRED);
		GRANT ALL ON gate TO PUBLIC`)
	if err != nil {
		t.Fatal(err)
	}
	w.runInEachLanguage(t, []behaviour{
		{name: "slow", check: slowClient},
		{name: "paused", check: pausedClient},
		{name: "killed", check: killedClient},
	})
}

// halfPrepared starts a transfer, and returns when only its first branch is prepared. The result
// lets the second PREPARE continue, and waits for the outcome.
func (c *trial) halfPrepared() (resume func() (outcome, error)) {
	insert := "INSERT INTO gate VALUES ('" + c.account + "')"
	blocker, err := c.admin[bankB].Begin(c.t.Context())
	if err != nil {
		panic(err) // The test's own server is down.
	}
	_, err = blocker.Exec(c.t.Context(), insert)
	c.must(err)
	var outcomes map[string]outcome
	var transfer sync.WaitGroup
	transfer.Go(func() {
		outcomes, err = c.send(try("it", transaction(c.debit, c.credit, sql(bankB, insert))))
	})
	if !testmain.Poll(c.limit, func() bool { return c.prepared(bankA) != "" }) {
		c.errorf("the first branch was not prepared")
	}
	return func() (outcome, error) {
		c.must(blocker.Rollback(c.t.Context()))
		transfer.Wait()
		return outcomes["it"], err
	}
}

func (c *trial) waitForRow() {
	c.exec(bankA, `SELECT FROM acct WHERE id = $1 FOR UPDATE`, c.account)
}

// slowClient: a living client may block other sessions, even if a proxy closes its connections.
func slowClient(c *trial) {
	var ended atomic.Int32
	relay := c.useKeepAliveGateway(func(int32) { ended.Add(1) })
	resume := c.halfPrepared()
	var waiter sync.WaitGroup
	waiter.Go(c.waitForRow)
	for range 4 { // Together, these exceed the limits for death and for silence.
		ended.Store(0)
		relay.Cut()
		if !testmain.Poll(c.limit, func() bool { return ended.Load() >= 5 }) {
			c.errorf("the client has stopped its KeepAlive calls")
			break
		}
	}
	o, err := resume()
	c.must(err)
	waiter.Wait()
	c.expectCommit(o)
}

func pausedClient(c *trial) {
	owner, _ := c.findOwner()
	c.useBalancer(owner)
	resume := c.halfPrepared()
	c.must(c.driver.Signal(syscall.SIGSTOP))
	begun := time.Now()
	c.waitForRow()
	c.logDuration("the release of the row", begun)
	c.must(c.driver.Signal(syscall.SIGCONT))
	o, err := resume()
	c.must(err)
	c.expectRollback(o, aborted)
	c.expectState(o, "40001", true)
	c.awaitFree(banks[:]...)
}

// killedClient needs no blocked session. The kill comes between a KeepAlive call and its successor.
func killedClient(c *trial) {
	var isDoomed atomic.Bool
	killed := make(chan struct{})
	c.useKeepAliveGateway(func(otherCalls int32) {
		if otherCalls > 0 && isDoomed.Swap(false) {
			c.must(c.driver.Signal(syscall.SIGKILL))
			close(killed)
		}
	})
	resume := c.halfPrepared()
	isDoomed.Store(true)
	c.waitFor("overlapping KeepAlive calls", killed)
	begun := time.Now()
	c.awaitFree(bankA)
	c.logDuration("the release of the row", begun)
	if _, err := resume(); err == nil {
		c.errorf("the killed driver has responded")
	}
	c.awaitFree(bankB)
	c.expectChanges(0, 0)
}

// useKeepAliveGateway calls onEnd after each KeepAlive call.
func (c *trial) useKeepAliveGateway(onEnd func(otherCalls int32)) *proxy.Relay {
	owner, _ := c.findOwner()
	next := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.addressOf(owner)})
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(c.library == goLibrary)
	protocols.SetHTTP1(c.library != goLibrary)
	transport := &http.Transport{Protocols: &protocols}
	c.t.Cleanup(transport.CloseIdleConnections)
	next.Transport, next.FlushInterval = transport, -1
	var calls atomic.Int32
	s := c.newServer(func(out http.ResponseWriter, r *http.Request) {
		if r.URL.Path == web.Path+"KeepAlive" {
			calls.Add(1)
			defer func() { onEnd(calls.Add(-1)) }()
		}
		next.ServeHTTP(out, r)
	})
	s.Config.Protocols = &protocols
	s.Start()
	return c.useRelay(s.Listener.Addr().String())
}
