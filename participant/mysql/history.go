package mysql

import (
	"fmt"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// HeldError reports that the database has the wrong identity or was restored to an earlier
// position. Nothing was done. Calls fail until [Resource.Expect] accepts the database.
type HeldError struct {
	// Resource is the registered name.
	Resource string
	// Expected is the registered identity and the highest position ever seen. Found is what the
	// server has.
	Expected, Found struct {
		txn.Identity
		txn.Position
	}
}

// Error describes the identity or position mismatch.
func (e *HeldError) Error() string {
	if e.Expected.Identity != e.Found.Identity {
		return fmt.Sprintf("mysql: %s leads to database %s, not to %s which was registered: "+
			"another server or database, a replica, or a changed server_id", e.Resource,
			e.Found.Identity, e.Expected.Identity)
	}
	return fmt.Sprintf("mysql: %s went backwards, from branch %d to branch %d: a restored backup",
		e.Resource, e.Expected.LSN, e.Found.LSN)
}

// verifyServer checks a server's version, writability, identity and position. It does not record
// the position, which may not be durable yet.
func (k *connector) verifyServer(place xabranch.Place, before txn.Position) error {
	if err := place.Outdated(k.c.Experimental); err != nil {
		return fmt.Errorf("mysql: %s is version %s: %w", k.c.Name, place.Version, err)
	}
	if place.ReadOnly {
		return fmt.Errorf("mysql: %s: %w", k.c.Name, xabranch.ErrReadOnly)
	}
	held := k.past.Compare(k.c.Name, place.Identity, place.Position, before)
	if held != nil {
		return sqlresource.Refuse((*HeldError)(held), held.Found.Identity)
	}
	return nil
}
