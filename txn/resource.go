package txn

import "time"

// ResourceMode is the operating mode of a resource, which an operator sets.
type ResourceMode uint8

// The modes of a resource.
const (
	// ResourceNormal means that transactions may use the resource.
	ResourceNormal ResourceMode = iota
	// ResourceDraining rejects new branches. Transactions that already have a branch at the
	// resource continue.
	ResourceDraining
	// ResourcePaused rejects new branches, and starts no more calls to the resource. Decided
	// branches wait. Transactions that need the resource's vote roll back at their timeout.
	ResourcePaused
)

// String returns the mode's name in lists and messages.
func (m ResourceMode) String() string { return [...]string{"normal", "draining", "paused"}[m] }

// ResourceInfo is the state of a resource, for operators.
type ResourceInfo struct {
	Name, Kind string
	Mode       ResourceMode
	// Up reports whether the last listing of the resource's prepared branches succeeded. Problem
	// explains why the listing failed, or why transactions cannot use the resource.
	Up      bool
	Problem string
	// Prepared is the number of prepared transactions on the resource's server. PreparedLimit is
	// the server's limit, or zero for no limit.
	Prepared, PreparedLimit int
	// PreparedPeak is the highest value of Prepared during the period Watched, or 0 if the server
	// has no limit. The coordinator samples Prepared many times a second.
	PreparedPeak int
	Watched      time.Duration
	// InDoubt is the number of this coordinator's prepared branches. Oldest is the age of the
	// oldest such branch.
	InDoubt int
	Oldest  time.Duration
	// Pending is the number of decided branches that the resource has not finished yet.
	Pending int
	// Foreign is the number of prepared transactions that do not belong to this coordinator.
	Foreign int
	// OtherLogs describes the other logs that use the resource, and the consequences. It is empty
	// if there are none.
	OtherLogs string
	// Loss describes the commits that failovers have lost, or may have lost. It is cleared when an
	// operator acknowledges the loss.
	Loss string
}
