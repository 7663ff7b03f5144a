package postgres

import (
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// ErrStandby is returned while the address points to a server in recovery. The call had no effect.
// Retry: the server may be promoted, or the address may move to the primary.
var ErrStandby = errors.New(
	"postgres: the server is a standby, which lists no prepared transactions",
)

// HeldError reports that the database is not the registered database, or that its history went
// backwards. Calls have no effect until [Resource.Expect] accepts the database.
type HeldError struct {
	// Resource is the registered name.
	Resource string
	// Expected is the registered identity and highest known position. Found comes from the server.
	Expected, Found struct {
		txn.Identity
		txn.Position
	}
}

// Error describes how the database differs from the expected identity or position.
func (e *HeldError) Error() string {
	if e.Expected.Identity != e.Found.Identity {
		return fmt.Sprintf("postgres: %s leads to database %s, not to %s which was registered",
			e.Resource, e.Found.Identity, e.Expected.Identity)
	}
	if e.hasLostPositions() {
		return fmt.Sprintf("postgres: %s was registered with WAL positions, and role %s now "+
			"declares that none are read", e.Resource, pgbranch.LosslessRole)
	}
	return fmt.Sprintf(
		"postgres: %s went backwards, from timeline %d at %X to timeline %d at %X: "+
			"an old primary, or a restored backup", e.Resource, e.Expected.Timeline,
		e.Expected.LSN, e.Found.Timeline, e.Found.LSN)
}

// hasLostPositions reports whether failovers were declared lossless after the registration.
func (e *HeldError) hasLostPositions() bool {
	return e.Expected.Identity == e.Found.Identity && e.Found.Timeline == 0 &&
		e.Expected.Timeline != 0
}

// verifyServer checks a server against the known identity and position. If the server passes, its
// position is recorded.
func (k *connector) verifyServer(place pgbranch.Place, before txn.Position) error {
	if k.readOnly {
		place, before = place.ReadOnly(), txn.Position{}
	}
	if place.Standby {
		return fmt.Errorf("%w: %s", ErrStandby, k.c.Name)
	}
	held := k.past.Admit(k.c.Name, place.Identity, place.Position, before)
	if held != nil {
		return sqlresource.Refuse((*HeldError)(held), held.Found.Identity)
	}
	return nil
}
