package txn

import "time"

const (
	// MaxWaitingSessions limits the sessions of a [Waiting].
	MaxWaitingSessions = 20
	// MaxStatementLen limits the statement of a [WaitingSession], in characters.
	MaxStatementLen = 200
)

// Waiting describes the sessions that wait for a transaction's prepared branches at one resource.
type Waiting struct {
	Resource string
	// Total is the number of waiting sessions, including sessions that wait for other waiting
	// sessions.
	Total int
	// Sessions lists the sessions that have waited longest, at most MaxWaitingSessions.
	Sessions []WaitingSession
	// Unknown explains why the resource cannot report its waiting sessions. It is empty otherwise.
	Unknown string
}

// WaitingSession is a database session that waits for locks.
type WaitingSession struct {
	// Session is the database's name for the session, such as "pid 4711".
	Session string
	// User and Application identify the session's client. Application may be empty.
	User, Application string
	// Statement is the start of the session's statement, or the database's placeholder for it.
	Statement string
	// Since is how long the session has waited.
	Since time.Duration
}
