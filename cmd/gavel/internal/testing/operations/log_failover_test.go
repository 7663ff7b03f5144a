//go:build integration || soak

package operations_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestFailoverStopsUntilAcceptedOrDeclared follows a log from its set-up through a
// takeover, a promotion that stops it, and one that is declared lossless.
func TestFailoverStopsUntilAcceptedOrDeclared(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	standby := addSynchronousStandby(t, r, primary)
	startCoordinators(t, r, 3)
	commitRow(t, r)
	killed := awaitOwner(t, r)
	killed.Kill()
	commitRow(t, r)

	failOver(t, primary, standby)
	for _, p := range r.Coordinators {
		if p != killed {
			awaitExit(t, p).Want(t, exit.Refused, "the log has stopped", "timeline 2 instead of 1",
				"gavel log accept "+r.Log, "gavel log adopt "+r.Log)
		}
	}
	clitest.Run(t, "log", "stat", r.Log).Want(t, exit.OK, "STOPPED: ")
	clitest.Run(t, "log", "move", r.Log, t.TempDir()).Want(t, exit.Refused, "the log has stopped")
	clitest.Run(t, withResources(r, "log", "accept", r.Log, "--lossless", "--reason",
		"a drill")...).Want(t, exit.OK, "goes on", "failovers are declared lossless")
	clitest.Run(t, withResources(r, "log", "accept", r.Log)...).
		Want(t, exit.OK, "nothing was changed")

	primary = standby
	standby = addSynchronousStandby(t, r, primary)
	startCoordinators(t, r, 1)
	commitRow(t, r)
	failOver(t, primary, standby)
	commitRow(t, r)
	clitest.Run(t, "audit", "--coordinator", awaitOwner(t, r).GRPC).
		Want(t, exit.OK, "ACCEPT_IDENTITY", "a drill", "timeline 2 instead of 1")
}

// TestAcceptRefusesLostRecords: a standby is promoted that has missed a transfer.
func TestAcceptRefusesLostRecords(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	startCoordinators(t, r, 1)
	commitRow(t, r)
	standby := addStandby(t, r, primary)
	clitest.Run(t, "log", "init",
		fmt.Sprintf("postgres://gavel_log@127.0.0.1:%d/gavel?password=file:%s",
			standby.Port(), writeFile(t, "secret"))).
		Want(t, exit.Refused, "the server is a standby", "Nothing was changed.")
	standby.Kill()
	awaitOwner(t, r).Kill()
	startCoordinators(t, r, 1)
	commitRow(t, r)
	awaitCondition(t, r.Databases[1], "(SELECT max(epoch) FROM gavel.witness) >= 3")
	awaitOwner(t, r).Kill()
	failOver(t, primary, standby)

	gone := "bank_b=postgres://gavel@" + testmain.RefusingAddr(t) + "/bank_b"
	for _, c := range []struct {
		flags []string
		code  exit.Code
		said  string
	}{
		{withResources(r, "--lossless"), exit.Refused, "a witness has seen more of it"},
		{[]string{"--accept-no-witness"}, exit.Usage, "are not named: bank_"},
		{withResources(r, "--without", "bank_c"), exit.Usage, "--without must name"},
		{[]string{"--without", "bank_a", "--resource", gone}, exit.Unreachable, "--without NAME"},
		{withResources(r, "--without", "bank_a"), exit.Refused, "bank_b"},
		{withResources(r, "--without", "bank_a,bank_b"), exit.Usage, "--accept-no-witness"},
	} {
		got := clitest.Run(t, slices.Concat([]string{"log", "accept", r.Log}, c.flags)...)
		if got.Code == exit.OK {
			t.Fatalf("a log that has lost records was accepted with %v", c.flags)
		}
		got.Want(t, c.code, c.said)
	}
	clitest.Run(t, "log", "stat", r.Log).Want(t, exit.OK, "STOPPED: ", "not declared lossless")
	testdb.Exec(t, standby, "gavel", "SELECT pg_sleep_until(max(expires)) FROM gavel.log_lease")
	clitest.Run(t, "log", "adopt", r.Log).Want(t, exit.OK, "is now log ")
	startCoordinators(t, r, 1)
	commitRow(t, r)
}

// TestAcceptGoesPastWitnessesThatAreGone, and says so on record. A sidecar is asked too.
func TestAcceptGoesPastWitnessesThatAreGone(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	sidecar := clitest.Start(t, "participant", "--name", "store", "--kv", t.TempDir())
	store := []string{"--resource", "store=grpc://" + sidecar.GRPC}
	startCoordinators(t, r, 1, store...)
	awaitResource := func() {
		clitest.Eventually(t, "the sidecar is registered", func() bool {
			page := awaitOwner(t, r).Current().Get(t, "/readyz?verbose")
			return strings.Contains(page, "[+]resource store")
		})
	}
	commitRow(t, r)
	awaitResource()
	standby := addStandby(t, r, primary)
	standby.Kill()
	awaitOwner(t, r).Kill()
	startCoordinators(t, r, 1, store...)
	awaitResource()
	awaitOwner(t, r).Kill()
	failOver(t, primary, standby)

	accept := []string{"log", "accept", r.Log, "--without", "bank_a,bank_b", "--accept-no-witness"}
	refused := clitest.Run(t, slices.Concat(accept, store)...)
	if refused.Code == exit.OK {
		t.Fatal("a log that has lost records was accepted although a sidecar has seen them")
	}
	refused.Want(t, exit.Refused, "seen more of it: resource store")
	clitest.Run(t, append(accept, "--without", "store")...).Want(t, exit.OK, "goes on")
	clitest.Run(t, "log", "dump", r.Log).Want(t, exit.OK, "not asked: bank_a, bank_b, store",
		"no witness was required")
}

