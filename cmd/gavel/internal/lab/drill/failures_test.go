//go:build integration || soak

package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

func (o *operator) readVerdict() (r health.Report) {
	o.t.Helper()
	if err := json.Unmarshal([]byte(o.ask("status", "-o", "json").Out), &r); err != nil {
		o.t.Fatal(err)
	}
	return r
}

// wantError waits until status and the console name the error.
func (o *operator) wantError(text string) {
	o.t.Helper()
	clitest.Eventually(o.t, text, func() bool {
		return strings.Contains(o.ask("status", "--details").Out, text) &&
			strings.Contains(o.get("/console/"), text)
	})
}

// grantUpdate repairs a revoked permission. Each failed transfer must have been reported once.
func (o *operator) grantUpdate(bank int) {
	name := o.banks[bank].Name()
	o.wantError(name + ", SQLSTATE 42501 (permission denied)")
	o.sql(bank, "GRANT UPDATE ON acct TO app")
	o.clients.Wait()
	series := fmt.Sprintf("gavel_client_failures_total{resource=%q,sqlstate=\"42501\"} %d\n", name,
		o.failures.Load())
	clitest.Eventually(o.t, series, func() bool {
		return strings.Contains(o.get("/metrics"), series)
	})
	for range 2 * o.failures.Load() { // The application catches up.
		if err := o.transfer(o.t.Context(), nil); err != nil {
			o.t.Fatal(err)
		}
	}
}

// endOutage starts the database again. Failed transfers must not stay running during the outage,
// and must not cause an incident after it.
func (o *operator) endOutage() {
	o.wantError("bank_b, no SQLSTATE")
	clitest.Eventually(o.t, "most transfers have failed, and few are running", func() bool {
		r := o.readVerdict()
		return r.Traffic.Failed >= 200 && r.Traffic.FailureRatio() > 0.6 && r.Running < 10
	})
	if err := o.banks[1].Restart(o.t.Context()); err != nil {
		o.t.Fatal(err)
	}
	var r health.Report
	clitest.Eventually(o.t, "bank_b is available", func() bool {
		r = o.readVerdict()
		return r.Resources[1].Up
	})
	if slices.ContainsFunc(r.Incidents, func(i health.Incident) bool {
		return i.Alert == health.TransactionsFailing
	}) {
		o.t.Errorf("after the outage: %+v", r.Incidents)
	}
	o.clients.Wait()
}
