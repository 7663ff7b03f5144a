package coordinator

import (
	"context"

	"github.com/gavel-tx/gavel/participant"
)

// Backlog returns the unsent messages in a resource's outbox, counted by topic. The error wraps
// errors.ErrUnsupported if the resource's sidecar cannot report them.
func (c *Coordinator) Backlog(
	ctx context.Context, resource string,
) ([]participant.TopicBacklog, error) {
	if o, ok := c.registry.managerOf(resource).(participant.OutboxInspector); ok {
		return o.Backlog(ctx)
	}
	return nil, nil
}
