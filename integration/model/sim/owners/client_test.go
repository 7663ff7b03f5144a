package owners

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txn"
)

// client runs transactions, one after the other. It knows the addresses of all coordinators, and
// goes on to the next one if one has no answer.
type client struct {
	w    *world
	name string
	// at is the coordinator that it asks first.
	at int
}

// errStandby is the answer of a process that does not own the log.
var errStandby = errors.New("owners: not the owner of the log")

// patience is how long a client waits for one answer.
const patience = time.Second

// run makes the client's transactions.
func (c *client) run() {
	for n := range c.w.opt.perClient {
		d := c.w.roll(c.name + " thinks")
		if until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.think))) != nil {
			return
		}
		c.once(fmt.Sprint(c.name, " begins ", n))
	}
}

// once runs a transaction. With an idempotency key it is repeated until it is committed, also after
// the death of the client: it must not happen twice.
func (c *client) once(name string) {
	d, key := c.w.roll(name), ""
	if d.some(c.w.opt.keys) {
		key = name
	}
	for range 3 {
		if c.transfer(d, key) && !d.some(300) || key == "" {
			return
		}
		d = c.w.roll(name)
	}
}

// call asks one coordinator.
func call[T any](
	c *client, at int, what string, do func(context.Context, *coordinator.Coordinator) (T, error),
) (T, error) {
	ctx, cancel := context.WithTimeout(c.w.ctx, patience)
	defer cancel()
	p := c.w.procs[at]
	return carry(ctx, c.w, p.toClients(), fmt.Sprint(c.name, p.name, what), func() (T, error) {
		owner := p.now().owner()
		if owner == nil {
			var none T
			return none, errStandby
		}
		// The server counts the time from the arrival of the request.
		served, cancel := context.WithTimeout(c.w.ctx, patience)
		defer cancel()
		return do(served, owner)
	})
}

// askAll asks one coordinator after the other until one has an answer that done accepts. It returns
// false if the world ends before, or the client dies.
func askAll[T any](
	c *client, what string, done func(T, error) bool,
	do func(context.Context, *coordinator.Coordinator) (T, error),
) bool {
	for pause := 10 * time.Millisecond; c.w.ctx.Err() == nil; pause = min(2*pause, time.Second) {
		for range c.w.procs {
			res, err := call(c, c.at, what, do)
			if done(res, err) {
				return true
			}
			c.at = (c.at + 1) % len(c.w.procs)
		}
		d := c.w.roll(c.name + " waits")
		if c.w.fails(d, c.w.opt.die) {
			c.w.count(dead)
			return false
		}
		_ = until(c.w.ctx, time.Now().Add(d.upTo(pause)))
	}
	return false
}

// transfer is one transaction over some banks. It reports whether the client knows that it is
// committed.
func (c *client) transfer(d dice, key string) bool {
	var names []string
	for _, i := range d.Perm(len(c.w.banks))[:2] {
		names = append(names, c.w.banks[i].name)
	}
	var begun txn.Begun
	r := txn.BeginRequest{Resources: names, Key: key}
	if !askAll(c, "begin", func(b txn.Begun, err error) bool { begun = b; return err == nil },
		func(ctx context.Context, o *coordinator.Coordinator) (txn.Begun, error) {
			return o.Begin(ctx, r)
		}) {
		return false
	}
	e := c.w.begun(begun, key)
	if begun.Existing != nil {
		c.w.count(existing)
		return c.w.told(e, *begun.Existing, nil) && begun.Existing.Outcome == txn.OutcomeCommitted
	}
	commit := txn.CommitRequest{ID: begun.ID, Ack: txn.AckLevel(d.IntN(2))}
	announced := make(chan struct{})
	if d.some(c.w.opt.announce) {
		commit.Ack = txn.AckDecided
		at, intent := c.at, commit
		intent.Intent = true
		c.w.join.Go(func() {
			defer close(announced)
			_, _ = call(c, at, "announce",
				func(ctx context.Context, o *coordinator.Coordinator) (txn.Result, error) {
					return o.Commit(ctx, intent)
				})
		})
	} else {
		close(announced)
	}
	if d.some(c.w.opt.slow) {
		// Another process may take the log over meanwhile, and end the transaction.
		_ = until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.timeout)))
	}
	commit.Votes = c.prepare(begun, d)
	if c.w.fails(d, c.w.opt.die) {
		c.w.count(dead)
	} else {
		c.settle(e, commit)
	}
	<-announced
	return c.w.ledger.committed(e)
}

// prepare does the work of the branches. Some votes are left to the coordinator, and some PREPAREs
// arrive long after the client has given them up.
func (c *client) prepare(b txn.Begun, d dice) (votes []txn.BranchVote) {
	for _, x := range b.Branches {
		bank := c.w.bank(x.Resource)
		_ = until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.latency)))
		switch {
		case c.w.fails(d, c.w.opt.refuse):
			c.w.count(refused)
			votes = append(votes, txn.BranchVote{Branch: x.Branch, Vote: txn.VoteNo})
		case c.w.fails(d, c.w.opt.late):
			c.w.count(zombie)
			time.AfterFunc(d.upTo(5*time.Second), func() { bank.prepare(x.Name, 0) })
		default:
			v := bank.prepare(x.Name, x.Owner.Right)
			if v.Right != 0 {
				c.w.count(owned)
			}
			if !d.some(100) {
				votes = append(votes, v)
			}
		}
	}
	return votes
}

// settle repeats the Commit until there is a final answer.
func (c *client) settle(e *entry, r txn.CommitRequest) {
	r.Votes = slices.Clone(r.Votes)
	askAll(c, "commit", func(res txn.Result, err error) bool { return c.w.told(e, res, err) },
		func(ctx context.Context, o *coordinator.Coordinator) (txn.Result, error) {
			return o.Commit(ctx, r)
		})
}

// wonder asks any coordinator what became of somebody's transaction: one that was deposed, too.
func (c *client) wonder() {
	for n := 0; c.w.ctx.Err() == nil && !c.w.healed.Load(); n++ {
		d := c.w.roll(c.name + " wonders")
		_ = until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.think)))
		e := c.w.ledger.any(d)
		if e == nil {
			continue
		}
		res, err := call(c, d.IntN(len(c.w.procs)), "outcome",
			func(ctx context.Context, o *coordinator.Coordinator) (txn.Result, error) {
				return o.Outcome(ctx, e.id)
			})
		c.w.told(e, res, err)
	}
}
