//go:build integration || soak

package pglog_test

import (
	"bytes"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestOwnerFindsItself(t *testing.T) {
	t.Parallel()
	store := initLog(t, pglog.Config{DSN: dsnOf(newDatabase(t, "renewal"))}, false).Store()
	store.Address = "here"
	take(t, store)
	testmain.Await(t, "the owner is found", func() bool {
		address, _, err := store.Owner(t.Context())
		noError(t, err)
		return address == store.Address
	})
}

func TestAdoptionReplacesTheSecret(t *testing.T) {
	t.Parallel()
	c := initLog(t, pglog.Config{DSN: dsnOf(newDatabase(t, "secret"))}, false)
	before, err := c.Secret(t.Context())
	noError(t, err)
	_, err = coordinator.AdoptIn(t.Context(), c.Site())
	noError(t, err)
	if after, err := c.Secret(t.Context()); err != nil || bytes.Equal(before, after) {
		t.Errorf("the copy keeps the secret of the original: %v", err)
	}
}
