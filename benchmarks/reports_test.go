//go:build soak

// Package benchmarks runs the programs reads, overhead and shared with tiny sizes.
package benchmarks_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestMain(m *testing.M) { testmain.Run(m, rig.Share()) }

func TestEveryFigureIsReported(t *testing.T) {
	const faults = "-kills 1 -silences 1 "
	for name, c := range map[string]struct {
		command string
		wanted  []string
	}{
		"reads": {"./reads -duration 50ms -before " + rig.Gavel(t), []string{
			"| transfers per second without readers |",
			"| the same, against a build without consistent reads | **",
			"| the same at REPEATABLE READ, against readers with plain statements | **",
			"with readers at REPEATABLE READ, each every 100ms, against none | **",
			"| reads per second at STRICT |"}},
		"isolation": {"./reads -duration 50ms -isolation", []string{
			"| default | READ COMMITTED | REPEATABLE READ | STRICT | SERIALIZABLE |",
			"| at one database | 32 | **", "| coordinator process | 1 | **",
			"| coordinator process | 32 | **", "| embedded coordinator | 32 | **"}},
		"overhead": {"./overhead -workers overhead -only Django|Spring|psycopg2", []string{
			"| Django | **", "| Django, held cursor | **", "| Django on psycopg2 | **",
			"| SQLAlchemy on psycopg2 | **", "| Spring with JPA | **",
			"| Spring with JPA, against Narayana | **"}},
		"etcd": {"./shared " + faults + "-duration 50ms -takeovers 1 -records 1000", []string{
			"| records forced", "| p50 of a transfer", "| kill -9 of", "owner hangs",
			"with 1,000 records", "a log in etcd 3."}},
		"pglog": {"./shared " + faults + "-duration 500ms -pglog", []string{
			"| transfers a second", "| three replicas", "| kill -9 of", "owner hangs"}},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "report.md")
			testproc.MustRun(t, testproc.Command(nil, append(strings.Fields("go run "+c.command),
				"-gavel", rig.Gavel(t), "-rounds", "1", "-out", file)...))
			report, err := os.ReadFile(file)
			rig.Must(t, err)
			t.Logf("%s", report)
			for _, want := range append(c.wanted, "- PostgreSQL: 1", "- machine: ", "- disk: ") {
				if !strings.Contains(string(report), want) {
					t.Errorf("the report has no %q", want)
				}
			}
		})
	}
}
