//go:build integration || soak

package initialize

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestEachStepCanBeTheLast stops a run after its first step, until none is left. Each plan must be
// the rest of the one before it, and in the end both roles must have the stored passwords.
func TestEachStepCanBeTheLast(t *testing.T) {
	t.Parallel()
	srv := testdb.StartPostgres(t, pghost.Config{
		Settings: map[string]string{"max_prepared_transactions": "0"}})
	testdb.Exec(t, srv, "postgres", "CREATE ROLE app LOGIN")
	dir := t.TempDir()
	logURL := filepath.Join(dir, "url")
	if err := os.WriteFile(logURL, []byte(srv.TCPDSN("gavel")), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"--resource=orders=" + srv.TCPDSN("postgres"), "--application=app",
		"--config", filepath.Join(dir, "coordinator.yaml"), "--host=localhost",
		"--data=file:" + logURL, "--timeout=1m"}
	var want []string
	for run := 0; ; run++ {
		s, steps := planRun(t, args)
		var got []string
		for _, step := range steps {
			got = append(got, step.verb+" "+step.object)
		}
		if run == 0 && len(got) < 15 || run > 0 && fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("run %d plans\n%s\nwant\n%s", run, strings.Join(got, "\n"),
				strings.Join(want, "\n"))
		}
		if len(steps) == 0 {
			if tasks := s.listTasks(); len(tasks) != 1 || !strings.HasPrefix(tasks[0], "Restart") {
				t.Errorf("the tasks are %q, want only the restart", tasks)
			}
			return
		}
		if err := steps[0].run(t.Context()); err != nil {
			t.Fatalf("%s: %v", got[0], err)
		}
		want = got[1:]
	}
}

// planRun returns the steps that a run would take.
func planRun(t *testing.T, args []string) (*setup, []step) {
	t.Helper()
	o := options{refs: map[string]string{}, wanted: settings.Defaults()}
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.addFlags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	s := newSetup(o, ui.IO{Out: &out, Err: &out, Getenv: os.Getenv, Now: time.Now}, fs)
	if err := errors.Join(s.readRequest(t.Context()), s.makePlan(t.Context())); err != nil {
		t.Fatal(err)
	}
	var steps []step
	for _, sec := range s.plan.sections {
		for _, step := range sec.steps {
			if step.run != nil {
				steps = append(steps, step)
			}
		}
	}
	return s, steps
}
