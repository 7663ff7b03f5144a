//go:build soak

package initialize_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Patroni passes max_prepared_transactions on the command line, which overrides ALTER SYSTEM.
func TestAllCommandsNoticeSlotsOnTheCommandLine(t *testing.T) {
	t.Parallel()
	srv, setOption := startWithOption(t, "--max_prepared_transactions=0")
	s := newSiteOn(t, srv)
	grpc, http := testmain.ReservedAddr(t), testmain.ReservedAddr(t)
	checkAdvice := func() {
		t.Helper()
		const advice = "set max_prepared_transactions=100 on the command line"
		for _, r := range []clitest.Result{
			s.initBoth("--sql").Want(t, exit.OK, advice),
			s.initBoth("--apply", "--grpc", grpc, "--http", http).Want(t, exit.Failure, advice),
			clitest.Run(t, "doctor", "--config", s.config, "--coordinator", grpc, "--http", http).
				Want(t, exit.Failure, advice),
			clitest.Run(t, "coordinator", "--check", "--config", s.config).
				Want(t, exit.Failure, advice),
		} {
			for _, wrong := range []string{"ALTER SYSTEM SET max_prepared", "restart pending",
				"waits for a restart", "needs a restart"} {
				if strings.Contains(r.Out, wrong) {
					t.Errorf("the output has %q:\n%s", wrong, r.Out)
				}
			}
		}
	}
	checkAdvice()
	s.exec("postgres", "ALTER SYSTEM SET max_prepared_transactions = 100",
		"SELECT pg_reload_conf()")
	checkAdvice()

	setOption("--max_prepared_transactions=100")
	s.restart()
	s.init("--apply").Want(t, exit.OK, trialPassed)
}

// startWithOption starts a server through a script that adds an option to its command line.
// setOption replaces the option for the next start.
func startWithOption(t *testing.T, option string) (_ *pghost.Server, setOption func(string)) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	inst, err := pghost.Find()
	must(err)
	// The server may run as another user, who cannot enter t.TempDir.
	dir, err := os.MkdirTemp("", "gavel-bin-")
	must(err)
	t.Cleanup(func() { must(os.RemoveAll(dir)) })
	must(os.Chmod(dir, 0o755))
	for _, tool := range []string{"initdb", "pg_controldata"} {
		must(os.Symlink(filepath.Join(inst.BinDir, tool), filepath.Join(dir, tool)))
	}
	setOption = func(option string) {
		// A child that is forked while the script is open would make it fail with ETXTBSY.
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		script := fmt.Sprintf("#!/bin/sh\nexec '%s/postgres' \"$@\" %s\n", inst.BinDir, option)
		must(os.WriteFile(filepath.Join(dir, "postgres"), []byte(script), 0o755))
	}
	setOption(option)
	wrapped := inst
	wrapped.BinDir = dir
	srv, err := wrapped.Start(t.Context(), pghost.Config{})
	must(err)
	t.Cleanup(func() { must(srv.Stop(context.WithoutCancel(t.Context()))) })
	return srv, setOption
}
