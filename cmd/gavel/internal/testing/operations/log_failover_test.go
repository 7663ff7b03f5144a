//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const logURL = "env:LOG_URL"

// TestFailoverStopsUntilAcceptedOrDeclared follows a log from the manual's set-up through a
// takeover, a promotion that stops it, and one that is declared lossless.
func TestFailoverStopsUntilAcceptedOrDeclared(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	standby := r.addSynchronousStandby()
	r.startCoordinators(3)
	r.transfer()
	killed := r.awaitOwner()
	killed.Kill()
	r.transfer()

	r.failOver(standby)
	for _, p := range r.coordinators {
		if p != killed {
			r.awaitEnd(p).Want(t, exit.Refused, "the log has stopped", "timeline 2 instead of 1",
				"gavel log accept "+logURL, "gavel log adopt "+logURL)
		}
	}
	r.run("log", "stat", logURL).Want(t, exit.OK, "STOPPED: ")
	r.run("log", "move", logURL, t.TempDir()).Want(t, exit.Refused, "the log has stopped")
	r.run(withBanks("log", "accept", logURL, "--lossless", "--reason", "a drill")...).Want(t,
		exit.OK, "goes on", "failovers are declared lossless")
	r.run(withBanks("log", "accept", logURL)...).Want(t, exit.OK, "nothing was changed")

	standby = r.addSynchronousStandby()
	r.startCoordinators(1)
	r.transfer()
	r.failOver(standby)
	r.transfer()
	r.run("audit", "--coordinator", r.awaitOwner().GRPC).Want(t, exit.OK, "ACCEPT_IDENTITY",
		"a drill", "timeline 2 instead of 1")
}

// TestAcceptRefusesLostRecords: a standby is promoted that has missed a transfer.
func TestAcceptRefusesLostRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.startCoordinators(1)
	r.transfer()
	standby := r.addStandby()
	r.run("log", "init", fmt.Sprintf("postgres://gavel_log@127.0.0.1:%d/gavel?password=file:%s",
		standby.Port(), writeFile(t, "secret"))).Want(t, exit.Refused, "the server is a standby",
		"Nothing was changed.")
	standby.Kill()
	r.awaitOwner().Kill()
	r.startCoordinators(1)
	r.transfer()
	r.awaitSQL(r.banks, "bank_b", "(SELECT max(epoch) FROM gavel.witness) >= 2")
	r.awaitOwner().Kill()
	r.failOver(standby)

	gone := "bank_b=postgres://gavel@" + testmain.RefusingAddr(t) + "/bank_b"
	for _, c := range []struct {
		flags []string
		code  exit.Code
		said  string
	}{
		{withBanks("--lossless"), exit.Refused, "a witness has seen more of it"},
		{[]string{"--accept-no-witness"}, exit.Usage, "are not named: bank_"},
		{withBanks("--without", "bank_c"), exit.Usage, "--without must name"},
		{[]string{"--without", "bank_a", "--resource", gone}, exit.Unreachable, "--without NAME"},
		{withBanks("--without", "bank_a"), exit.Refused, "bank_b"},
		{withBanks("--without", "bank_a,bank_b"), exit.Usage, "--accept-no-witness"},
	} {
		got := r.runHere(slices.Concat([]string{"log", "accept", logURL}, c.flags)...)
		if got.Code == exit.OK {
			t.Fatalf("a log that has lost records was accepted with %v", c.flags)
		}
		got.Want(t, c.code, c.said)
	}
	r.run("log", "stat", logURL).Want(t, exit.OK, "STOPPED: ", "not declared lossless")
	testdb.Exec(t, r.primary, "gavel", "SELECT pg_sleep_until(max(expires)) FROM gavel.log_lease")
	r.run("log", "adopt", logURL).Want(t, exit.OK, "is now log ")
	r.startCoordinators(1)
	r.transfer()
}

// TestAcceptGoesPastWitnessesThatAreGone, and says so on record. A sidecar is asked too.
func TestAcceptGoesPastWitnessesThatAreGone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	sidecar := clitest.Start(t, "participant", "--name", "store", "--kv", t.TempDir())
	store := []string{"--resource", "store=grpc://" + sidecar.GRPC}
	r.serve = append(r.serve, store...)
	r.startCoordinators(1)
	awaitResource := func() {
		clitest.Eventually(t, "the sidecar is registered", func() bool {
			return r.readiness(r.awaitOwner(), "resource store")
		})
	}
	r.transfer()
	awaitResource()
	standby := r.addStandby()
	standby.Kill()
	r.awaitOwner().Kill()
	r.startCoordinators(1)
	awaitResource()
	r.awaitOwner().Kill()
	r.failOver(standby)

	accept := []string{"log", "accept", logURL, "--without", "bank_a,bank_b", "--accept-no-witness"}
	refused := r.runHere(slices.Concat(accept, store)...)
	if refused.Code == exit.OK {
		t.Fatal("a log that has lost records was accepted although a sidecar has seen them")
	}
	refused.Want(t, exit.Refused, "seen more of it: resource store")
	r.run(append(accept, "--without", "store")...).Want(t, exit.OK, "goes on")
	r.run("log", "dump", logURL).Want(t, exit.OK, "not asked: bank_a, bank_b, store",
		"no witness was required")
}

