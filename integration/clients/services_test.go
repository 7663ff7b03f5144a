//go:build integration || soak

package clients

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The headers of client/httptx.
const (
	idHeader       = "Gavel-Transaction-Id"
	deadlineHeader = "Gavel-Deadline"
	votesHeader    = "Gavel-Votes"
)

// pair is two services: the library of the trial, and the SDK for Go.
type pair struct {
	*trial
	caller, callee *trial
	// url is the address of the callee, and goURL the address of the service in Go.
	url, goURL string
}

func asCaller(checks ...func(*pair)) func(*trial) {
	return func(c *trial) { c.runWithGo(true, checks) }
}

func asCallee(checks ...func(*pair)) func(*trial) {
	return func(c *trial) { c.runWithGo(false, checks) }
}

func (c *trial) runWithGo(isCaller bool, checks []func(*pair)) {
	driver, err := startGoDriver(c.t)
	if err != nil {
		c.must(err)
		return
	}
	defer driver.Kill()
	peer := c.newTrial(goLibrary, driver, nil, c.limit)
	// Each service uses one database, and must not commit it plainly.
	c.settings.Registered = true
	p := &pair{trial: c, caller: peer, callee: c, goURL: peer.startService()}
	if isCaller {
		p.caller, p.callee = c, peer
	}
	p.url = p.callee.startService()
	for _, check := range checks {
		check(p)
		c.openAccount()
	}
	c.must(peer.failure())
}

// startService returns the URL at which the driver runs steps behind the middleware.
func (c *trial) startService() string {
	// The start of Spring can exceed the short limit of a mutant's trial.
	defer func(limit time.Duration) { c.limit = limit }(c.limit)
	c.limit = hang
	outcomes, err := c.send(step{Do: "serve"})
	c.must(err)
	return outcomes["url"].Message
}

// request is a step that has a service run steps.
func request(url string, steps ...step) step {
	payload, err := json.Marshal(object{"steps": append([]step{}, steps...)})
	if err != nil {
		panic(err) // Steps have only strings and numbers.
	}
	return step{Do: "request", URL: url, Payload: string(payload)}
}

// settle runs a step at the caller, and waits until no branch holds the account.
func (p *pair) settle(s step) outcome {
	o := p.caller.attemptOnly(s)
	p.awaitFree(banks[:]...)
	return o
}

// debitAnd runs a transaction of the caller that starts with the debit.
func (p *pair) debitAnd(steps ...step) outcome {
	return p.settle(single(append([]step{p.update(bankA, -30)}, steps...)...))
}

func callsCommit(p *pair) {
	expect := func(o outcome) {
		p.expectCommit(o)
		p.openAccount()
	}
	expect(p.debitAnd(request(p.url, p.credit)))
	expect(p.debitAnd(request(p.url, transaction(p.credit).over(bankB))))
	expect(p.debitAnd(request(p.url), request(p.url, sql(bankB, "SELECT 1")),
		request(p.url, p.credit, update(bankA, p.newAccount(), 1))))
	expect(p.settle(single(request(p.url, p.debit), request(p.url, p.credit))))
	expect(p.settle(request(p.url, transaction(p.debit, p.credit))))
	if slices.Contains(p.callee.library.has, callsServices) {
		expect(p.debitAnd(request(p.url, request(p.goURL, p.credit))))
	}
	conflict := request(p.url, append(p.conflictOnce(bankB), p.credit)...)
	expect(p.settle(single(p.debit, conflict).withRetries(1)))

	// By default Go sends these votes in a trailer, which many HTTP libraries cannot read.
	expect(p.debitAnd(request(p.url, p.credit, respond(http.StatusOK, 100<<10))))
}

// callsFail: after a failed call the transaction rolls back, even if the caller ignores the error.
func callsFail(p *pair) {
	credit := p.update(bankB, 30)
	p.expectRollback(p.debitAnd(request(p.url, credit), fail), application)
	p.expectRollback(p.debitAnd(request(p.url, transaction(credit).over(bankB)), fail), application)
	p.expectRollback(p.debitAnd(request(p.url, credit), p.update(bankA, 200_000)), aborted)
	for _, steps := range [][]step{{fail}, {credit, fail}, {credit, respond(404, 0)},
		{credit, ignore(p.failFatally(bankB))}} {
		p.expectRollback(p.debitAnd(ignore(request(p.url, steps...))))
	}
	o := p.debitAnd(ignore(request(p.url, p.update(bankB, 200_000))))
	p.expectRollback(o)
	p.expectState(o, "P0001", false)
}

// relayed is a request between two services.
type relayed struct {
	header http.Header
	body   string
}

// deliver sends a request to a service, and returns the response without its body.
func (w *world) deliver(url string, r relayed) (*http.Response, error) {
	out, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, url,
		strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	out.Header = r.header.Clone()
	response, err := httpClient.Do(out)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response, err
}

// startRelay returns the URL of a proxy between services. It passes on the status and the votes of
// the response that f returns. After nil, it closes the connection.
func (w *world) startRelay(f func(relayed) *http.Response) string {
	return w.startServer(func(out http.ResponseWriter, r *http.Request) {
		var response *http.Response
		if body, err := io.ReadAll(r.Body); err == nil {
			response = f(relayed{r.Header, string(body)})
		}
		if response == nil {
			panic(http.ErrAbortHandler)
		}
		out.Header()[votesHeader] = response.Header[votesHeader]
		out.WriteHeader(response.StatusCode)
	}).URL
}

