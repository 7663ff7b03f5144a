//go:build integration || soak

package system

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// operator runs commands against the coordinator process of a rig, whose delegate is a.
type operator struct {
	*rig.Rig
	t *testing.T
}

func (o operator) run(line string) (output string, code int) {
	o.t.Helper()
	args := append(strings.Fields(line), "--config", o.Coordinators[0].SettingsFile)
	out, err := o.Command(o.t.Context(), args...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return string(out), exit.ExitCode()
	}
	must(o.t, err)
	return string(out), 0
}

func (o operator) expect(line string, wantCode int, parts ...string) string {
	o.t.Helper()
	out, code := o.run(line)
	if code != wantCode {
		o.t.Fatalf("gavel %s exits with %d, want %d:\n%s", line, code, wantCode, out)
	}
	wantText(o.t, "gavel "+line, out, parts...)
	return out
}

// awaitMatch repeats a command until its output matches, and returns the submatches.
func (o operator) awaitMatch(line, pattern string) (found []string) {
	o.t.Helper()
	testmain.Await(o.t, "gavel "+line+" prints "+pattern, func() bool {
		out, _ := o.run(line)
		found = regexp.MustCompile(pattern).FindStringSubmatch(out)
		return found != nil
	})
	return found
}

func (o operator) begin(delegate string) txn.Begun {
	begun, err := o.Conn.Begin(o.t.Context(),
		txn.BeginRequest{Resources: []string{"a", "b"}, Delegate: delegate, Timeout: time.Hour})
	must(o.t, err)
	return begun
}

// beginLostCommit leaves the state of a commit whose marker and COMMIT record are lost.
func (o operator) beginLostCommit() txn.ID {
	begun, b := o.begin(""), o.Databases[1]
	name := begun.Branches[1].Name
	prepareBranch(o.t, b.AppURL(), rig.OwnerRole, name, creditOneSQL)
	_, err := o.Conn.Commit(o.t.Context(), txn.CommitRequest{ID: begun.ID, Delegate: 1})
	must(o.t, err)
	must(o.t, b.Exec(o.t.Context(), "COMMIT PREPARED '"+name.String()+"'"))
	return begun.ID
}

// The delegate dies while one transfer commits, one has not reached its PREPARE, and one has
// committed only at b.
func TestOneCommandEndsTheHazardsOfAFailover(t *testing.T) {
	t.Parallel()
	o := operator{rig.New(t, rig.Config{Coordinators: 1, Databases: []rig.DatabaseConfig{
		{Name: "a", Standby: rig.AsyncStandby}, {Name: "b"}}}), t}
	a, b, process := o.Databases[0], o.Databases[1], o.Coordinators[0]
	half, unprepared := o.beginLostCommit().String(), o.begin("a").ID.String()
	awaitReplication(t, a)
	_, err := connect(t, a.AdminURL()).Exec(t.Context(), "BEGIN; LOCK gavel.marker IN SHARE MODE")
	must(t, err)
	answer := make(chan error, 1)
	go func() {
		answer <- o.Transfer(t.Context(), client.New(o.Conn, client.AskFor(time.Hour),
			client.Timeout(time.Hour)), client.Delegate("a"))
	}()
	testmain.Await(t, "the transfer waits at its marker", func() bool {
		return rig.Value[int](t, a, "SELECT count(*) FROM pg_locks WHERE NOT granted") > 0
	})
	a.Server().Kill()
	committing := o.awaitMatch("tx ls --state IN_DOUBT", `(\S+) +IN_DOUBT`)[1]
	o.awaitMatch("status --details", `their delegate a .*(\n +why: .*)*`+committing)
	forced := o.expect("tx resolve --commit --dry-run "+committing, 0, "cannot change the delegate")
	if strings.Count(forced, "COMMIT PREPARED") != 1 {
		t.Errorf("the dry run promises a statement at the delegate:\n%s", forced)
	}

	process.Kill()
	must(t, a.Promote(t.Context()))
	const resolve = "tx resolve --delegate a --abort "
	o.expect("recover --apply", 1, "gavel "+resolve+"--dry-run")
	must(t, process.Restart(t.Context()))
	o.awaitMatch("tx ls --state HEURISTIC", `(?s)(HEURISTIC .*){3}`)
	o.awaitMatch("status", "run: gavel "+resolve+"--dry-run")
	o.expect("recover", 1, "gavel "+resolve+"--dry-run")
	o.expect("tx show "+committing, 1, "gavel "+resolve+"--dry-run")
	o.expect(resolve+"--dry-run", 0, half, unprepared, committing,
		"fenced", "relay log", "filtered")
	o.expect("tx resolve --delegate b --abort --dry-run", 0, "No transaction")
	o.expect("tx resolve --delegate c --abort --dry-run", 2, "must name a resource")
	o.expect("tx resolve --delegate a --commit --dry-run", 2, "needs --abort")
	o.expect(resolve+"--etag 0 --reason failover", 4, "Nothing was changed")
	if countPrepared(t, b) != 1 {
		t.Fatal("the branch has ended without a confirmation")
	}

	etag := o.awaitMatch(resolve+"--dry-run", `--etag \w+`)[0]
	o.expect(resolve+etag+" --reason failover --timeout 1m", 1, "closed: 2 of 3",
		"commits:\n  "+unprepared, "gavel tx show "+half)
	o.expect(resolve+etag+" --reason failover", 0, "No transaction", "does not cover: 1.")
	if got := rig.AnswerOf(<-answer); got != rig.Heuristic || countPrepared(t, b) != 0 {
		t.Errorf("the answer is %q, with %d prepared branches", got, countPrepared(t, b))
	}
	wantChanges(t, o.Rig, 0, 1)
	o.expect("tx forget --reason repaired "+half, 0)
	o.awaitMatch("status", "All is well")
}
