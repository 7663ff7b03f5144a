package txn

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// The limits of a LockWait. The SDK omits anything beyond them, so a deadlock may go undetected.
const (
	// MaxLockSessions and MaxLockHolders limit the lists of a LockWait.
	MaxLockSessions = MaxBranches
	MaxLockHolders  = 16
	// MaxLockText is the longest description of a lock, in bytes.
	MaxLockText = 200
)

// LockWait describes a transaction's wait for a lock at a resource, as observed by one of its
// processes.
type LockWait struct {
	ID ID
	// Resource is where the transaction waits. Lock describes the lock, such as "row (0,1) of
	// acct".
	Resource, Lock string
	// Sessions lists the process's database sessions for the transaction. The session at Resource
	// is the waiting session.
	Sessions []LockSession
	// Holders lists the holders that block the transaction at Resource, starting with the nearest
	// in the lock's queue. If the list is empty, the coordinator asks the resource.
	Holders []LockHolder
	// Ending reports whether the branch is being prepared or committed. Such a transaction has done
	// much work and may have an intent in the log, so other victims are preferred.
	Ending bool
}

// CutLock truncates the description of a lock to fit a [LockWait].
func CutLock(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), MaxLockText)], "")
}

// LockSession identifies a database session by the database's id for it.
type LockSession struct {
	Resource string
	Session  uint32
	// Age is how long the transaction has used the session. Before that, another transaction may
	// have used the session.
	Age time.Duration
}

// LockHolder is a session or a prepared branch. ID is its transaction, if that is known.
type LockHolder struct {
	Session uint32
	ID      ID
}

// Deadlock is the error of a transaction that was rolled back to resolve a deadlock across
// databases. A retry may succeed.
type Deadlock struct {
	// Waits lists the transactions, starting with the victim. Each transaction waits for the next,
	// and the last waits for the first. A single transaction is in a cycle with a backup's lock.
	Waits []LockWait
}

// Error names the transactions, the resources and the locks.
func (d *Deadlock) Error() string {
	if len(d.Waits) == 1 {
		w := d.Waits[0]
		return fmt.Sprintf("deadlock with a backup's lock; %s waits at %s for %s", w.ID, w.Resource,
			cmp.Or(w.Lock, "a lock"))
	}
	var b strings.Builder
	b.WriteString("deadlock over several databases")
	for i, w := range d.Waits {
		lock := w.Lock
		if lock == "" {
			lock = "a lock"
		}
		fmt.Fprintf(&b, "; %s waits at %s for %s, which %s holds", w.ID, w.Resource, lock,
			d.Waits[(i+1)%len(d.Waits)].ID)
	}
	return b.String()
}

// SQLState returns 40P01, the same code as for a deadlock within one database.
func (*Deadlock) SQLState() string { return "40P01" }
