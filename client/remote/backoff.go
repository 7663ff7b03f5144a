package remote

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// retryBackoff times the waits of a call between its attempts.
type retryBackoff struct {
	*backoff.ExponentialBackOff
	client *Client
	// served is closed if a coordinator has taken over since the last attempt started.
	served <-chan struct{}
}

func (c *Client) newBackoff() *retryBackoff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval, b.Multiplier = c.pauses.First, c.pauses.Most, 2
	return &retryBackoff{b, c, c.served()}
}

// wait returns nil after the next pause, or as soon as a coordinator has taken over. If ctx ends
// first, wait returns its cause.
func (p *retryBackoff) wait(ctx context.Context) error {
	defer p.client.dispatcher.monitor.Watch(0)()
	timer := time.NewTimer(p.NextBackOff())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.served:
		p.Reset()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	p.served = p.client.served()
	return nil
}
