//go:build integration || soak

package clients

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// callerKilled is the outcome of a transfer whose caller has died. It may have committed.
const callerKilled kind = "caller killed"

func TestServiceStorm(t *testing.T) {
	t.Parallel()
	serviceStorm(t, 2, pythonClient, typeScript)
}

// service is a library in the storm.
type service struct {
	drivers *drivers
	library *library
	// trial and url change when the process restarts.
	trial *trial
	url   string
}

// stormServices returns two processes of Go, and each library that can call and be called.
func stormServices(t *testing.T, languages []*language) []*service {
	services := []*service{{drivers: goDrivers(t), library: goLibrary},
		{drivers: goDrivers(t), library: goLibrary}}
	for _, language := range languages {
		d := &drivers{t: t, language: language}
		for _, l := range language.libraries {
			if slices.Contains(l.has, callsServices) && slices.Contains(l.has, servesCalls) {
				services = append(services, &service{drivers: d, library: l})
			}
		}
	}
	return services
}

// serviceStorm runs rounds of concurrent transfers between services. Every second round kills one.
func serviceStorm(t *testing.T, rounds int, languages ...*language) {
	const transfersPerRound = 16
	w, services := newWorld(t), stormServices(t, languages)
	c, s := w.newTrial(goLibrary, nil, nil, hang), &storm{outcomes: map[string]outcome{}}
	for range 48 {
		s.accounts = append(s.accounts, c.newAccount())
	}
	random, good := rand.New(rand.NewPCG(testmain.Seed(), 0)), 0
	// On a busy machine many transfers time out, so enough commits can take more rounds.
	minCommits := rounds * transfersPerRound / 8
	for round := range 5 * rounds {
		if round >= rounds && good >= minCommits || c.failure() != nil {
			break
		}
		for _, v := range services {
			v.trial = w.newTrial(v.library, v.drivers.get(t, v.library), nil, hang)
			v.trial.settings.Registered = true
			v.url = v.trial.startService()
			// A call without a URL reaches no client, so its ignored error would commit a debit.
			if err := v.trial.failure(); err != nil {
				t.Fatalf("start the service of %s: %v\n%s", v.library.name, err,
					v.trial.driver.Tail())
			}
		}
		var transfers sync.WaitGroup
		for i := range transfersPerRound {
			transfers.Go(s.drawCall(c, services, random, round%2 == 1 && i == 0))
		}
		transfers.Wait()
		good = s.check(c)
	}
	if err := c.failure(); err != nil {
		t.Error(err)
	}
	if good < minCommits || good == len(s.outcomes) {
		t.Errorf("%d of %d transfers committed", good, len(s.outcomes))
	}
	t.Logf("clients: %d services kept the sum over %d transfers, of which %d committed",
		len(services), len(s.outcomes), good)
}

// drawCall returns a random transfer. One service debits, and calls another for the credit. That
// one calls a third for the entry in the ledger.
func (s *storm) drawCall(c *trial, services []*service, random *rand.Rand, kills bool) func() {
	pick := func() *service { return services[random.IntN(len(services))] }
	account := func() string { return s.accounts[random.IntN(len(s.accounts))] }
	chain, name, amount := []*service{pick(), pick(), pick()}, newName(), 1+random.IntN(20)
	entry := "INSERT INTO ledger VALUES ('" + name + "')"
	work := [][]step{{update(bankA, account(), -amount), sql(bankA, entry)},
		{update(bankB, account(), amount)}, {sql(bankB, entry)}}

	faulty, url := random.IntN(len(chain)), chain[1].url
	at := work[faulty][0].At
	var fault []step
	switch n := random.IntN(12); {
	case kills:
		fault = []step{c.call(chain[random.IntN(len(chain))].trial.driver.Kill)}
	case n < 3:
		fault = [][]step{{fail}, {ignore(sql(at, "SELECT 1/0"))},
			{sql(at, "INSERT INTO conflict DEFAULT VALUES")}}[n]
	case n == 3:
		callee := url
		url = c.startRelay(func(r relayed) *http.Response {
			_, _ = c.deliver(callee, r) // The reply is lost either way.
			return nil
		})
	}
	stepsOf := func(i int, call ...step) []step {
		if i == faulty {
			call = slices.Insert(call, random.IntN(len(call)+1), fault...)
		}
		return append(work[i], call...)
	}
	call := request(url, stepsOf(1, request(chain[2].url, stepsOf(2)...))...)
	// The branches of a killed caller stay prepared until this timeout.
	tx := single(stepsOf(0, ignore(call))...).within(2 * shortTimeout)
	return func() {
		caller := chain[0].trial
		outcomes, err := caller.send(try("it", tx))
		o := outcomes["it"]
		if err != nil && testmain.Poll(c.limit, caller.driver.Ended) {
			o, err = outcome{Kind: callerKilled}, nil
		}
		c.must(err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.outcomes[name] = o
	}
}
