//go:build integration || soak

package clients

import (
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLoadBalancer gives each client one address, which leads new connections to the owner. With
// -v, it prints how long the first transaction after each fault takes.
func TestLoadBalancer(t *testing.T) {
	w := newWorld(t)
	running := map[*library]*testproc.Process{goLibrary: goDrivers(t).get(t, goLibrary)}
	for _, language := range allLanguages {
		d := &drivers{t: t, language: language}
		for _, l := range language.libraries {
			if l.isIn(oneOfEach) {
				running[l] = d.get(t, l)
			}
		}
	}
	for _, b := range []behaviour{
		{name: "reset", check: brokenConnections((*proxy.Relay).Cut)},
		{name: "standby", check: newOwner(resumeAsStandby)},
		// The HTTP clients notice silence only when their call times out.
		{name: "dropped", check: brokenConnections((*proxy.Relay).Drop), only: goLibrary.name},
		{name: "paused", check: newOwner(func(*trial, *testproc.Process) {}), only: goLibrary.name},
		{name: "killed", check: newOwner(func(_ *trial, p *testproc.Process) { p.Kill() })},
	} {
		t.Run(b.name, func(t *testing.T) {
			p := &party{size: len(running)}
			var trials sync.WaitGroup
			for l, driver := range running {
				trials.Go(func() {
					defer p.leave()
					if b.only != "" && b.only != l.name {
						return
					}
					if err := w.newTrial(l, driver, p, hang).try(b); err != nil {
						t.Errorf("%s: %v", l.name, err)
					}
				})
			}
			trials.Wait()
		})
	}
}

func (c *trial) findOwner() (owner, standby *testproc.Process) {
	i, err := c.awaitOwner()
	c.must(err)
	return c.coordinators[i].Load(), c.coordinators[1-i].Load()
}

// addressOf returns the address of a coordinator for the trial's client.
func (c *trial) addressOf(p *testproc.Process) string {
	if c.library == goLibrary {
		return testproc.Address(p.Output(), "gRPC")
	}
	return p.HTTP
}

// useBalancer connects a new client through a relay, and fills its pool with idle connections.
func (c *trial) useBalancer(owner *testproc.Process) *proxy.Relay {
	relay, err := proxy.Listen(c.addressOf(owner))
	if err != nil {
		panic(err) // Loopback has no free port.
	}
	c.t.Cleanup(func() { relay.Close() })
	c.settings.Coordinators, c.settings.GRPC = []string{"http://" + relay.Addr()}, relay.Addr()
	c.expectMove("the first transaction")
	if c.library != goLibrary {
		var calls sync.WaitGroup
		sleep := execute(sql(bankA, "SELECT 1 FROM pg_sleep(0.1)"))
		for range 16 {
			calls.Go(func() { c.expect(c.attemptOnly(sleep), "a concurrent call", ok) })
		}
		calls.Wait()
	}
	return relay
}

func (c *trial) logDuration(what string, begun time.Time) {
	c.t.Logf("%s: %s took %.2f s", c.library.name, what, time.Since(begun).Seconds())
}

// brokenConnections: the owner stays, so a running transaction commits.
func brokenConnections(fault func(*proxy.Relay)) func(*trial) {
	return func(c *trial) {
		owner, _ := c.findOwner()
		relay := c.useBalancer(owner)
		defer c.logDuration("the interrupted transaction", time.Now())
		c.expectCommit(c.attemptOnly(
			transaction(c.debit, c.credit, c.call(func() { fault(relay) }))))
	}
}

// newOwner pauses the owner until the standby has taken over, and then passes it to a function.
func newOwner(then func(c *trial, former *testproc.Process)) func(*trial) {
	return func(c *trial) {
		former, next := c.findOwner()
		relay := c.useBalancer(former)
		c.party.meetOnce(func() {
			(*c.releaseOwner.Load())()
			c.must(former.Signal(syscall.SIGSTOP))
			c.awaitBegin(next)
			c.keepOwner()
			then(c, former)
		})
		relay.Redirect(c.addressOf(next))
		begun := time.Now()
		c.expectMove("the transaction after the takeover")
		c.logDuration("the transaction after the takeover", begun)
		c.party.meetOnce(func() {
			if !former.Ended() {
				resumeAsStandby(c, former)
			}
		})
	}
}

// awaitBegin is like awaitOwner, which would wait for a paused coordinator.
func (c *trial) awaitBegin(p *testproc.Process) {
	c.must(p.Await("the takeover", func() bool {
		return c.post(c.t.Context(), p.URL()+web.Path+"BeginTransaction",
			object{"resources": banks}, &object{}) == nil
	}))
}

func resumeAsStandby(c *trial, p *testproc.Process) {
	c.must(p.Signal(syscall.SIGCONT))
	hasStatus := func(path string, want int) bool {
		status, _, err := c.world.send(c.t.Context(), http.MethodGet, p.URL()+path, nil)
		return err == nil && status == want
	}
	c.must(p.Await("the standby", func() bool {
		return hasStatus("/ownerz", http.StatusServiceUnavailable) &&
			hasStatus("/readyz", http.StatusOK)
	}))
}
