//go:build soak

package system

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// newReplicaRig sets up the databases of examples/replicas. The log is at the server of bank_a, and
// bank_b is its witness.
func newReplicaRig(t *testing.T) (a, b *pghost.Server) {
	a, b = startPrivateServer(t), startPrivateServer(t)
	rig.New(t, rig.Config{Log: rig.LogInPostgres,
		Schema: []string{testdb.Accounts,
			`INSERT INTO acct VALUES ('alice', 1000000), ('bob', 0)`},
		LogDatabase: rig.DatabaseConfig{Server: a, Database: "gavel"},
		Databases: []rig.DatabaseConfig{{Server: a, Database: "bank"},
			{Server: b, Database: "bank"}}})
	return a, b
}

func formatLogEnv(server *pghost.Server) string {
	return "GAVEL_LOG=" + server.DSN("gavel") + "&user=" + rig.LogRole
}

func formatReplicaEnv(a, b *pghost.Server) []string {
	env := []string{formatLogEnv(a), "LISTEN=127.0.0.1:0"}
	for letter, server := range map[string]*pghost.Server{"A": a, "B": b} {
		url := server.DSN("bank") + "&user="
		env = append(env, "BANK_"+letter+"="+url+rig.AppRole,
			"COORD_"+letter+"="+url+rig.CoordinatorRole+ownerParameter)
	}
	return env
}

func startReplica(t *testing.T, a, b *pghost.Server, app string) *testproc.Process {
	p := testproc.Start(t, testproc.Command(formatReplicaEnv(a, b), app))
	awaitCommits(t, p)
	return p
}

// wantTransfers compares both balances with the commits that stopped processes have printed.
func wantTransfers(t *testing.T, a, b *pghost.Server, stopped ...*testproc.Process) {
	t.Helper()
	want := 0
	for _, p := range stopped {
		want += countCommits(p)
	}
	read := func(server *pghost.Server, id string) (n int) {
		must(t, connect(t, server.DSN("bank")).
			QueryRow(t.Context(), "SELECT bal FROM acct WHERE id = $1", id).Scan(&n))
		return n
	}
	if paid, got := 1000000-read(a, "alice"), read(b, "bob"); paid != want || got != want {
		t.Errorf("alice has paid %d and bob has %d after %d commits", paid, got, want)
	}
}

func countCommits(p *testproc.Process) int { return strings.Count(p.Output(), "committed; owner") }

func awaitCommits(t *testing.T, all ...*testproc.Process) {
	t.Helper()
	for _, p := range all {
		before := countCommits(p)
		if err := p.Await("commits",
			func() bool { return countCommits(p) > before+2 }); err != nil {
			t.Fatal(err)
		}
	}
}

func buildApp(t *testing.T) string {
	app := filepath.Join(t.TempDir(), "app")
	out, err := exec.Command("go", "build", "-C", root, "-o", app, "./examples/replicas").
		CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return app
}

func TestAdoptionFencesThePreviousRelease(t *testing.T) {
	t.Parallel()
	previous, current := releases.Previous().Build(t, "./examples/replicas"), buildApp(t)
	a, b := newReplicaRig(t)
	original := formatReplicaEnv(a, b)
	before := testproc.Start(t, testproc.Command(original, previous))
	awaitCommits(t, before)
	before.Terminate(t, syscall.SIGTERM)
	copied := append(formatReplicaEnv(a, b), formatLogEnv(testdb.CopyPostgres(t, a)))
	testproc.MustRun(t, testproc.Command(copied, rig.Gavel(t), "log", "adopt", "env:GAVEL_LOG"))
	adopter := testproc.Start(t, testproc.Command(copied, current))
	awaitCommits(t, adopter)
	adopter.Terminate(t, syscall.SIGTERM)

	code, output := testproc.Run(t, testproc.Command(original, previous))
	if code != 1 || !strings.Contains(output, "witness") {
		t.Errorf("on the original log, the previous release exits with %d:\n%s", code, output)
	}
	wantTransfers(t, a, b, before, adopter)
}

// TestRollingUpgradeAndRollback: each version forwards to the other, and takes the log from it.
func TestRollingUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	previous, current := releases.Previous().Build(t, "./examples/replicas"), buildApp(t)
	a, b := newReplicaRig(t)
	var all, running []*testproc.Process
	for _, app := range []string{previous, current, previous} {
		for range 4 {
			p := startReplica(t, a, b, app)
			all, running = append(all, p), append(running, p)
			if len(running) > 4 {
				running[0].Terminate(t, syscall.SIGTERM)
				running = running[1:]
			}
			awaitCommits(t, running...)
		}
	}
	for _, p := range running {
		p.Terminate(t, syscall.SIGTERM)
	}
	wantTransfers(t, a, b, all...)
	for i, p := range all {
		if n := strings.Count(p.Output(), "rolled back:"); n > 0 {
			t.Logf("process %d had %d rollbacks", i, n)
		}
	}
}

// TestStagingSteps runs the commands of the manual on a copy, while production commits.
func TestStagingSteps(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(root, "docs", "operations", "staging.md"))
	must(t, err)
	path := "PATH=" + filepath.Dir(rig.Gavel(t)) + ":" + os.Getenv("PATH")
	app := buildApp(t)
	a, b := newReplicaRig(t)
	beforeCopy := startReplica(t, a, b, app)
	beforeCopy.Terminate(t, syscall.SIGTERM)
	copyA, copyB := testdb.CopyPostgres(t, a), testdb.CopyPostgres(t, b)
	env := append(formatReplicaEnv(copyA, copyB), path)
	inProduction := startReplica(t, a, b, app)
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1) {
		t.Log(testproc.MustRun(t, testproc.Command(env, "sh", "-euc",
			string(block[1]))))
	}
	inStaging := startReplica(t, copyA, copyB, app)
	awaitCommits(t, inProduction, inStaging)
	inProduction.Terminate(t, syscall.SIGTERM)
	inStaging.Terminate(t, syscall.SIGTERM)
	wantTransfers(t, a, b, beforeCopy, inProduction)
	wantTransfers(t, copyA, copyB, beforeCopy, inStaging)
}