// forward delivers a request to the callee, and wants one of the statuses.
func (p *pair) forward(r relayed, statuses ...int) *http.Response {
	response, err := p.deliver(p.url, r)
	if err != nil {
		p.must(err)
		return &http.Response{StatusCode: http.StatusBadGateway, Header: http.Header{}}
	}
	if !slices.Contains(statuses, response.StatusCode) {
		p.errorf("the callee has answered %s, want one of %v", response.Status, statuses)
	}
	return response
}

// faultyRelay: a proxy loses the reply, or repeats the request.
func faultyRelay(p *pair) {
	// This work can be prepared twice. Its shared lock shows a branch that is left.
	name := newName()
	work := []step{p.expectBalance(bankB, 0, "FOR KEY SHARE"),
		sql(bankB, "INSERT INTO ledger VALUES ('"+name+" ' || gen_random_uuid())")}
	lose := p.startRelay(func(r relayed) *http.Response {
		p.forward(r, http.StatusOK)
		return nil
	})
	repeat := p.startRelay(func(r relayed) *http.Response {
		p.forward(r, http.StatusOK)
		return p.forward(r, http.StatusOK)
	})
	p.expectRollback(p.debitAnd(ignore(request(lose, work...))))
	p.expectRollback(p.debitAnd(ignore(request(lose, work...)), ignore(request(p.url, work...))))
	p.expectRollback(p.debitAnd(request(repeat, work...)))
	const count = `SELECT count(*) FROM ledger WHERE starts_with(transfer, $1)`
	if n := p.number(bankB, count, name+" "); n != 0 {
		p.errorf("the work of %d lost or repeated requests has committed", n)
	}
}

// invalidVotes: a service without the middleware, or a cache, answers 200 and enlists no branch.
func invalidVotes(p *pair) {
	var cached atomic.Value
	record := p.startRelay(func(r relayed) *http.Response {
		left, err := strconv.ParseInt(r.header.Get(deadlineHeader), 10, 64)
		if err != nil || left < 1 || left > longTimeout.Milliseconds()+1000 {
			p.errorf("the request has the deadline %q", r.header.Get(deadlineHeader))
		}
		response := p.forward(r, http.StatusOK)
		cached.Store(response.Header[votesHeader])
		return response
	})
	p.expectDebit(p.debitAnd(request(record)))
	stale, _ := cached.Load().([]string)
	for _, votes := range [][]string{nil, {"no base64"}, {"AQ=="}, stale} {
		url := p.startRelay(func(relayed) *http.Response {
			return &http.Response{StatusCode: 200, Header: http.Header{votesHeader: votes}}
		})
		p.expectRollback(p.debitAnd(ignore(request(url, p.credit))))
	}
}

// pendingCall: the block ends while its request is on the way.
func pendingCall(p *pair) {
	if !slices.Contains(p.library.has, ambient) {
		return // Another thread does not have the transaction.
	}
	arrived, ended := make(chan struct{}), make(chan struct{})
	arrive := sync.OnceFunc(func() { close(arrived) })
	slow := p.startRelay(func(relayed) *http.Response {
		arrive()
		p.waitFor("the end of the block", ended)
		return nil
	})
	tx := single(p.debit, spawn(ignore(request(slow, p.credit))),
		p.call(func() { p.waitFor("the request", arrived) }))
	p.expectRollback(p.run(try("it", tx), p.call(func() { close(ended) }))["it"])
}

// invalidRequests: a request runs out of time, arrives after the end, or has malformed headers.
func invalidRequests(p *pair) {
	// The handler's framework chooses the status if a statement has failed.
	failures := []int{409, 500, 503}
	var last atomic.Pointer[relayed]
	hurry := p.startRelay(func(r relayed) *http.Response {
		last.Store(&relayed{r.header.Clone(), request("", p.credit).Payload})
		r.header.Set(deadlineHeader, "500")
		return p.forward(r, failures...)
	})
	p.expectRollback(p.debitAnd(request(hurry, p.credit, sql(bankB, "SELECT pg_sleep(600)"))))
	late := last.Load()
	if late == nil {
		p.errorf("the caller has sent no request")
		return
	}
	p.forward(*late, failures...)
	never := request("", p.call(func() { p.errorf("the handler ran with a malformed header") }))
	for _, malformed := range []http.Header{{idHeader: {"no id"}}, {deadlineHeader: {"0"}},
		{deadlineHeader: {"soon"}}, {deadlineHeader: {"5000", "6000"}}} {
		r := relayed{late.header.Clone(), never.Payload}
		maps.Copy(r.header, malformed)
		p.forward(r, http.StatusBadRequest)
	}
	p.awaitFree(bankB)
	p.expectChanges(0, 0)
}

// killedCallee: the callee dies during one call, which rolls back. It has voted in another call,
// which commits.
func killedCallee(p *pair) {
	other := p.newAccount()
	kill := p.call(sync.OnceFunc(func() { p.party.meet(p.callee.driver.Kill) }))
	interrupted := p.call(func() {
		o := p.caller.attemptOnly(single(update(bankA, other, -30),
			ignore(request(p.url, update(bankB, other, 30), kill))))
		p.expect(o, "the transaction whose callee has died", rolledBack...)
	})
	p.expectCommit(p.debitAnd(request(p.url, p.credit), interrupted))
	p.account = other
	p.awaitFree(banks[:]...)
	p.expectChanges(0, 0)
}
