package txn

import "time"

// ResourceMode is what an operator lets a resource do.
type ResourceMode uint8

// The modes of a resource.
const (
	// ResourceNormal: transactions may use the resource.
	ResourceNormal ResourceMode = iota
	// ResourceDraining: no transaction gets a new branch there, and those that have one go on.
	ResourceDraining
	// ResourcePaused: nothing is sent to the resource either, but for calls that are under way.
	// Decided branches wait, and transactions that need its vote roll back at their timeout.
	ResourcePaused
)

// String returns the mode as lists and messages have it.
func (m ResourceMode) String() string { return [...]string{"normal", "draining", "paused"}[m] }

// ResourceInfo is the state of a resource, for operators.
type ResourceInfo struct {
	Name, Kind string
	Mode       ResourceMode
	// Up reports whether the last listing of its prepared branches succeeded. Problem is why it did
	// not, or why transactions cannot use the resource.
	Up      bool
	Problem string
	// Prepared is the number of prepared transactions on its server, of PreparedLimit that it
	// allows; zero means no limit.
	Prepared, PreparedLimit int
	// PreparedPeak is the highest Prepared that the coordinator has seen in the time of Watched, or
	// 0 without a limit. It looks many times a second.
	PreparedPeak int
	Watched      time.Duration
	// InDoubt is the number of prepared branches of this coordinator, and Oldest the age of the
	// oldest.
	InDoubt int
	Oldest  time.Duration
	// Pending is the number of decided branches that the resource has still to end.
	Pending int
	// Foreign is the number of its prepared transactions that are not of this coordinator.
	Foreign int
	// OtherLogs says which other logs work there, and what that means. It is empty if none does.
	OtherLogs string
	// Loss says which commits its failovers have lost, or may have lost, until an operator
	// acknowledges that.
	Loss string
}
