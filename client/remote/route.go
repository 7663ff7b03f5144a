package remote

import (
	"google.golang.org/grpc"
)

// Route carries calls to a coordinator whose location changes, and which may be in this process.
// Package coordinator/replica implements it. Its methods may be called concurrently.
type Route interface {
	// ClientConnInterface makes the calls. It returns the errors of gRPC and package internal/wire.
	grpc.ClientConnInterface
	// IsInProcess reports whether the coordinator is now in this process, where no stream is
	// needed.
	IsInProcess() bool
	// Changed returns a channel that is closed when the route's destination changes.
	Changed() <-chan struct{}
}

// NewRouted returns a Client that sends its calls through route, and does not close the route.
// Retries and results are the same as with [Dial]. Connection options are ignored.
func NewRouted(route Route, opts ...Option) *Client {
	// Even after an error, the route may have sent the call.
	contact := &contactTracker{}
	contact.connected.Store(true)
	c := newClient(route, contact, newOptions(opts), func() error { return nil })
	c.served, c.dispatcher.isInProcess = route.Changed, route.IsInProcess
	return c
}
