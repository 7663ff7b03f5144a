package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// maxWaitersShown is how many waiters of each lock a page lists.
const maxWaitersShown = 10

// Locks reads the named locks. It is safe for concurrent use.
type Locks interface {
	// LockQueues returns locks that are held, by name, with their waiters.
	LockQueues(context.Context, txn.LockQueueRequest) ([]txn.LockQueue, error)
	// CountLocks returns how many locks are held, and how many callers wait for one.
	CountLocks(context.Context) (held, waiting int, err error)
}

// locksPage is the body of the page with the named locks.
type locksPage struct {
	txn.LockQueueRequest

	// Held and Waiting count all locks and waiters, whatever the filter is.
	Held, Waiting int
	Locks         []txn.LockQueue
	// Next is the page with the following names, or empty.
	Next string
}

// IsFiltered reports whether some locks are not selected.
func (p locksPage) IsFiltered() bool { return p.Prefix != "" || p.OnlyContended || p.After != "" }

// Command lists the locks in a terminal.
func (p locksPage) Command() string {
	if p.Prefix == "" {
		return shellCommand("gavel", "lock", "ls")
	}
	return shellCommand("gavel", "lock", "ls", "--", p.Prefix)
}

func (p locksPage) urlAfter(name string) string {
	q := url.Values{"after": {name}}
	if p.Prefix != "" {
		q.Set("prefix", p.Prefix)
	}
	if p.OnlyContended {
		q.Set("waiting", "1")
	}
	return "/console/locks?" + q.Encode()
}

func (c *Console) showLocks(r *http.Request) (view, error) {
	if c.cfg.Locks == nil {
		return view{}, errNotFound
	}
	q := r.URL.Query()
	// One lock more than a page shows that there is another page.
	p := locksPage{LockQueueRequest: txn.LockQueueRequest{Prefix: q.Get("prefix"),
		After: q.Get("after"), OnlyContended: q.Get("waiting") != "", Limit: pageSize + 1,
		MaxWaiters: maxWaitersShown}}
	var err error
	if p.Locks, err = c.cfg.Locks.LockQueues(r.Context(), p.LockQueueRequest); err == nil {
		p.Held, p.Waiting, err = c.cfg.Locks.CountLocks(r.Context())
	}
	if err != nil {
		return view{}, wire.Status(err)
	}
	if len(p.Locks) > pageSize {
		p.Locks = p.Locks[:pageSize]
		p.Next = p.urlAfter(p.Locks[pageSize-1].Name)
	}
	return view{Title: "Locks", Section: "Locks", Template: "locks", Body: p}, nil
}
