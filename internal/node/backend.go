package node

import (
	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
)

// Backend has every interface that package server looks for in its coordinator. A missing method
// would only disable a call at run time, so gavel's own implementations are checked against it.
type Backend interface {
	ownerBackend
	server.Stocked
}

// ownerBackend lacks server.Stocked, which needs the binary's settings file.
type ownerBackend interface {
	server.Coordinator
	server.Operated
	server.Locker
	server.Managed
	server.Acknowledger
	server.Audited
	capability.Coordinator
}

var _ ownerBackend = (*Owner)(nil)
