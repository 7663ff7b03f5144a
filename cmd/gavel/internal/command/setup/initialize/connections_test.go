//go:build integration || soak

package initialize_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestConnectionShortageIsReported(t *testing.T) {
	s := newSite(t, "100")
	s.init(s.resource("orders")+"&gavel_max_connections=many").
		Want(t, exit.Usage, "gavel_max_connections must be a number")
	const shortage = "needs 4 connections for gavel, and gavel_max_connections is 3"
	s.init("--apply", "--application=app", s.resource("orders")+"&gavel_max_connections=3",
		s.resource("billing")).Want(t, exit.OK, trialPassed, "note     the server "+shortage)
	// A coordinator in the test's process would count towards the need that doctor finds.
	nowhere := testmain.RefusingAddr(t)
	clitest.Run(t, "doctor", "--config", s.config, "--coordinator", nowhere, "--http", nowhere).
		Want(t, exit.Unreachable, "warn  the server "+shortage)
	c := clitest.Start(t, "coordinator", "--config", s.config)
	flags := []string{"--config", s.config, "--coordinator", c.GRPC, "--http", c.HTTP}
	testmain.Await(t, "the verdict", func() bool {
		out := clitest.Run(t, append([]string{"status"}, flags...)...).Out
		return strings.Contains(strings.Join(strings.Fields(out), " "), shortage)
	})
}

func TestDoctorAdvisesToReserveConnections(t *testing.T) {
	s, nowhere := newSite(t, "10"), testmain.RefusingAddr(t)
	limit := s.findLine(s.initBoth("--apply").Want(t, exit.OK), `ALTER ROLE "app"`)
	doctor := []string{"doctor", "--all", "--config", s.config, "--coordinator", nowhere}
	clitest.Run(t, doctor...).Want(t, exit.Unreachable, "warn  applications can take all",
		"fix: "+strings.TrimSpace(limit))
	s.exec("orders", limit)
	clitest.Run(t, doctor...).Want(t, exit.Unreachable, "ok    connections are reserved")
	s.exec("orders", "CREATE ROLE reports LOGIN")
	clitest.Run(t, doctor...).Want(t, exit.Unreachable, "among these roles: app, reports")
}