// TestStandbySurvivesOutageOfTheLog: the owner dies with the server, and the standby takes over
// when that is back. The declaration changes under a coordinator that runs.
func TestStandbySurvivesOutageOfTheLog(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	startCoordinators(t, r, 2)
	commitRow(t, r)
	clitest.Run(t, "log", "accept", r.Log, "--lossless").Want(t, exit.OK, "are declared lossless")
	commitRow(t, r)
	owner := awaitOwner(t, r)
	standby := r.Coordinators[1-slices.Index(r.Coordinators, owner)]
	primary.Kill()
	owner.Kill()
	clitest.Run(t, "log", "init", r.Log).Want(t, exit.Unreachable, "no answer from PostgreSQL",
		"Nothing was changed.", "address of the log's database")
	runCoordinator(t, r).Want(t, exit.Unreachable, "no answer from PostgreSQL")
	if standby.HasCrashed() {
		t.Fatalf("the standby has ended:\n%s", standby.Current().Tail())
	}
	if err := primary.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	commitRow(t, r)
}

// TestAcceptAtHiddenTimelineAsksWitnesses: the log can be read only once it is declared lossless,
// so the declaration stays although a witness objects.
func TestAcceptAtHiddenTimelineAsksWitnesses(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	startCoordinators(t, r, 1)
	commitRow(t, r)
	awaitOwner(t, r).Kill()
	awaitSQL(t, primary, "gavel",
		"NOT EXISTS (SELECT FROM gavel.log_lease WHERE expires > clock_timestamp())")
	for _, d := range r.Databases {
		rig.Must(t, d.Exec(t.Context(), "UPDATE gavel.witness SET lsn = lsn + 1000000"))
	}
	testdb.Exec(t, primary, "gavel", testdb.HideWAL())

	accept := []string{"log", "accept", r.Log, "--lossless"}
	for code, args := range map[exit.Code][]string{
		exit.Refused: withResources(r, accept...), exit.Usage: accept,
	} {
		testdb.Exec(t, primary, "gavel", "UPDATE gavel.log_head SET lossless = false")
		got := clitest.Run(t, args...)
		if strings.Contains(got.Err, "Nothing was changed") {
			t.Error("the declaration is stored, and the command denies it")
		}
		got.Want(t, code, "Failovers are now declared lossless")
	}
	dump := clitest.Run(t, "log", "dump", r.Log).Want(t, exit.OK)
	if strings.Contains(dump.Out, "lossless") {
		t.Error("a log that was set back has grown by an audit entry")
	}
}

// loseLog removes the tables of a log that the banks have witnessed, and returns its id.
func loseLog(t *testing.T, r *rig.Rig) string {
	t.Helper()
	id := stat(t, r.Log)["log_id"].(string)
	startCoordinators(t, r, 1)
	commitRow(t, r)
	awaitCondition(t, r.Databases[0], "EXISTS (SELECT FROM gavel.witness)")
	awaitOwner(t, r).Kill()
	rig.Must(t, r.LogDatabase.Exec(t.Context(), "DROP SCHEMA gavel CASCADE"))
	return id
}

// TestLostLogIsNotReplacedAfterAFailedRead: the server refuses the first login of log init, and
// would accept the second.
func TestLostLogIsNotReplacedAfterAFailedRead(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	loseLog(t, r)
	refusing := fmt.Sprint("127.0.0.1:", r.Databases[0].Server().Port())
	address := listenInTurn(t, refusing, fmt.Sprint("127.0.0.1:", primary.Port()))
	at := "file:" + writeFile(t, "postgres://gavel_log:secret@"+address+"/gavel?sslmode=disable")
	for _, said := range []string{"denies access", "saw one"} {
		got := clitest.Run(t, withResources(r, "log", "init", at)...)
		if got.Code == exit.OK {
			t.Fatal("a lost log is replaced, and no witness was asked")
		}
		got.Want(t, exit.Refused, said, "Nothing was changed.")
	}
}

// listenInTurn returns an address that leads to first once, and then to later.
func listenInTurn(t *testing.T, first, later string) string {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var join sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		join.Wait()
	})
	carry := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // The client reports a broken connection.
		_ = to.Close()
	}
	join.Go(func() {
		for target := first; ; target = later {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp4", target)
			if err != nil {
				t.Error(errors.Join(err, client.Close()))
				return
			}
			join.Go(func() { carry(server, client) })
			join.Go(func() { carry(client, server) })
		}
	})
	return l.Addr().String()
}

// TestLostLogIsRebuiltAtAHiddenTimeline only if failovers are declared lossless.
func TestLostLogIsRebuiltAtAHiddenTimeline(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	rebuild := withResources(r, "recover", "--rebuild", "--apply", "--replaces", loseLog(t, r),
		"--data", r.Log)
	testdb.Exec(t, primary, "gavel", testdb.HideWAL())
	awaitCondition(t, r.Databases[0], `NOT EXISTS (SELECT FROM pg_locks, pg_database d
		WHERE locktype = 'advisory' AND database = d.oid AND datname = current_database())`)
	clitest.Run(t, rebuild...).Want(t, exit.Refused, "hides its timeline")
	clitest.Run(t, append(rebuild, "--lossless")...).Want(t, exit.OK)
	startCoordinators(t, r, 1)
	commitRow(t, r)
}
