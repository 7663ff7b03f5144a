//go:build soak

package main

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/browser"
)

// TestIncidents: in none of them a surface says that all is well, and with what the alert, the
// command line and the manual say, each can be repaired. They follow each other at one site: a
// repair leaves nothing that disturbs the next one.
func TestIncidents(t *testing.T) {
	s, chromium := newSite(t), browser.Install(t)
	(&operator{s, t}).underLoad(func(o *operator) {
		o.wantAllWell()
		chromium.Look(t, "verdict", o.baseURL(), "well")
	})
	for _, i := range incidents() {
		switch i.name {
		case "replicas":
			s = newSite(t) // The log needs the original server of bank_b.
		case "lossy-failover":
			s = newSite(t) // A site has one standby.
		case "disk-full":
			// Only the first segments of a log are small. A later one takes many minutes to fill.
			s = newSite(t)
		}
		isRepaired := t.Run(i.name, func(t *testing.T) {
			(&operator{s, t}).practise(i, func(args ...string) { chromium.Look(t, args...) })
		})
		if !isRepaired {
			s = newSite(t) // The next transfer could wait for locks that the incident has left.
		}
	}
}
