package core

import (
	"errors"

	"github.com/gavel-tx/gavel/txn"
)

// identityError is an adapter's refusal of the database that answers at its address.
type identityError interface {
	error
	FoundIdentity() txn.Identity
}

// isReplaced reports whether the resource is unavailable, and its address leads to a database other
// than the registered database. An older sidecar's errors lose their type, so only its next
// description shows the new identity.
func (mon *monitor) isReplaced() bool {
	if mon.status.Err == nil {
		return false
	}
	found := mon.status.Description.Identity
	if refusal, ok := errors.AsType[identityError](mon.status.Err); ok {
		found = refusal.FoundIdentity()
	}
	return mon.c.machine.State().IsReplaced(mon.resource.Name, found)
}
