//go:build integration || soak

package system

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// The resource also runs the SQL of clients, so a session.Keeper wraps its adapter.
func TestOnlyAStandbyOfTheBinaryKeepsSpareConnections(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Log: rig.LogInPostgres, Coordinators: 1,
		Databases: []rig.DatabaseConfig{{Execute: true}}})
	count := func(pattern string) int { return countSessions(t, r.Databases[0], pattern) }
	isOwnerAlone := func() bool { return count("gavel/%") > 0 && count("gavel spare") == 0 }
	testmain.Await(t, "the owner has no spares", isOwnerAlone)
	_, err := r.StartCoordinator(t.Context())
	must(t, err)
	testmain.Await(t, "the standby has spares", func() bool { return count("gavel spare") == 2 })
	stopGracefully(t, r.Coordinators[0])
	testmain.Await(t, "the new owner has closed its spares", isOwnerAlone)
}
