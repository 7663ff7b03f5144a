//go:build soak

package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// gavel is the path of the binary.
var gavel string

func TestMain(m *testing.M) {
	apphost.RunIfChild(setUpApp)
	testmain.Run(m, testdb.SharedGavel(&gavel))
}

// TestEveryFigureIsReported by a run that measures next to nothing.
func TestEveryFigureIsReported(t *testing.T) {
	checkReport(t, []string{"-duration", "50ms", "-takeovers", "1", "-records", "1000"},
		"| records forced", "| p50 of a transfer", "| kill -9 of", "owner hangs",
		"with 1,000 records", "a log in etcd 3.", "- disk: ")
}

func TestEveryFigureOfPglogIsReported(t *testing.T) {
	checkReport(t, []string{"-duration", "500ms", "-pglog"}, "| transfers a second",
		"| three replicas", "| kill -9 of", "owner hangs", "- PostgreSQL: 1", "- disk: ")
}

func checkReport(t *testing.T, args []string, wants ...string) {
	t.Helper()
	report := filepath.Join(t.TempDir(), "shared.md")
	err := run(t.Context(), append(args, "-gavel", gavel, "-out", report, "-rounds", "1",
		"-kills", "1", "-silences", "1"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", text)
	for _, want := range wants {
		if !strings.Contains(string(text), want) {
			t.Errorf("the report has no %q", want)
		}
	}
}
