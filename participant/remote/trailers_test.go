package remote

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestErrorsKeepTheirDetailsThroughASidecar(t *testing.T) {
	found := txn.Identity{System: 1 << 63, Database: 5}
	c, _ := over(t, &fake{err: identityError{databaseError{errors.New("no"), "28P01"}, found}})
	_, listErr := c.List(t.Context(), txn.Fence{})
	_, describeErr := c.Describe(t.Context())
	for _, err := range []error{listErr, describeErr} {
		identity, _ := errors.AsType[identityError](err)
		state, _ := errors.AsType[databaseError](err)
		if identity.found != found || state.state != "28P01" {
			t.Errorf("%v has identity %v and SQLSTATE %q", err, identity.found, state.state)
		}
	}
}
