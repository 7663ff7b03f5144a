//go:build soak

package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// gavel is the path of the binary.
var gavel string

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.SharedGavel(&gavel))
}

// TestEveryFigureIsReported by a run that measures next to nothing.
func TestEveryFigureIsReported(t *testing.T) {
	report := filepath.Join(t.TempDir(), "reads.md")
	err := run(t.Context(), []string{"-gavel", gavel, "-before", gavel, "-out", report,
		"-rounds", "1", "-duration", "50ms"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| transfers per second without readers |",
		"| the same, against a build without consistent reads | **",
		"| the same at REPEATABLE READ, against readers with plain statements | **",
		"with readers at REPEATABLE READ, each every 100ms, against none | **",
		"| reads per second at STRICT |", "- machine: "} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the report has no %q:\n%s", want, text)
		}
	}
}

func TestEveryIsolationLevelIsReported(t *testing.T) {
	var report strings.Builder
	err := run(t.Context(), []string{"-gavel", gavel, "-isolation", "-rounds", "1",
		"-duration", "50ms", "-out", filepath.Join(t.TempDir(), "isolation.md")}, &report)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| at one database | 32 | READ COMMITTED |",
		"| coordinator process | 1 | default |", "| coordinator process | 32 | REPEATABLE READ |",
		"| embedded coordinator | 32 | STRICT |", "| coordinator process | 32 | SERIALIZABLE |",
		"- machine: "} {
		if !strings.Contains(report.String(), want) {
			t.Errorf("the report has no %q:\n%s", want, &report)
		}
	}
}
