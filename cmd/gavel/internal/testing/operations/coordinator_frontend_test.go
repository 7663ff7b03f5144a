//go:build integration || soak

package operations_test

import (
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/txn"
)

// TestTransactionsCanBeLookedInto: the process offers all that its coordinator knows.
func TestTransactionsCanBeLookedInto(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for e, err := range c.Watch(t.Context(), txn.ListRequest{}, "") {
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Transactions) > 0 {
			break
		}
		b, err := c.Begin(t.Context(), txn.BeginRequest{Label: "transfer"})
		if err == nil {
			_, err = c.Rollback(t.Context(), b.ID, "")
		}
		if err != nil {
			t.Fatal(err)
		}
		clitest.Run(t, "tx", "show", b.ID.String(), "--coordinator", s.GRPC).
			Want(t, exit.Aborted, "begun 2")
	}
}
