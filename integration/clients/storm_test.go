//go:build integration || soak

package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestStorm(t *testing.T) {
	t.Parallel()
	storms(t, 200, pythonClient.withOnly(sampledLibraries), typeScript.withOnly(sampledLibraries))
}

// storms has all libraries of a language transfer between the same few accounts, with failures.
// Each transfer also writes its name into a ledger at both banks.
func storms(t *testing.T, transfers int, languages ...*language) {
	w := newWorld(t)
	for _, language := range languages {
		t.Run(language.name, func(t *testing.T) { w.runStorm(t, language, transfers) })
	}
}

// runStorm runs each disturbance in parallel with the transfers.
func (w *world) runStorm(
	t *testing.T, language *language, transfers int, disturbances ...func(*storm),
) {
	d := &drivers{t: t, language: language}
	var trials []*trial
	for _, l := range language.libraries {
		if !w.suits(l) {
			continue
		}
		for _, isPlain := range []bool{false, true} {
			c := w.newTrial(l, d.get(t, l), nil, hang)
			c.settings.PlainCommit = isPlain
			c.front.allowsPrefetch.Store(true)
			t.Cleanup(func() { c.front.allowsPrefetch.Store(false) })
			// A driver starts its libraries one at a time, at their first program. During the
			// storm, the last library would wait for all others within one time limit.
			_, err := c.send(try("start"))
			c.must(err)
			trials = append(trials, c)
		}
	}
	s := &storm{outcomes: map[string]outcome{}}
	for range 24 {
		s.accounts = append(s.accounts, trials[0].newAccount())
	}
	var workers sync.WaitGroup
	defer workers.Wait() // A disturbance can end the test.
	n := len(trials)
	for i := range n {
		random := rand.New(rand.NewPCG(testmain.Seed(), uint64(i)))
		workers.Go(func() {
			for done := i; done < transfers && trials[i].failure() == nil; done += n {
				s.transfer(trials[i], random)
			}
		})
	}
	for _, disturb := range disturbances {
		disturb(s)
	}
	workers.Wait()
	good := s.check(trials[0])
	for _, c := range trials {
		if err := c.failure(); err != nil {
			t.Errorf("%s: %v", c.library.name, err)
		}
		c.front.handlers.Clear()
	}
	if good < transfers/4 || good == transfers {
		t.Errorf("%d of %d transfers committed", good, transfers)
	}
	t.Logf("clients: %s kept the sum over %d transfers, of which %d committed",
		language.name, len(s.outcomes), good)
}

type storm struct {
	accounts []string

	mu       sync.Mutex
	outcomes map[string]outcome
}

// transfer makes a random one. Every tenth locks its rows in the opposite order.
func (s *storm) transfer(c *trial, random *rand.Rand) {
	name, amount := newName(), 1+random.IntN(20)
	account := func() string { return s.accounts[random.IntN(len(s.accounts))] }
	steps := []step{update(bankA, account(), -amount), update(bankB, account(), amount)}
	if random.IntN(10) == 0 {
		slices.Reverse(steps)
	}
	for _, bank := range banks {
		steps = append(steps, sql(bank, "INSERT INTO ledger VALUES ('"+name+"')"))
	}
	at := banks[random.IntN(2)]
	kill := []step{sql(at, "SET LOCAL application_name = '"+name+"'"),
		c.call(func() { c.killSession(at, name) })}
	faults := [][]step{{fail}, {sql(at, "SELECT 1/0")}, {ignore(sql(at, "SELECT 1/0"))}, kill,
		{sql(at, "SELECT refuse('40001')")}, {ignore(commit(at))}, {ignore(rollback(at))},
		{ignore(nested(at, update(at, account(), 7), fail))}}
	if i := random.IntN(2 * len(faults)); i < len(faults) {
		steps = slices.Insert(steps, random.IntN(len(steps)+1), faults[i]...)
	}
	tx := transaction(steps...)
	if c.settings.PlainCommit && steps[0].At == bankA {
		tx = single(slices.Insert(steps, 1, join(bankB))...)
	}
	tx.Retries = random.IntN(2)
	outcomes, err := c.send(try("it", tx))
	if err != nil {
		c.errorf("%w\n%s", err, c.driver.Tail())
		return
	}
	o := outcomes["it"]
	o.Message = fmt.Sprintf("%s: %s", c.library.name, o.Message)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcomes[name] = o
}

func (c *trial) readLedger(bank string) []string {
	const query = `SELECT transfer FROM ledger`
	if m := c.mysql[bank]; m != nil {
		written, err := readUncommitted(c.t.Context(), m, query)
		c.must(err)
		return written
	}
	rows, _ := c.admin[bank].Query(c.t.Context(), query)
	written, err := pgx.CollectRows(rows, pgx.RowTo[string])
	c.must(err)
	return written
}

// check compares outcomes, ledgers and the sum, and returns how many transfers have committed.
func (s *storm) check(c *trial) (good int) {
	sum, entries := 0, map[string]int{}
	for _, bank := range banks {
		// The lock waits for branches that are still prepared.
		c.exec(bank, `SELECT 1 FROM acct WHERE id = ANY($1) FOR UPDATE`, s.accounts)
		sum += c.number(bank, `SELECT sum(bal) FROM acct WHERE id = ANY($1)`, s.accounts)
		for _, name := range c.readLedger(bank) {
			entries[name]++
		}
	}
	if want := 2 * start * len(s.accounts); sum != want {
		c.errorf("the sum is %d, want %d", sum, want)
	}
	for name, o := range s.outcomes {
		if o.Kind == ok && entries[name] == 2 {
			good++
		} else if o.Kind == callerKilled && entries[name] != 1 {
			continue
		} else if !slices.Contains(rolledBack, o.Kind) || entries[name] != 0 {
			c.errorf("transfer %s is in %d ledgers, and ended with %+v", name, entries[name], o)
		}
	}
	return good
}
