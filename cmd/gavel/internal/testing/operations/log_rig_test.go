//go:build integration || soak

package operations_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const setupPage = "../../../../../docs/reference/manual-setup.md"

// logRig is a log in PostgreSQL and two banks at another server, set up as the manual says.
type logRig struct {
	t              *testing.T
	gavel          string
	primary, banks *pghost.Server
	// hosts are those of the log's URL.
	hosts []*pghost.Server
	// serve is the manual's command line of a coordinator.
	serve        []string
	coordinators []*child.Process
	transfers    int
}

func newRig(t *testing.T) *logRig {
	t.Helper()
	r := &logRig{t: t, gavel: testdb.Gavel(t),
		primary: testdb.StartPostgres(t, pghost.Config{Name: "log"}),
		banks:   testdb.StartPostgres(t, pghost.Config{Name: "banks"})}
	r.hosts = []*pghost.Server{r.primary}
	sql := testdb.DocumentedSQL(t, setupPage, "CREATE ROLE gavel_log")
	testdb.Exec(t, r.primary, "postgres", strings.Split(strings.TrimSpace(sql), "\n")...)
	for _, name := range clitest.Names {
		testdb.Exec(t, r.banks, "postgres", "CREATE DATABASE "+name)
		testdb.Exec(t, r.banks, name, "CREATE TABLE transfer (n int PRIMARY KEY)")
	}
	page, err := os.ReadFile(setupPage)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), sql+"```")
	_, rest, _ = strings.Cut(rest, "```sh\n")
	block, _, _ := strings.Cut(rest, "```")
	for line := range strings.Lines(block) {
		if args := strings.Fields(line)[1:]; args[0] == "coordinator" {
			r.serve = args
		} else {
			r.run(args...).Want(t, exit.OK)
		}
	}
	return r
}

func (r *logRig) env() []string {
	var hosts []string
	for _, srv := range r.hosts {
		hosts = append(hosts, fmt.Sprint("127.0.0.1:", srv.Port()))
	}
	return []string{"COORD_A=" + r.banks.DSN("bank_a"), "COORD_B=" + r.banks.DSN("bank_b"),
		"LOG_URL=postgres://gavel_log:secret@" + strings.Join(hosts, ",") + "/gavel"}
}

// run runs a command line as a process, which has the variables of the manual.
func (r *logRig) run(args ...string) clitest.Result {
	r.t.Helper()
	var out, errs strings.Builder
	cmd := exec.CommandContext(r.t.Context(), r.gavel, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), r.env()...), &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		r.t.Fatal(err)
	}
	r.t.Logf("gavel %s\n%s%s", strings.Join(args, " "), &out, &errs)
	return clitest.Result{Code: exit.Code(cmd.ProcessState.ExitCode()), Out: out.String(),
		Err: errs.String()}
}

// runHere is run within the test's process, which has the mutants. Files stand for the variables.
func (r *logRig) runHere(args ...string) clitest.Result {
	r.t.Helper()
	args = slices.Clone(args)
	for _, variable := range r.env() {
		name, value, _ := strings.Cut(variable, "=")
		for i, arg := range args {
			if before, isUsed := strings.CutSuffix(arg, "env:"+name); isUsed {
				args[i] = before + "file:" + writeFile(r.t, value)
			}
		}
	}
	got := clitest.Run(r.t, args...)
	r.t.Logf("gavel %s\n%s%s", strings.Join(args, " "), got.Out, got.Err)
	return got
}

// withBanks adds the flags that name the resources.
func withBanks(args ...string) []string {
	return append(args, "--resource", "bank_a=env:COORD_A", "--resource", "bank_b=env:COORD_B")
}

// startCoordinators replaces those that have ended.
func (r *logRig) startCoordinators(n int) {
	r.t.Helper()
	r.coordinators = nil
	for range n {
		p := child.Coordinator(r.gavel, r.t.TempDir(), "coordinator", slices.Concat(r.serve[1:],
			[]string{"--execute", "bank_a=env:COORD_A", "--execute", "bank_b=env:COORD_B"})...)
		p.Env = r.env()
		if err := p.Start(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() {
			if p.Kill(); r.t.Failed() {
				r.t.Logf("the coordinator at %s:\n%s", p.GRPC, p.Tail())
			}
		})
		r.coordinators = append(r.coordinators, p)
	}
}

