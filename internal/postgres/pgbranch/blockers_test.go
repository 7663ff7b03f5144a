package pgbranch_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

func TestOnlyNamesOfTheSameLogAreTags(t *testing.T) {
	near, own, foreign := txn.NewID(7, 1), txn.NewID(7, 2), txn.NewID(8, 2)
	for name, want := range map[string]txn.ID{
		"gavel " + own.String():     own,
		"gavel " + foreign.String(): {},
		own.String():                {},
		"gavel coordinator":         {},
	} {
		if got := pgbranch.Named(near, name); got != want {
			t.Errorf("%q is transaction %v, want %v", name, got, want)
		}
	}
}
