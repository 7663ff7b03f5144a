package participant

import (
	"context"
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
