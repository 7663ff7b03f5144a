// Package commands tests the command tree, and the commands that need no database server. The
// name of a file starts with its command.
package commands_test

import (
	"context"
	"log/slog"
	"net/http"
	"testing"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	clitest.RunAsGavel("lock", "status")
	testmain.Run(m, clitest.NoDefaultCoordinator())
}

// serveGRPC serves until the test ends, and returns the flag with its address.
func serveGRPC(t *testing.T, register func(grpc.ServiceRegistrar)) string {
	t.Helper()
	l, err := serve.Config{GRPC: "127.0.0.1:0", HTTP: "127.0.0.1:0", Service: server.Service,
		Logger: slog.New(slog.DiscardHandler)}.Listen()
	if err != nil {
		t.Fatal(err)
	}
	addr, _ := l.Addrs()
	s := l.Serve(register, http.NotFoundHandler())
	t.Cleanup(func() { s.Stop(context.Background()) })
	return "--coordinator=" + addr
}

// serveFake is serveGRPC for the real server on a fake coordinator.
func serveFake(t *testing.T, c server.Coordinator) string {
	t.Helper()
	return serveGRPC(t, server.New(c, server.Options{}).Register)
}
