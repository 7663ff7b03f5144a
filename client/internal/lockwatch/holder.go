package lockwatch

import (
	"fmt"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// holder describes the session that holds a contended lock. The zero value means no holder.
type holder struct {
	text string
	// isSameTx is true if the waiting transaction holds the lock itself, and so can never get it.
	isSameTx bool
}

// watchedBranch is a branch at PostgreSQL.
type watchedBranch interface {
	Watch() *Watch
	// RunIfIdle runs f with the connection, if that is idle within the branch.
	RunIfIdle(f func())
}

// chooseHolder picks the blocker to report: this transaction if it is anywhere in the lock queue,
// or else the lock's holder. If the blocker is a branch in this process, its Watch is returned too.
func (w *Watch) chooseHolder(all []pgbranch.Blocker, p client.Peers) (holder, *Watch) {
	if len(all) == 0 {
		return holder{}, nil
	}
	for _, b := range all {
		for _, peer := range p.Branches {
			p, ok := peer.(watchedBranch)
			if !ok || p.Watch() == nil || !p.Watch().hasBackend(w.socket, b.PID) {
				continue
			}
			return holder{fmt.Sprintf("another call of this transaction holds %s, at %s, until "+
				"the transaction ends", describeLock(b), p.Watch().resource), true}, p.Watch()
		}
		if !b.ID.IsZero() && b.ID == p.ID {
			return holder{"another call of this transaction holds " + describeLock(b) +
				" until the " +
				"transaction ends", true}, nil
		}
	}
	last := all[len(all)-1]
	name, err := txn.ParseName(last.Prepared)
	switch {
	case err == nil:
		return holder{text: fmt.Sprintf("transaction %s holds %s, and is prepared (%s)", name.ID(),
			describeLock(last), name)}, nil
	case last.PID == 0:
		return holder{text: fmt.Sprintf("the prepared transaction %q holds %s", last.Prepared,
			describeLock(last))}, nil
	}
	return holder{text: fmt.Sprintf("a session of the database holds %s (pid %d, application_name "+
		"%q)", describeLock(last), last.PID, last.Application)}, nil
}

// describeLock names the lock for a message. A wait for a row shows up as a wait for the
// transaction that changed the row.
func describeLock(b pgbranch.Blocker) string {
	if b.Lock == "transactionid" || b.Lock == "tuple" {
		return "the row"
	}
	return "the lock"
}
