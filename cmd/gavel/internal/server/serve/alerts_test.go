//go:build integration || soak

package serve_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const deploy = "../../../../../deploy/"

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	pause     = regexp.MustCompile(`(?m)^( +for: ).*$`)
	window    = regexp.MustCompile(`(\[|offset )(\w+)`)
	alertName = regexp.MustCompile(`(?m)^ +- alert: (\w+)$`)
)

// quick are the rules with shorter times: an alert fires a moment after its cause, and five minutes
// are a second.
func quick(t *testing.T, rules string) string {
	t.Helper()
	rules = pause.ReplaceAllString(rules, "${1}200ms")
	return window.ReplaceAllStringFunc(rules, func(text string) string {
		m := window.FindStringSubmatch(text)
		d, err := time.ParseDuration(strings.Replace(m[2], "1d", "24h", 1))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%s%dms", m[1], d.Milliseconds()/300)
	})
}

// listAlerts returns the names of all alerts.
func listAlerts(rules string) (all []string) {
	for _, m := range alertName.FindAllStringSubmatch(rules, -1) {
		all = append(all, m[1])
	}
	return all
}

// expect waits until each of these alerts has fired.
func (s *prometheusServer) expect(t *testing.T, alerts ...string) {
	t.Helper()
	for limit := time.After(time.Minute); len(alerts) > 0; {
		select {
		case a := <-s.alerts:
			if i := slices.Index(alerts, a.Labels["alertname"]); i >= 0 {
				t.Logf("%s: %s", alerts[i], a.Annotations["summary"])
				alerts = slices.Delete(alerts, i, i+1)
			}
		case <-limit:
			t.Fatalf("these alerts do not fire: %v", alerts)
		}
	}
}

// calm fails the test if an alert has fired. On a busy machine a scrape or a sync may take too
// long, and testdata has the times of those alerts.
func (s *prometheusServer) calm(t *testing.T) {
	t.Helper()
	for len(s.alerts) > 0 {
		a := <-s.alerts
		if !slices.Contains([]string{"GavelFsyncSlow", "GavelNoOwner", "GavelProcessDown"},
			a.Labels["alertname"]) {
			t.Errorf("a healthy coordinator fires %v", a)
		}
	}
}

// TestEachAlertFires: none at a healthy coordinator, and each by its cause. The dashboard has data
// while all goes wrong but the last, after which nothing commits.
func TestEachAlertFires(t *testing.T) {
	rules := readText(t, deploy+"prometheus/gavel.rules.yaml")
	w := newWorld(t)
	w.work()
	s := startPrometheus(t, w.target.URL, quick(t, rules))
	testmain.Await(t, "every rule is evaluated with data", func() bool {
		n, err := s.count(t, "count_over_time(gavel_resource_up[10s]) > 10")
		return err == nil && n == 3
	})
	s.calm(t)
	// A database that is down would count as the cause of the failures.
	w.failing.Store(true)
	s.expect(t, "GavelTransactionsFailing")
	w.failing.Store(false)
	w.breakAll()
	full := []string{"GavelDiskFull", "GavelResourcePaused"}
	gone := []string{"GavelNoOwner", "GavelProcessDown"}
	apart := slices.Concat(full, gone, []string{"GavelTransactionsFailing", "GavelStandbyNotReady"})
	s.expect(t, slices.DeleteFunc(listAlerts(rules), func(name string) bool {
		return slices.Contains(apart, name)
	})...)
	t.Run("dashboard", func(t *testing.T) { s.draw(t, readText(t, deploy+"grafana/gavel.json")) })
	if err := w.c.SetResourceMode(t.Context(), "standby", txn.ResourcePaused); err != nil {
		t.Fatal(err)
	}
	w.disk.SetCapacity(w.disk.Used())
	s.expect(t, full...)
	w.cutOff.Store(true)
	s.expect(t, "GavelStandbyNotReady")
	w.target.Close()
	s.expect(t, gone...)
}

// breakAll injects the causes that let the coordinator go on.
func (w *world) breakAll() {
	log := w.c.LogID()
	w.loseCommit() // GavelCommitsLost
	w.a.set(func(b *bank) {
		b.contrary = true // GavelHeuristicOutcome
		// GavelMessagesWaiting, GavelMessagesDead
		b.backlog = []participant.TopicBacklog{{Topic: "paid", Waiting: 1, Dead: 1,
			Oldest: time.Hour}}
		b.listing = participant.Listing{Limit: 100,
			Used:         90,                                        // GavelPreparedSlots
			Unknown:      1,                                         // GavelForeignPrepared
			Coordinators: []participant.Coordinator{{Log: log ^ 1}}, // GavelOtherLog
			// GavelConnections
			Connections: participant.Connections{Server: "s", Used: 97, Limit: 97},
			// GavelInDoubtOld, GavelSessionsBlocked
			// GavelManualAction: this log has never handed it out.
			Branches: []participant.Listed{{Name: txn.Name{Log: log, Seq: 1 << 40, Branch: 1},
				Ours: true, Age: time.Hour}}}
	})
	late := &bank{identity: txn.Identity{System: 4, Database: 1},
		unreadable: errors.New("permission denied")} // GavelHealthUnknown
	err := w.c.AddResource(w.t.Context(), coordinator.Resource{Name: "late", Manager: late})
	if err != nil {
		w.t.Fatal(err)
	}
	w.b.set(func(b *bank) { b.down = errors.New("connection refused") }) // GavelResourceDown
	w.certify(24 * time.Hour)                                            // GavelCertificateExpires
	w.deleted.Store(true)                                                // GavelLogMissing
	w.alone.Store(true)                                                  // GavelStandbyLost
	w.slow.Store(true)                                                   // GavelFsyncSlow
	w.filling.Store(true)                                                // GavelDiskFilling
	for i := range maxKeys {                                             // GavelKeysFull
		if err := w.transact(w.t.Context(), fmt.Sprint("key-", i)); err != nil {
			w.t.Fatal(err)
		}
	}
}
