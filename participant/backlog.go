package participant

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The limits of [OutboxInspector.Backlog].
const (
	MaxBacklogTopics = 100
	MaxBacklogCount  = 100_000
)

// OutboxInspector is implemented by resources that keep messages for brokers.
type OutboxInspector interface {
	// Backlog returns the topics that have undelivered messages, or none if the resource has no
	// outbox. It returns at most [MaxBacklogTopics], preferring topics with dead messages and then
	// topics with the longest wait.
	//
	// Backlog changes nothing, is safe for concurrent use, and returns when ctx is cancelled. The
	// error wraps errors.ErrUnsupported if the resource cannot report a backlog.
	Backlog(ctx context.Context) ([]TopicBacklog, error)
}

// TopicBacklog is the part of a topic that has not reached its broker.
type TopicBacklog struct {
	Topic string
	// Waiting counts the messages still to be sent. Dead counts the messages that need a retry by
	// an operator. Each count is capped at [MaxBacklogCount] across all topics.
	Waiting, Dead int
	// Oldest is how long the oldest message has waited. DeadFor is the time since the first message
	// was marked dead.
	Oldest, DeadFor time.Duration
}

// ErrUnsentMessages is wrapped by the error of [CheckOutboxEmpty] for an outbox with messages.
var ErrUnsentMessages = errors.New("the outbox has unsent messages")

// CheckOutboxEmpty returns nil if r has no waiting or dead messages, or has no outbox to inspect.
// The error wraps [ErrUnsentMessages], or says why the outbox cannot be read.
func CheckOutboxEmpty(ctx context.Context, r Resource) error {
	inspector, ok := r.(OutboxInspector)
	if !ok {
		return nil
	}
	topics, err := inspector.Backlog(ctx)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err != nil || len(topics) == 0 {
		return err
	}
	var waiting, dead int
	for _, t := range topics {
		waiting, dead = waiting+t.Waiting, dead+t.Dead
	}
	return fmt.Errorf("%w (%d waiting, %d dead)", ErrUnsentMessages, waiting, dead)
}
