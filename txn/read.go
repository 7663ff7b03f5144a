package txn

// The limits of a consistent read.
const (
	// MaxReadResources limits the databases of one read.
	MaxReadResources = MaxBranches
	// MaxRunning is the maximum number of running transactions in a [Snapshot].
	MaxRunning = 10_000
)

// ReadStart requests the token of a consistent read across databases.
type ReadStart struct {
	// Resources names 1 to [MaxReadResources] databases. A read of one database needs a token only
	// if the read is strict, because the database may not have applied a decided transaction yet.
	Resources []string
	// Hold prevents transactions from committing at only some of the resources. The hold lasts from
	// the response until the read is checked, and at most one second.
	Hold bool
}

// ReadCheck asks whether snapshots are consistent with each other.
type ReadCheck struct {
	// Token must have been issued before any of the snapshots was opened. The coordinator rejects
	// the token if it no longer knows what has happened since. In that case, get a new token and
	// reopen all snapshots.
	Token string
	// Snapshots has one snapshot for each resource. An empty list cancels the read and its hold.
	Snapshots []Snapshot
	// Strict requires the snapshots to include every transaction that was decided before the token
	// was issued. If they include a transaction, they must also include every transaction that was
	// decided before it.
	Strict bool
}

// Snapshot describes the transactions that are visible to a database session, by their transaction
// numbers. These transactions had ended when the snapshot was opened.
type Snapshot struct {
	Resource string
	Identity Identity
	Timeline uint32
	// All transactions with a number below Min have ended. Transactions with a number of Max or
	// higher are invisible. Running lists the transactions in between that had not ended, in
	// ascending order.
	Min, Max uint64
	Running  []uint64
}
