//go:build integration || soak

package system

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

// The calls of these coordinators do not time out within a test, so only pings detect silence.
const silenceError = "responds to no call"

func openRoute(t *testing.T, target string) *proxy.Relay {
	route, err := proxy.Listen(target)
	must(t, err)
	t.Cleanup(func() { must(t, route.Close()) })
	return route
}

// routeURL makes a URL of a database lead through a route.
func routeURL(url string, d *rig.Database, route *proxy.Relay) string {
	return strings.Replace(url, d.Addr(), route.Addr(), 1)
}

func isUp(t *testing.T, c *coordinator.Coordinator, name string) bool {
	all, err := c.Resources(t.Context())
	must(t, err)
	return slices.ContainsFunc(all,
		func(r coordinator.ResourceStatus) bool { return r.Name == name && r.Up })
}

// watchBank returns a function that causes an outage, and checks its begin and its end.
func watchBank(t *testing.T, r *rig.Rig, edits ...configEdit) func(says string, begin, end func()) {
	c := openCoordinator(t, r, append(edits, withStore(t, t.TempDir()))...)
	return func(says string, begin, end func()) {
		t.Helper()
		testmain.Await(t, "a is up", func() bool { return isUp(t, c, "a") })
		begin()
		err := awaitRefusal(t, c, "a", says)
		if r, _ := errors.AsType[*txn.Refusal](err); r.Reason != txn.ReasonNotReady || !r.IsOutage {
			t.Errorf("the refusal names no outage: %+v", *r)
		}
		if isUp(t, c, "a") {
			t.Error("the status disagrees with admission")
		}
		must(t, tryBegin(t, c, "kv"))
		end()
		awaitAdmission(t, c, "a")
	}
}

// silenceOf returns the begin and the end of a silence, after which only new connections work.
func silenceOf(t *testing.T, route *proxy.Relay) (says string, begin, end func()) {
	t.Cleanup(route.Cut) // The coordinator waits for its calls when it closes.
	return silenceError, func() { route.Silence(proxy.ToTarget) }, func() {
		route.Drop()
		route.Resume(proxy.ToTarget)
	}
}

func TestLostRouteRefusesBegin(t *testing.T) {
	t.Parallel()
	r, a := newBank(t)
	route := openRoute(t, a.Addr())
	checkOutage := watchBank(t, r,
		withManager("a", newAdapter(t, "a", routeURL(a.ResourceURL(), a, route))))
	checkOutage("a cannot take part", func() { route.SetTarget(testmain.ReservedAddr(t)) },
		func() { route.SetTarget(a.Addr()) })
	checkOutage(silenceOf(t, route))
}

func TestLostSidecarRefusesBegin(t *testing.T) {
	t.Parallel()
	r, a := newBank(t)
	toDatabase := openRoute(t, a.Addr())
	sidecar, err := r.NewServer("a", "participant", "--name", "a", "--data", t.TempDir(),
		"--postgres", routeURL(a.ResourceURL(), a, toDatabase))
	must(t, err)
	restart := func() { must(t, sidecar.Restart(t.Context())) }
	restart()
	toSidecar := openRoute(t, sidecar.GRPC)
	bank, err := remote.Dial(toSidecar.Addr())
	must(t, err)
	closeOnCleanup(t, bank)
	checkOutage := watchBank(t, r, withManager("a", bank))
	send := func(s syscall.Signal) func() {
		return func() { must(t, sidecar.Current().Signal(s)) }
	}
	checkOutage(silenceError, send(syscall.SIGSTOP), send(syscall.SIGCONT))
	checkOutage("a cannot take part", sidecar.Kill, restart)
	checkOutage(silenceOf(t, toSidecar))
	checkOutage(silenceOf(t, toDatabase))
}

func TestPausedMariaDBRefusesBegin(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "a", MariaDB: true, Private: true})
	srv := r.Databases[0].MariaDB
	checkOutage := watchBank(t, r, func(cfg *coordinator.Config) {
		must(t, cfg.Resources[0].Manager.(participant.Pinger).Ping(t.Context(), txn.Fence{}))
	})
	resume := func() { must(t, syscall.Kill(srv.PID(), syscall.SIGCONT)) }
	t.Cleanup(resume)
	checkOutage(silenceError, func() { must(t, syscall.Kill(srv.PID(), syscall.SIGSTOP)) }, resume)
}
