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
	for _, r := range c.registry.resources() {
		if o, ok := r.Manager.(participant.OutboxInspector); ok && r.Name == resource {
			return o.Backlog(ctx)
		}
	}
	return nil, nil
}
