//go:build integration || soak

package main

import (
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// repairReplicas kills the owner first. The same address and commands must show the incident again.
func (o *operator) repairReplicas() {
	const denied = "bank_a, SQLSTATE 42501 (permission denied)"
	wantIncident := func() {
		o.wantError(denied)
		clitest.Eventually(o.t, "status --replicas names the error", func() bool {
			r := clitest.Run(o.t, "status", "--details", "--replicas", o.banks[1].DSN("log"))
			return r.Code == exit.Failure && strings.Contains(r.Out, denied)
		})
	}
	wantIncident()
	o.stopSecond()
	wantIncident()
	o.sql(0, "GRANT UPDATE ON acct TO app")
	for range 2 * o.readVerdict().Traffic.Failed { // The application catches up.
		if err := o.transfer(o.t.Context(), nil); err != nil {
			o.t.Fatal(err)
		}
	}
}
