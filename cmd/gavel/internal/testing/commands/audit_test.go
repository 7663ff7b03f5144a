package commands_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestAudit: what an operator does to a running coordinator is on record, with the name and the
// reason.
func TestAudit(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	s := clitest.Start(t, append([]string{"coordinator", "--data", c.Log}, c.Resources()...)...)
	at := "--coordinator=" + s.GRPC
	clitest.Run(t, "audit", at).Want(t, exit.OK, "no act of an operator")
	clitest.Run(t, "resource", "drain", "bank_a", at, "--reason", "upgrade").Want(t, exit.OK)
	clitest.Run(t, "audit", at).Want(t, exit.OK, "SET_MODE", "bank_a", "upgrade",
		"normal → draining")
	clitest.Run(t, "audit", at, "--action", "set_mode", "--resource", "bank_a", "-o", "json").
		Want(t, exit.OK, `"AUDIT_ACTION_SET_MODE"`)
	clitest.Run(t, "audit", at, "--operator", "nobody").Want(t, exit.OK, "none matches")
	clitest.Run(t, "audit", at, "--action", "drain").Want(t, exit.Usage, "must be one of")
	clitest.Run(t, "audit", at, "--tx", "7").Want(t, exit.Usage, "--tx")
	clitest.Run(t, "audit", at, "--limit", "0").Want(t, exit.Usage, "between 1 and 1000")
}
