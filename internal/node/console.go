package node

import (
	"net"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// ReadMethod is the gRPC method through which commands read the HTTP paths of a replica that owns
// the log. The request is a BytesValue with a [ReadRequest] in JSON. The response is a BytesValue
// with the body.
const ReadMethod = "/gavel.replica.Peer/Read"

// ReadRequest names /metrics, /statusz or a method of the JSON API.
type ReadRequest struct {
	Path string `json:"path"`
	Body []byte `json:"body,omitempty"`
}

// Replica describes a replica to its console.
type Replica struct {
	Config coordinator.Config
	Store  etcdlog.Store
	// LogAddress may contain a password.
	LogAddress string
	// Standbys returns the addresses of the replicas that have joined this owner.
	Standbys func() []string
	// Share takes over l, and forwards its connections to the owner's listener of the same name.
	// The result accepts the connections that this replica must serve. Call Share only at startup.
	Share func(name string, l net.Listener) net.Listener
}

// Console serves the operators of a replica. Its methods are not called concurrently.
type Console interface {
	// SetOwner is called after each takeover, and with nil before the coordinator is closed.
	SetOwner(*Owner)
	// Close closes the listeners, and waits for the console's goroutines.
	Close()
}
