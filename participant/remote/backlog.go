package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// ListBacklog implements the service.
func (s *Server) ListBacklog(
	ctx context.Context, r *gavelv1.ListBacklogRequest,
) (*gavelv1.ListBacklogResponse, error) {
	if err := s.checkName(r.GetResource()); err != nil {
		return nil, wire.Status(err)
	}
	var topics []participant.TopicBacklog
	err := errors.ErrUnsupported
	if o, ok := s.resource.(participant.OutboxInspector); ok {
		topics, err = o.Backlog(ctx)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource has no outbox")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	out := &gavelv1.ListBacklogResponse{}
	for _, t := range topics {
		out.Topics = append(out.Topics, &gavelv1.TopicBacklog{Topic: t.Topic,
			Waiting: uint32(t.Waiting), Dead: uint32(t.Dead), Oldest: durationpb.New(t.Oldest),
			DeadFor: durationpb.New(t.DeadFor)})
	}
	return out, nil
}

// Backlog implements participant.OutboxInspector.
func (c *Client) Backlog(ctx context.Context) ([]participant.TopicBacklog, error) {
	a, err := c.service.ListBacklog(ctx, &gavelv1.ListBacklogRequest{Resource: c.resource})
	if status.Code(err) == codes.Unimplemented {
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return nil, callError("list the backlog", err)
	}
	var all []participant.TopicBacklog
	seen := map[string]bool{}
	for _, t := range a.GetTopics() {
		// Topics become metric labels, so they must be unique and limited in number.
		if seen[t.GetTopic()] || len(all) == participant.MaxBacklogTopics {
			return nil, fmt.Errorf("list the backlog: the answer must have at most %d topics, "+
				"each once", participant.MaxBacklogTopics)
		}
		seen[t.GetTopic()] = true
		all = append(all, participant.TopicBacklog{Topic: t.GetTopic(),
			Waiting: int(t.GetWaiting()), Dead: int(t.GetDead()),
			Oldest: t.GetOldest().AsDuration(), DeadFor: t.GetDeadFor().AsDuration()})
	}
	return all, nil
}
