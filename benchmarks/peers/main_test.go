//go:build soak

package main

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain also runs as the Go worker, and as the program itself.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "worker" || os.Args[1] == "-gavel") {
		main()
		return
	}
	testmain.Run(m, rig.Share())
}

// runReport builds the workers, and returns the report of a run. The run has its own process,
// because -cloud slows down all later syncs of a process.
func runReport(t *testing.T, args ...string) string {
	t.Helper()
	workers := t.TempDir()
	if out, err := exec.Command("workers/build.sh", workers).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var report strings.Builder
	cmd := exec.CommandContext(t.Context(), os.Args[0], append([]string{"-gavel", rig.Gavel(t),
		"-workers", workers, "-out", filepath.Join(t.TempDir(), "report.md")}, args...)...)
	cmd.Stdout, cmd.Stderr = io.MultiWriter(&report, t.Output()), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return report.String()
}

// No coordinator can finish a branch behind a failed sidecar, so each fault must show in the table.
func TestEachFaultOfTheSidecarLastsUntilTheReturn(t *testing.T) {
	report := runReport(t, "-recovery", "-observe", shortestOutage.String(),
		"-only", "sidecar/(killed|paused|cut-off)")
	for _, f := range []rig.Fault{rig.Killed, rig.Paused, rig.CutOff} {
		_, row, _ := strings.Cut(report, "| sidecar/"+string(f)+"/go-gavel |")
		if locked, _, _ := strings.Cut(row, "|"); !strings.Contains(locked, "**return + ") {
			t.Errorf("%s: the undecided transfer was locked for %q", f, locked)
		}
	}
}

func TestRollingRestartOfCoordinatorsFailsNoRequest(t *testing.T) {
	report := runReport(t, "-recovery", "-only", "planned/rolling-coordinators")
	if got, want := strings.Count(report, "| 0 of "), len(listPlannedLines()); got != want {
		t.Errorf("%d lines have no failure, want %d", got, want)
	}
}

func TestEveryLineIsReported(t *testing.T) {
	report := runReport(t, "-rounds", "1", "-duration", "20ms", "-warm-up", "0s")
	// Each branch has BEGIN, UPDATE, PREPARE TRANSACTION and COMMIT PREPARED.
	wanted := []string{"| " + pythonByHand + " | 8.0 | 0.0 |", "narayana-jta-", "- machine: "}
	for _, pair := range listComparisons() {
		wanted = append(wanted, "| "+pair[0]+" against "+pair[1]+" | **")
	}
	for _, want := range wanted {
		if !strings.Contains(report, want) {
			t.Errorf("the report has no %q", want)
		}
	}
}

// The run itself fails if a log or a server avoids the delay of its syncs.
func TestEveryCloudRatioIsReported(t *testing.T) {
	report := runReport(t, "-cloud", "-rounds", "1", "-duration", "20ms", "-warm-up", "0s")
	want := len(listCloudComparisons())*len(listCloudLoads()) +
		len(listDelegateComparisons())*len(listDiskLoads())
	if got := strings.Count(report, "×**"); got != want {
		t.Errorf("the report has %d ratios, want %d", got, want)
	}
}

func TestEveryMySQLRatioIsReported(t *testing.T) {
	report := runReport(t, "-mysql", "-rounds", "1", "-duration", "20ms", "-warm-up", "0s")
	for _, name := range []string{javaGavel, goGavel} {
		_, rest, _ := strings.Cut(report, "| "+name+" against "+atomikos)
		if row, _, _ := strings.Cut(rest, "\n"); strings.Count(row, "×") != 4 {
			t.Errorf("%s has the ratios %q, want two for each product", name, row)
		}
	}
}

func TestEveryFigureOfMarkersIsReported(t *testing.T) {
	report := runReport(t, "-markers", "-rounds", "1", "-duration", "50ms", "-warm-up", "0s",
		"-observe", shortestOutage.String())
	if strings.Count(report, "×**") != 16 || strings.Count(report, " s |") != 12 {
		t.Errorf("the report lacks some of its 16 ratios and 12 times:\n%s", report)
	}
}

func TestAuditRejectsIncompleteTransfers(t *testing.T) {
	r := rig.New(t, rig.Config{Schema: formatPostgresSchema()})
	want := sums{}.addTransfers(1, 2)
	for _, step := range []struct {
		database, sql string
		want          error
	}{
		{"a", "SELECT", bench.ErrAudit},
		{"a", "UPDATE acct SET bal = -1 WHERE id = 0", bench.ErrAudit},
		{"b", "UPDATE acct SET bal = 1 WHERE id = 1", nil},
		{"b", "BEGIN; PREPARE TRANSACTION 'left'", bench.ErrAudit},
		{"b", "ROLLBACK PREPARED 'left'", nil},
	} {
		rig.Must(t, r.Database("bank_"+step.database).Exec(t.Context(), step.sql))
		if err := want.audit(t.Context(), r); !errors.Is(err, step.want) {
			t.Errorf("after %s: got %v, want %v", step.sql, err, step.want)
		}
	}
}
