package console

import (
	"context"
	"errors"
	"time"
)

// Outboxes reaches the messages that wait in the databases. It is safe for concurrent use.
type Outboxes interface {
	// List returns an entry for each resource, by name. A database that has not answered by the
	// deadline of ctx has an entry with an error. The caller must not change the result.
	List(ctx context.Context) ([]Outbox, error)
	// FindDead returns a dead message with its group, or [ErrNotDead].
	FindDead(ctx context.Context, resource string, id int64) (DeadGroup, error)
	// ChangeDead carries a change out for the operator of ctx, and returns how many messages it has
	// changed. The change and its audit entry are durable when it returns nil. Other errors than
	// [ErrNotDead] say what they mean for the data.
	ChangeDead(ctx context.Context, resource string, c DeadChange) (int, error)
}

// ErrNotDead is returned for a message that is not among the dead ones. Nothing was changed.
var ErrNotDead = errors.New("this message is not dead, or no longer there: it may have been sent " +
	"again or dropped; nothing was changed")

// OutboxState says what is known about the outbox of a resource.
type OutboxState uint8

// The states.
const (
	// OutboxRead: the database has answered.
	OutboxRead OutboxState = iota + 1
	// OutboxMissing: the database is not set up for messages.
	OutboxMissing
	// OutboxUnsupported: the resource is not a PostgreSQL database that gavel writes to.
	OutboxUnsupported
	// OutboxRemote: only a sidecar has the address of the database.
	OutboxRemote
	// OutboxDenied: the coordinator's role may not read the outbox.
	OutboxDenied
	// OutboxUnreachable: the database has not answered, or with another error.
	OutboxUnreachable
)

// String returns the word for the state.
func (s OutboxState) String() string {
	return [...]string{"", "read", "missing", "unsupported", "remote", "denied", "unreachable"}[s]
}

// Outbox is what waits in the database of a resource.
type Outbox struct {
	Resource string
	State    OutboxState
	// Err is set for [OutboxDenied] and [OutboxUnreachable].
	Err error
	// SetupCommand grants the coordinator's role its access. It is set for [OutboxDenied].
	SetupCommand string

	Topics []Topic
	// Dead and Failing are the oldest of each topic.
	Dead, Failing []Message
	// HasMoreTopics and HasMoreFailures report which limits were reached. With the second, the
	// numbers of failing and dead messages are lower bounds.
	HasMoreTopics, HasMoreFailures bool
	// HasRelay reports whether any process sends the messages, and HasBrokers whether this one can.
	HasRelay, HasBrokers bool
	// Unrouted are the topics for which this process has no broker, although it has brokers.
	Unrouted map[string]bool
}

// Topic counts the messages of a topic.
type Topic struct {
	Name string
	// Between Waiting and MaxWaiting messages wait. The two are equal if all were counted.
	Waiting, MaxWaiting int
	// Age is for how long the first one has waited.
	Age time.Duration
	// Failing counts the waiting messages that were tried before.
	Failing, Dead int
}

// Message was tried and not sent. It has neither payload nor headers, which may be secret.
type Message struct {
	ID int64
	// UUID is the id that the broker is sent.
	UUID, Topic, Key, Error string
	Attempts, PayloadBytes  int
	// Age is the time since it was written, and NextIn the time until its next attempt.
	Age, NextIn time.Duration
	IsDead      bool
}

// DeadGroup is a dead message, with the later dead messages of its topic.
type DeadGroup struct {
	First Message
	// Count includes the first, and Last is the highest id.
	Count int
	Last  int64
}

// DeadChange retries or drops a dead message.
type DeadChange struct {
	// ID and UUID name the message.
	ID   int64
	UUID string
	// Drop removes the message. Otherwise it is sent again.
	Drop bool
	// Last, if above ID, extends a retry to the group of the message, up to this id.
	Last int64
}
