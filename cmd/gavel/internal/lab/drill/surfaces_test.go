//go:build integration || soak

package main

import (
	"crypto/tls"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

const allIsWell = "All is well."

func (o *operator) baseURL() string { return strings.TrimSuffix(o.consoleURL(), "/console/") }

// get returns a page of the coordinator, or nothing if that does not answer.
func (o *operator) get(path string) string {
	// One incident is an expired certificate.
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	resp, err := c.Get(o.baseURL() + path)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func (o *operator) ask(args ...string) clitest.Result {
	return clitest.Run(o.t, append(args, o.httpFlags()...)...)
}

// surfacesThatSayWell returns the names of those that do, of six.
func (o *operator) surfacesThatSayWell() (names []string) {
	status, check := o.ask("status"), o.ask("status", "check")
	top := o.ask("status", "top", "--once", "--every", "1ms")
	for name, says := range map[string]bool{
		"console": strings.Contains(o.get("/console/"), allIsWell),
		"metric":  strings.Contains(o.get("/metrics"), "\ngavel_health_state 0\n"),
		"status":  status.Code == exit.OK || strings.Contains(status.Out, allIsWell),
		"check":   check.Code == exit.OK || strings.Contains(check.Out, "GAVEL OK"),
		"doctor":  strings.Contains(o.ask("doctor", "--all").Out, "its verdict has no incident"),
		"top":     strings.Contains(top.Out, allIsWell),
	} {
		if says {
			names = append(names, name)
		}
	}
	return names
}

func (o *operator) wantAllWell() {
	o.t.Helper()
	clitest.Eventually(o.t, "every surface says that all is well", func() bool {
		return len(o.surfacesThatSayWell()) == 6
	})
}

// jargon finds names of enums, and Markdown.
var jargon = regexp.MustCompile("[A-Z]+_[A-Z]+|`")

// wantIncident waits until the incident is the only entry. Then no surface may say that all is
// well.
func (o *operator) wantIncident(i incident) {
	o.t.Helper()
	shown := health.Alert(i.alert)
	if i.name == "certificate" {
		shown = health.NoOwner // Commands refuse the certificate.
	}
	var r health.Report
	defer func() { o.t.Log(o.ask("status", "--details").Out) }()
	clitest.Eventually(o.t, "status shows only "+string(shown), func() bool {
		r = o.readVerdict()
		// If transfers had ended before this failover, their loss is a second thing to repair.
		r.Incidents = slices.DeleteFunc(r.Incidents, func(one health.Incident) bool {
			return i.name == "lost-branch" && one.Alert == health.CommitsLost
		})
		return len(r.Incidents) == 1 && r.Incidents[0].Alert == shown
	})
	if one := r.Incidents[0]; jargon.MatchString(one.Text) || len(one.Command) == 0 {
		o.t.Errorf("%q, with the command %q", one.Text, one.Command)
	}
	if names := o.surfacesThatSayWell(); len(names) > 0 {
		o.t.Errorf("%v say that all is well", names)
	}
	clitest.Eventually(o.t, "check has the state of status", func() bool {
		return int(o.ask("status", "check").Code) == int(o.readVerdict().State)
	})
	if i.name != "dead-coordinator" {
		clitest.Eventually(o.t, "the metrics have "+i.alert, func() bool {
			return strings.Contains(o.get("/metrics"), `gavel_health_incident{alert="`+i.alert+`"`)
		})
	}
}

// underLoad runs f while transfers commit.
func (o *operator) underLoad(f func(*operator)) {
	var isDone atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer isDone.Store(true)
	wg.Go(func() {
		for !isDone.Load() && pause.For(o.t.Context(), 20*time.Millisecond) {
			if err := o.transfer(o.t.Context(), nil); err != nil {
				o.t.Error(err)
				return
			}
		}
	})
	f(o)
}
