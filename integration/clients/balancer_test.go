//go:build integration || soak

package clients

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLoadBalancer gives each client one address, which leads new connections to the owner. With
// -v, it prints how long the first transaction after each fault takes.
func TestLoadBalancer(t *testing.T) {
	t.Parallel()
	newWorld(t).runInEachLanguage(t, []behaviour{
		{name: "reset", check: brokenConnections((*proxy.Relay).Cut)},
		{name: "dropped", check: brokenConnections((*proxy.Relay).Drop)},
		{name: "slow-call", check: slowCall, only: oneOfEach},
		{name: "dropped-response", check: droppedResponse, only: oneOfEach},
		{name: "standby", check: newOwner(resumeAsStandby)},
		{name: "paused", check: newOwner(func(*trial, *testproc.Process) {})},
		{name: "killed", check: newOwner(func(_ *trial, p *testproc.Process) { p.Kill() })},
	})
}

// runInEachLanguage checks the behaviours in turn, with one library of each language in parallel.
func (w *world) runInEachLanguage(t *testing.T, behaviours []behaviour) {
	running := map[*library]*testproc.Process{goLibrary: goDrivers(t).get(t, goLibrary)}
	for _, language := range allLanguages {
		d := &drivers{t: t, language: language}
		for _, l := range language.libraries {
			if l.isIn(oneOfEach) {
				running[l] = d.get(t, l)
			}
		}
	}
	for _, b := range behaviours {
		t.Run(b.name, func(t *testing.T) {
			p := &party{size: len(running)}
			var trials sync.WaitGroup
			for l, driver := range running {
				trials.Go(func() {
					defer p.leave()
					if b.only != "" && !l.isIn(b.only) {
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
	return c.Coordinators[i].Current(), c.Coordinators[1-i].Current()
}

// addressOf returns the address of a coordinator for the trial's client.
func (c *trial) addressOf(p *testproc.Process) string {
	if c.library == goLibrary {
		return p.GRPC
	}
	return p.HTTP
}

// useRelay connects a new client through a relay.
func (c *trial) useRelay(target string) *proxy.Relay {
	relay, err := proxy.Listen(target)
	if err != nil {
		panic(err) // Loopback has no free port.
	}
	c.t.Cleanup(func() { relay.Close() })
	c.settings.Coordinators, c.settings.GRPC = []string{"http://" + relay.Addr()}, relay.Addr()
	return relay
}

// useBalancer also fills the client's pool with idle connections.
func (c *trial) useBalancer(owner *testproc.Process) *proxy.Relay {
	relay := c.useRelay(c.addressOf(owner))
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
			c.pauseUntilTakeover(former, next)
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

func (c *trial) pauseUntilTakeover(former, next *testproc.Process) {
	(*c.releaseOwner.Load())()
	c.must(former.Signal(syscall.SIGSTOP))
	c.awaitBegin(next)
	c.keepOwner()
}

// awaitBegin is like awaitOwner, which would wait for a paused coordinator.
func (c *trial) awaitBegin(p *testproc.Process) {
	c.must(p.Await("the takeover", func() bool {
		return c.post(c.t.Context(), p.URL()+web.Path+"BeginTransaction",
			object{"resources": banks}, &object{}) == nil
	}))
}

// resumeAsStandby returns when a former owner has noticed the takeover. Until then, it begins
// transactions that cannot commit. A 503 of /ownerz is no proof, because any slow check causes one.
func resumeAsStandby(c *trial, p *testproc.Process) {
	c.must(p.Signal(syscall.SIGCONT))
	c.must(p.Await("the standby", func() bool {
		status, checks, err := c.world.send(c.t.Context(), http.MethodGet,
			p.URL()+"/readyz?verbose", nil)
		return err == nil && status == http.StatusOK && bytes.Contains(checks, []byte("[+]standby"))
	}))
}

// useStandbyFirst gives a new client one address, like an HTTP proxy without health checks. The
// first three attempts of each request of the methods reach the standby.
func (c *trial) useStandbyFirst(methods ...string) {
	var attempts sync.Map
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler) // The client has left.
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		count, _ := attempts.LoadOrStore(r.URL.Path+string(body), new(atomic.Int32))
		switch {
		case !slices.Contains(methods, path.Base(r.URL.Path)) || count.(*atomic.Int32).Add(1) > 3:
			c.serveGateway(out, r)
		case c.owns(r, 0):
			c.front.serve(out, r, c.world, 1)
		default:
			c.front.serve(out, r, c.world, 0)
		}
	})
}

// callGateway is an HTTPS proxy that counts attempts of ExecuteTransaction, and KeepAlive calls.
type callGateway struct {
	owner            http.Handler
	attempts, probes atomic.Int32
}

// useCallGateway passes each attempt of ExecuteTransaction to serve.
func (c *trial) useCallGateway(g *callGateway, serve http.HandlerFunc) {
	owner, _ := c.findOwner()
	g.owner = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: owner.HTTP})
	s := c.newServer(func(out http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "ExecuteTransaction":
			g.attempts.Add(1)
			serve(out, r)
			return
		case "KeepAlive":
			g.probes.Add(1)
		}
		g.owner.ServeHTTP(out, r)
	})
	c.settings.TLS = c.t.TempDir()
	s.TLS = c.issueCertificates(c.settings.TLS)
	s.StartTLS()
	c.settings.Coordinators = []string{s.URL}
	c.expectMove("the transaction that opens the connection")
	g.probes.Store(0)
}

// slowCall: a client keeps waiting for a call that the coordinator is running.
func slowCall(c *trial) {
	g, ctx := &callGateway{}, c.t.Context()
	c.useCallGateway(g, func(out http.ResponseWriter, r *http.Request) {
		g.owner.ServeHTTP(out, r)
	})
	blocker, err := c.admin[bankA].Begin(ctx)
	if c.must(err); err != nil {
		return
	}
	_, err = blocker.Exec(ctx, `SELECT FROM acct WHERE id = $1 FOR UPDATE`, c.account)
	c.must(err)
	var call sync.WaitGroup
	call.Go(func() { c.expectDebit(c.attemptOnly(execute(c.update(bankA, -30)))) })
	if !testmain.Poll(c.limit, func() bool { return g.probes.Load() >= 4 }) {
		c.errorf("the client has not kept asking about its call")
	}
	c.must(blocker.Rollback(ctx))
	if call.Wait(); g.attempts.Load() != 1 {
		c.errorf("the client has made %d attempts, want 1", g.attempts.Load())
	}
}

// droppedResponse: the abandoned attempt has committed, so a later refusal proves nothing.
func droppedResponse(c *trial) {
	g := &callGateway{}
	c.useCallGateway(g, func(out http.ResponseWriter, r *http.Request) {
		switch g.attempts.Load() {
		case 1:
			g.owner.ServeHTTP(httptest.NewRecorder(), r)
			<-r.Context().Done()
		case 2:
			cannedReply{401, `{"code":"unauthenticated"}`}.ServeHTTP(out, r)
		default:
			select {
			case <-r.Context().Done():
			case <-time.After(2 * time.Second): // The client must wait for this slow proxy.
				g.owner.ServeHTTP(out, r)
			}
		}
	})
	if c.expectDebit(c.attemptOnly(execute(c.update(bankA, -30)))); g.attempts.Load() != 3 {
		c.errorf("the client has made %d attempts, want 3", g.attempts.Load())
	}
}
