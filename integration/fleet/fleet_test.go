//go:build soak

package fleet

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

const root = "../.."

func TestMain(m *testing.M) { testmain.Run(m) }

// site has the servers of examples/replicas. The log is at a, and b is its witness.
type site struct{ a, b *pghost.Server }

func newSite(t *testing.T) site {
	s := site{
		testdb.StartPostgres(t, pghost.Config{Name: "a"}, testdb.Accounts,
			`INSERT INTO acct VALUES ('alice', 1000000)`),
		testdb.StartPostgres(t, pghost.Config{Name: "b"}, testdb.Accounts,
			`INSERT INTO acct VALUES ('bob', 0)`,
			strings.Join(pgbranch.WitnessSchema("postgres"), ";")),
	}
	testdb.CreateDatabase(t, s.a, "gavel")
	log, err := pglog.Dial(pglog.Config{DSN: s.a.DSN("gavel")})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s site) env() []string {
	return []string{"BANK_A=" + s.a.DSN("postgres"), "BANK_B=" + s.b.DSN("postgres"),
		"COORD_A=" + s.a.DSN("postgres"), "COORD_B=" + s.b.DSN("postgres"),
		"GAVEL_LOG=" + s.a.DSN("gavel"), "LISTEN=127.0.0.1:0"}
}

func (s site) start(t *testing.T, app string) *testproc.Process {
	p := testproc.Start(t, testproc.Command(s.env(), app))
	awaitCommits(t, p)
	return p
}

// wantTransfers compares both balances with the commits that stopped processes have printed.
func (s site) wantTransfers(t *testing.T, stopped ...*testproc.Process) {
	t.Helper()
	want := 0
	for _, p := range stopped {
		want += countCommits(p)
	}
	paid := banktest.Scan[int](t, s.a, `SELECT 1000000 - bal FROM acct`)
	if got := banktest.Scan[int](t, s.b, `SELECT bal FROM acct`); paid != want || got != want {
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

func buildApp(t *testing.T, tree string) string {
	app := filepath.Join(t.TempDir(), "app")
	out, err := exec.Command("go", "build", "-C", tree, "-o", app, "./examples/replicas").
		CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return app
}

func buildPreviousApp(t *testing.T) string {
	return releases.Previous().Build(t, "./examples/replicas")
}

func TestAdoptionFencesThePreviousRelease(t *testing.T) {
	previous, original := buildPreviousApp(t), newSite(t)
	before := original.start(t, previous)
	before.Terminate(t, syscall.SIGTERM)
	copied := append(original.env(), "GAVEL_LOG="+testdb.CopyPostgres(t, original.a).DSN("gavel"))
	testproc.MustRun(t, testproc.Command(copied, testdb.Gavel(t), "log", "adopt", "env:GAVEL_LOG"))
	adopter := testproc.Start(t, testproc.Command(copied, buildApp(t, root)))
	awaitCommits(t, adopter)
	adopter.Terminate(t, syscall.SIGTERM)

	code, output := testproc.Run(t, testproc.Command(original.env(), previous))
	if code != 1 || !strings.Contains(output, "witness") {
		t.Errorf("on the original log, the previous release exits with %d:\n%s", code, output)
	}
	original.wantTransfers(t, before, adopter)
}

// TestRollingUpgradeAndRollback: each version forwards to the other, and takes the log from it.
func TestRollingUpgradeAndRollback(t *testing.T) {
	previous, current, s := buildPreviousApp(t), buildApp(t, root), newSite(t)
	var all, running []*testproc.Process
	for _, app := range []string{previous, current, previous} {
		for range 4 {
			p := s.start(t, app)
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
	s.wantTransfers(t, all...)
	for i, p := range all {
		if n := strings.Count(p.Output(), "rolled back:"); n > 0 {
			t.Logf("process %d had %d rollbacks", i, n)
		}
	}
}

// TestStagingSteps runs the commands of the manual on a copy, while production commits.
func TestStagingSteps(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "operations", "staging.md"))
	if err != nil {
		t.Fatal(err)
	}
	path := "PATH=" + filepath.Dir(testdb.Gavel(t)) + ":" + os.Getenv("PATH")
	app, production := buildApp(t, root), newSite(t)
	beforeCopy := production.start(t, app)
	beforeCopy.Terminate(t, syscall.SIGTERM)
	staging := site{testdb.CopyPostgres(t, production.a), testdb.CopyPostgres(t, production.b)}
	inProduction := production.start(t, app)
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1) {
		t.Log(testproc.MustRun(t, testproc.Command(append(staging.env(), path), "sh", "-euc",
			string(block[1]))))
	}
	inStaging := staging.start(t, app)
	awaitCommits(t, inProduction, inStaging)
	inProduction.Terminate(t, syscall.SIGTERM)
	inStaging.Terminate(t, syscall.SIGTERM)
	production.wantTransfers(t, beforeCopy, inProduction)
	staging.wantTransfers(t, beforeCopy, inStaging)
}