func hasEnded(p *child.Process) bool {
	select {
	case <-p.Ended():
		return true
	default:
		return false
	}
}

// awaitOwner returns the coordinator that serves.
func (r *logRig) awaitOwner() (owner *child.Process) {
	r.t.Helper()
	clitest.Eventually(r.t, "a coordinator owns the log", func() bool {
		for _, p := range r.coordinators {
			if hasEnded(p) && p.ExitCode() >= 0 {
				r.t.Fatalf("a coordinator has ended:\n%s", p.Tail())
			}
			if !hasEnded(p) && child.Answers(r.t.Context(), p.HTTP, "/ownerz") {
				owner = p
			}
		}
		return owner != nil
	})
	return owner
}

// transfer commits over both banks. A takeover may roll an attempt back, so it repeats under a key.
func (r *logRig) transfer() {
	r.t.Helper()
	r.transfers++
	insert := fmt.Sprintf("INSERT INTO transfer VALUES (%d)", r.transfers)
	var addresses []string
	for _, p := range r.coordinators {
		addresses = append(addresses, p.GRPC)
	}
	var last string
	clitest.Eventually(r.t, "a transfer is committed", func() bool {
		r.awaitOwner()
		got := clitest.Run(r.t, "exec", "--coordinator", strings.Join(addresses, ","), "--key",
			fmt.Sprint("transfer-", r.transfers), "bank_a", insert, "bank_b", insert)
		if got.Err != last {
			last = got.Err
			r.t.Log(last)
		}
		return got.Code == exit.OK
	})
	for _, name := range clitest.Names {
		r.awaitSQL(r.banks, name, fmt.Sprint("(SELECT count(*) FROM transfer) = ", r.transfers))
	}
}

func (r *logRig) awaitSQL(srv *pghost.Server, database, condition string) {
	r.t.Helper()
	clitest.Eventually(r.t, condition, func() bool {
		return srv.Exec(r.t.Context(), database, "DO $$ BEGIN ASSERT "+condition+"; END $$") == nil
	})
}

// addStandby starts an asynchronous one, and names it in the log's URL before the primary.
func (r *logRig) addStandby() *pghost.Server {
	r.t.Helper()
	standby := testdb.StartPostgres(r.t, pghost.Config{Name: "standby", StandbyOf: r.primary})
	r.hosts = []*pghost.Server{standby, r.primary}
	r.awaitSQL(r.primary, "postgres", "EXISTS (SELECT FROM pg_stat_replication)")
	return standby
}

func (r *logRig) configure(name, value string) {
	r.t.Helper()
	if err := r.primary.Configure(r.t.Context(), map[string]string{name: value}); err != nil {
		r.t.Fatal(err)
	}
	r.awaitSQL(r.primary, "postgres", fmt.Sprintf("current_setting('%s') = '%s'", name, value))
}

func (r *logRig) addSynchronousStandby() *pghost.Server {
	r.t.Helper()
	standby := r.addStandby()
	r.configure("synchronous_standby_names", "*")
	r.awaitSQL(r.primary, "postgres", "(SELECT sync_state FROM pg_stat_replication) = 'sync'")
	// Commits wait for the standby only once the checkpointer has read the setting.
	testdb.Exec(r.t, r.primary, "postgres", "CHECKPOINT")
	return standby
}

// failOver kills the primary, and promotes a standby.
func (r *logRig) failOver(to *pghost.Server) {
	r.t.Helper()
	r.primary.Kill()
	if to.PID() == 0 {
		if err := to.Restart(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
	if err := to.Promote(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	r.primary = to
}

// awaitEnd returns what a coordinator has said, once it has ended.
func (r *logRig) awaitEnd(p *child.Process) clitest.Result {
	r.t.Helper()
	clitest.Eventually(r.t, "a coordinator ends", func() bool { return hasEnded(p) })
	said, err := os.ReadFile(p.Journal)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Logf("a coordinator:\n%s", said)
	return clitest.Result{Code: exit.Code(p.ExitCode()), Err: string(said)}
}