// readiness reports whether a check of /readyz has passed.
func (r *logRig) readiness(p *child.Process, check string) bool {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + p.HTTP + "/readyz?verbose")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return strings.Contains(string(body), "[+]"+check)
}

// TestStandbySurvivesOutageOfTheLog: the owner dies with the server, and the standby takes over
// when that is back. The declaration changes under a coordinator that runs.
func TestStandbySurvivesOutageOfTheLog(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.startCoordinators(2)
	r.transfer()
	r.run("log", "accept", logURL, "--lossless").Want(t, exit.OK, "are declared lossless")
	r.transfer()
	owner := r.awaitOwner()
	standby := r.coordinators[1-slices.Index(r.coordinators, owner)]
	r.primary.Kill()
	owner.Kill()
	r.run("log", "init", logURL).Want(t, exit.Unreachable, "no answer from PostgreSQL",
		"Nothing was changed.", "address of the log's database")
	r.run(slices.Concat(r.serve, []string{"--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"})...).
		Want(t, exit.Unreachable, "no answer from PostgreSQL")
	if hasEnded(standby) {
		t.Fatalf("the standby has ended:\n%s", standby.Tail())
	}
	if err := r.primary.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.transfer()
}

// TestAcceptAtHiddenTimelineAsksWitnesses: the log can be read only once it is declared lossless,
// so the declaration stays although a witness objects.
func TestAcceptAtHiddenTimelineAsksWitnesses(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.startCoordinators(1)
	r.transfer()
	r.awaitOwner().Kill()
	r.awaitSQL(r.primary, "gavel",
		"NOT EXISTS (SELECT FROM gavel.log_lease WHERE expires > clock_timestamp())")
	for _, bank := range clitest.Names {
		testdb.Exec(t, r.banks, bank, "UPDATE gavel.witness SET lsn = lsn + 1000000")
	}
	testdb.Exec(t, r.primary, "gavel", testdb.HideWAL())

	accept := []string{"log", "accept", logURL, "--lossless"}
	for code, args := range map[exit.Code][]string{
		exit.Refused: withBanks(accept...), exit.Usage: accept,
	} {
		testdb.Exec(t, r.primary, "gavel", "UPDATE gavel.log_head SET lossless = false")
		got := r.runHere(args...)
		if strings.Contains(got.Err, "Nothing was changed") {
			t.Error("the declaration is stored, and the command denies it")
		}
		got.Want(t, code, "Failovers are now declared lossless")
	}
	dump := r.run("log", "dump", logURL).Want(t, exit.OK)
	if strings.Contains(dump.Out, "lossless") {
		t.Error("a log that was set back has grown by an audit entry")
	}
}

// loseLog removes the tables of a log that the banks have witnessed, and returns its id.
func (r *logRig) loseLog() (id string) {
	r.t.Helper()
	var stat struct {
		ID string `json:"log_id"`
	}
	out := r.run("log", "stat", logURL, "-o", "json").Want(r.t, exit.OK).Out
	if err := json.Unmarshal([]byte(out), &stat); err != nil {
		r.t.Fatal(err)
	}
	r.startCoordinators(1)
	r.transfer()
	r.awaitSQL(r.banks, "bank_a", "EXISTS (SELECT FROM gavel.witness)")
	r.awaitOwner().Kill()
	testdb.Exec(r.t, r.primary, "gavel", "DROP SCHEMA gavel CASCADE")
	return stat.ID
}

// TestLostLogIsNotReplacedAfterAFailedRead: the server refuses the first login of log init, and
// would accept the second.
func TestLostLogIsNotReplacedAfterAFailedRead(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.loseLog()
	refusing := fmt.Sprint("127.0.0.1:", r.banks.Port())
	address := listenInTurn(t, refusing, fmt.Sprint("127.0.0.1:", r.primary.Port()))
	at := "file:" + writeFile(t, "postgres://gavel_log:secret@"+address+"/gavel?sslmode=disable")
	for _, said := range []string{"denies access", "saw one"} {
		got := r.runHere(withBanks("log", "init", at)...)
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
	r := newRig(t)
	rebuild := withBanks("recover", "--rebuild", "--apply", "--replaces", r.loseLog(), "--log",
		logURL)
	testdb.Exec(t, r.primary, "gavel", testdb.HideWAL())
	r.awaitSQL(r.banks, "bank_a", "NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory')")
	r.run(rebuild...).Want(t, exit.Refused, "hides its timeline")
	r.run(append(rebuild, "--lossless")...).Want(t, exit.OK)
	r.startCoordinators(1)
	r.transfer()
}
