//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestDoctorWithoutACoordinator: everything else is looked at while no coordinator runs.
func TestDoctorWithoutACoordinator(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	file := filepath.Join(t.TempDir(), "gavel.yaml")
	text := "data: " + c.Log + "\nresource:\n  bank_a: kv:" + c.Stores[0] + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r := clitest.Run(t, "doctor", "--all", "--config", file).Want(t, exit.Unreachable,
		"records verified",
		"a sync of the disk takes", "coordinator  FAIL", "bank_a       ok", "fix: ")
	if strings.Count(r.Out, "FAIL") != 1 {
		t.Error(r.Out)
	}
	r = clitest.Run(t, "doctor", "--config", file).
		Want(t, exit.Unreachable, "coordinator  FAIL", "silent-client: 5s", " checks passed; --all")
	if strings.Contains(r.Out, "  ok  ") {
		t.Error(r.Out)
	}
	// Who names only the log, or resources, may not have a coordinator yet.
	clitest.Run(t, "doctor", "--data", c.Log).Want(t, exit.OK, "coordinator  warn")
	clitest.Run(t, "doctor", "--data", c.Log, "--coordinator", testmain.RefusingAddr(t)).
		Want(t, exit.Unreachable, "coordinator  FAIL")
	left, err := filepath.Glob(filepath.Join(filepath.Dir(c.Log), ".gavel-doctor-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left beside the log: %v, %v", left, err)
	}
}

// TestDoctorAsksTheCoordinator, and leaves a store to it that only one process can open.
func TestDoctorAsksTheCoordinator(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	s := clitest.Start(t, "coordinator", "--data", c.Log, "--resource", "bank_a=kv:"+c.Stores[0])
	clitest.Run(t, "doctor", "--all", "--coordinator", s.GRPC, "--data", c.Log, "--resource",
		"bank_a=kv:"+c.Stores[0]).Want(t, exit.OK, s.GRPC+" answers",
		"bank_a       skip  the store was not checked", "in use by another process")
	// From another machine its own measurements have to do.
	clitest.Run(t, "doctor", "--all", "--coordinator", s.GRPC, "--http", s.HTTP).Want(t, exit.OK,
		"log          ok    the disk has ", "a sync of the disk takes ")
	clitest.Run(t, "doctor", "--coordinator", s.GRPC, "--http", testmain.RefusingAddr(t)).Want(t,
		exit.OK, "skip  the disk was not checked: the metrics of the active "+
			"coordinator cannot be read over HTTP: 127.0.0.1:", "with --http")
	s.Stop(t).Want(t, exit.OK)
}

// TestDoctorExitCodes: what does not answer is told apart from what is wrong.
func TestDoctorExitCodes(t *testing.T) {
	nobody := testmain.RefusingAddr(t)
	t.Setenv("GAVEL_ADDR", nobody)
	gone := []string{"doctor", "--call-timeout", "1s", "--resource", "gone=grpc://" + nobody}
	clitest.Run(t, "doctor").Want(t, exit.Unreachable, "FAIL", nobody)
	clitest.Run(t, gone...).Want(t, exit.Unreachable, "gone", "FAIL", "fix: ")
	empty := t.TempDir()
	r := clitest.Run(t, append(gone, "--data", empty, "-o", "json")...).Want(t, exit.Failure)
	var found []struct{ Subject, Level, What, Fix string }
	if err := json.Unmarshal([]byte(r.Out), &found); err != nil || len(found) != 3 ||
		found[0].Subject != "log" || !strings.Contains(found[0].Fix, "gavel log init "+empty) {
		t.Errorf("%+v, %v", found, err)
	}
	clitest.Run(t, "doctor", "--application", "a=env:X").Want(t, exit.Usage,
		"--application must name a --resource")
	clitest.Run(t, "doctor", "--resource", "a=env:NOT_SET").Want(t, exit.Usage, "NOT_SET")
}
