//go:build soak

package initialize_test

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestChromiumOpensTheConsoleAfterHost(t *testing.T) {
	s, addr := newSite(t, "10"), testmain.ReservedAddr(t)
	s.init(s.resource("orders"), "--application=app", "--grpc", testmain.ReservedAddr(t),
		"--http", addr, "--host=localhost", "--apply").Want(t, exit.OK)
	startCoordinator(t, s.config)
	browser.Install(t).Look(t, "signin", "https://"+addr,
		filepath.Join(s.dir, "secrets", "certs", "coordinator", "console-token"))
}
