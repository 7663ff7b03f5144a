//go:build integration || soak

package guards

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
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

func startRoutedPostgres(t *testing.T) (route *proxy.Relay, direct, dsn string) {
	srv := testdb.StartPostgres(t, pghost.Config{Name: "route"})
	direct = fmt.Sprint("127.0.0.1:", srv.Port())
	route = openRoute(t, direct)
	return route, direct, strings.Replace(srv.TCPDSN("postgres"), direct, route.Addr(), 1)
}

func isFirstUp(t *testing.T, c *coordinator.Coordinator) bool {
	all, err := c.Resources(t.Context())
	must(t, err)
	return all[0].Up
}

// watchBank returns a function that causes an outage, and checks its begin and its end.
func watchBank(t *testing.T, bank participant.Resource) func(says string, begin, end func()) {
	t.Cleanup(func() { must(t, bank.(participant.Closer).Close()) })
	c := openCoordinator(t, testdb.Log(t), coordinator.Resource{Name: "bank", Manager: bank},
		openStore(t, t.TempDir()))
	isUp := func() bool { return isFirstUp(t, c) }
	return func(says string, begin, end func()) {
		t.Helper()
		testmain.Await(t, "bank is up", isUp)
		begin()
		err := awaitRefusal(t, c, "bank", says)
		if r, _ := errors.AsType[*txn.Refusal](err); r.Reason != txn.ReasonNotReady || !r.IsOutage {
			t.Errorf("the refusal names no outage: %+v", *r)
		}
		if isUp() {
			t.Error("the status disagrees with admission")
		}
		must(t, tryBegin(t, c, "kv"))
		end()
		awaitAdmission(t, c, "bank")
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
	route, direct, dsn := startRoutedPostgres(t)
	bank, err := postgres.New(postgres.Config{Name: "bank", DSN: dsn})
	must(t, err)
	checkOutage := watchBank(t, bank)
	checkOutage("bank cannot take part", func() { route.SetTarget(testmain.ReservedAddr(t)) },
		func() { route.SetTarget(direct) })
	checkOutage(silenceOf(t, route))
}

func TestLostSidecarRefusesBegin(t *testing.T) {
	t.Parallel()
	toDatabase, _, dsn := startRoutedPostgres(t)
	gavel, dir := testdb.Gavel(t), t.TempDir()
	start := func() *testproc.Process {
		return testproc.Serve(t, exec.Command(gavel, "participant", "--name", "bank",
			"--postgres", dsn, "--data", dir, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"))
	}
	sidecar := start()
	toSidecar := openRoute(t, sidecar.GRPC)
	bank, err := remote.Dial(toSidecar.Addr())
	must(t, err)
	checkOutage := watchBank(t, bank)
	send := func(s syscall.Signal) func() { return func() { must(t, sidecar.Signal(s)) } }

	checkOutage(silenceError, send(syscall.SIGSTOP), send(syscall.SIGCONT))
	checkOutage("bank cannot take part", func() {
		send(syscall.SIGKILL)()
		toSidecar.SetTarget(testmain.ReservedAddr(t)) // Another test may get the sidecar's port.
	}, func() { toSidecar.SetTarget(start().GRPC) })
	checkOutage(silenceOf(t, toSidecar))
	checkOutage(silenceOf(t, toDatabase))
}

func TestPausedMariaDBRefusesBegin(t *testing.T) {
	t.Parallel()
	srv := testdb.StartMariaDB(t, mariahost.Config{Name: "paused"})
	must(t, srv.Exec(t.Context(), xabranch.Schema()...))
	bank := openMariaDB(t, srv, "bank").Manager
	must(t, bank.(participant.Pinger).Ping(t.Context(), txn.Fence{}))
	checkOutage := watchBank(t, bank)
	resume := func() { must(t, syscall.Kill(srv.PID(), syscall.SIGCONT)) }
	t.Cleanup(resume)
	checkOutage(silenceError, func() { must(t, syscall.Kill(srv.PID(), syscall.SIGSTOP)) }, resume)
}
