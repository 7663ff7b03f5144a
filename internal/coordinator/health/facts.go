package health

import (
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Role states whether a process owns its log.
type Role string

// The roles of a process.
const (
	// RoleNone means that the process has not opened its log, or does not respond.
	RoleNone    Role = ""
	RoleOwner   Role = "owner"
	RoleStandby Role = "standby"
)

// Facts is a snapshot of a coordinator's state, and the input of [Evaluate].
type Facts struct {
	Now  time.Time
	Role Role
	// NoAnswer is the error of a remote caller that could not reach the coordinator.
	NoAnswer string
	Log      Log
	// IsDraining is set once a shutdown was requested.
	IsDraining bool
	// Running counts active transactions. Heuristic counts transactions that await an operator.
	Running, Heuristic int
	// Transactions holds the oldest running transactions and the oldest heuristic transactions.
	Transactions []txn.Result
	Resources    []Resource
	Traffic      Traffic
	Failures     []Failure
	Certificates []Certificate
	// Standbys counts the standbys that watch this owner. LostStandbys has the time since each lost
	// standby was last connected, by address.
	Standbys     int
	LostStandbys map[string]time.Duration
	// Flags name the coordinator's databases for the commands that connect to them.
	Flags []string
}

// Log is the state of the coordinator's log. Each string describes a problem, or is empty.
type Log struct {
	// Stopped is why no transaction can be decided. StoppedFor is the duration, or zero if unknown.
	Stopped    string
	StoppedFor time.Duration
	// Missing is why the next start would not find the log.
	Missing string
	// Full is why the log rejects new transactions.
	Full string
	// Unreadable is why a standby cannot read the log.
	Unreadable string
	// Keys counts the retained idempotency keys, and MaxKeys is their limit. KeyFault is why key
	// lookups fail.
	Keys, MaxKeys int
	KeyFault      string
}

// Resource is the state of a database or service.
type Resource struct {
	Name string           `json:"name"`
	Mode txn.ResourceMode `json:"-"`
	// Up reports whether the resource is available. Problem is why the resource is unusable, and
	// DownFor is for how long. Before the first response, neither Up nor Problem is set.
	Up      bool          `json:"up"`
	Problem string        `json:"problem,omitempty"`
	DownFor time.Duration `json:"-"`
	// Fix corrects Problem, if Problem is a failed set-up check.
	Fix string `json:"fix,omitempty"`
	// IsReplaced is set if the address leads to a database other than the registered database.
	IsReplaced bool `json:"-"`
	// RecoveredFor is the time since the last outage ended, or zero if there was none.
	RecoveredFor time.Duration `json:"-"`
	// Prepared counts the server's prepared transactions. Limit is the maximum, or zero for none.
	Prepared int `json:"prepared"`
	Limit    int `json:"prepared_limit"`
	// InDoubt counts the branches of this log that have stayed prepared for longer than a commit
	// takes. Oldest is the age of the oldest of them.
	InDoubt int           `json:"in_doubt"`
	Oldest  time.Duration `json:"-"`
	// Blocking describes the sessions that wait for the InDoubt branches.
	Blocking Blocking `json:"-"`
	// Manual counts the branches that only an operator can finish, and ManualWhy says why.
	Manual    int    `json:"-"`
	ManualWhy string `json:"-"`
	// ManualID is the transaction that ManualWhy describes, or zero.
	ManualID txn.ID `json:"-"`
	// Undecided counts the Manual branches whose decision may have been lost with an adopted log.
	Undecided int `json:"-"`
	// Foreign counts the prepared transactions of other programs or logs. ForeignFor is how long
	// the count has been above zero.
	Foreign    int           `json:"-"`
	ForeignFor time.Duration `json:"-"`
	// OtherLogs describes other logs that use the resource. Loss describes data lost in failovers.
	OtherLogs string `json:"-"`
	Loss      string `json:"-"`
	// Server is equal for the databases of one server. ConnectionShortage describes why the server
	// may run out of connections, or is empty.
	Server             string `json:"-"`
	ConnectionShortage string `json:"-"`
	// CanHaveOutbox is set for a writable PostgreSQL resource. If IsOutboxKnown is set, Topics
	// lists the backlog. OutboxProblem is why the outbox of a reachable resource cannot be read.
	CanHaveOutbox bool    `json:"-"`
	IsOutboxKnown bool    `json:"outbox_known"`
	Topics        []Topic `json:"topics,omitempty"`
	OutboxProblem string  `json:"-"`
}

// Topic is the backlog of one topic in an outbox.
type Topic struct {
	Name    string `json:"name"`
	Waiting int    `json:"waiting"`
	Dead    int    `json:"dead"`
	// Oldest is the longest wait. DeadFor is the time since the first message was marked dead.
	Oldest  time.Duration `json:"-"`
	DeadFor time.Duration `json:"-"`
}

// Certificate is a TLS certificate that the process uses.
type Certificate struct {
	// Setting is the setting that configures the certificate: tls-cert or tls-ca.
	Setting string
	Expiry  time.Time
}
