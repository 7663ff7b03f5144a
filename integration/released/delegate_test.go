//go:build integration || soak

package released

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredChosenDelegate: a PostgreSQL database that a release has chosen stays the delegate.
func TestStoredChosenDelegate(t *testing.T) {
	stored{
		file: "chosen.sql",
		make: func(t *testing.T) string {
			schema := append(pgbranch.MarkerSchema("gavel", "app"), pgserver.ChooseSQL)
			return dumpPostgres(t, newDatabase(t, strings.Join(schema, ";\n")))
		},
		tell: func(t *testing.T, store string) string {
			r, err := postgres.Open(t.Context(),
				postgres.Config{Name: "bank_a", DSN: newDatabase(t, store) + "&user=gavel"})
			must(t, err)
			defer r.Close()
			d, err := r.Describe(t.Context())
			must(t, err)
			return fmt.Sprintf("it can be a delegate = %t\nit is chosen = %t\n", d.Delegate,
				d.ShouldDelegate)
		},
		damage: []planted{{"gavel.chosen_delegate", "gavel.other", "it is chosen was true"}},
	}.check(t)
}

// TestStoredHazard: the reason of a hazard says that a delegate's successor had no marker, and
// names that database. An operator may roll the transaction back until another database is
// accepted, because the other database may have the marker.
func TestStoredHazard(t *testing.T) {
	stored{
		file: "hazard.txt",
		make: makeHazard,
		tell: func(t *testing.T, store string) (told string) {
			for _, system := range []uint64{successorSystem, formerSystem} {
				cfg, banks := onDisk(place(t, fromHex(t, store))), newBanksWithoutMarker()
				banks[0].identity.System, banks[0].isAccepted = system, true
				r := settleDelegated(t, cfg, banks)
				told += fmt.Sprintf("at system %d = %s %s, delegate %s, lacks its marker %t, "+
					"the other branch is %s\n", system, r.Outcome, r.State, r.Delegate,
					r.LacksMarker, banks[1].standing[txn.NameOf(id(delegate), 2)])
			}
			return told
		},
	}.check(t)
}

// The system identifiers of bank_a after and before its failover.
const successorSystem, formerSystem = 1, 9

// makeHazard lets a coordinator write the reason, for a transaction that began before the failover.
func makeHazard(t *testing.T) string {
	branches := both(delegate)
	branches[0].Evidence.Identity.System = formerSystem
	written := writeLog(t, beforeSnapshot()[:2],
		[][]protocol.Record{{protocol.DelegateRecord{ID: id(delegate), Branches: branches}}})
	disk := place(t, read(t, written)) // The writer still holds the lock of the original.
	if r := settleDelegated(t, onDisk(disk), newBanksWithoutMarker()); !r.LacksMarker {
		t.Fatalf("the transaction is no such hazard: %+v", r)
	}
	return hexText(read(t, disk))
}

func newBanksWithoutMarker() [2]*bank {
	banks := newBanks()
	banks[0].standing[txn.NameOf(id(delegate), 1)] = txn.StandingRolledBack
	banks[1].prepare(txn.NameOf(id(delegate), 2))
	return banks
}

// settleDelegated runs a coordinator until it is idle, and returns the delegated transaction.
func settleDelegated(t *testing.T, cfg coordinator.Config, banks [2]*bank) (r txn.Result) {
	synctest.Test(t, func(t *testing.T) {
		c, err := openCoordinator(t, cfg, banks)
		must(t, err)
		defer func() { must(t, c.Close()) }()
		must(t, c.Settle(t.Context()))
		r, err = c.Outcome(t.Context(), id(delegate))
		must(t, err)
	})
	return r
}
