// Package console adds the web console of gavel coordinator to the replicas of an application:
//
//	r, err := replica.Open(ctx, replica.Config{
//		…
//		Console: console.Config{},
//	})
//
// Each replica listens, and forwards its connections to the owner of the log. Any replica's address
// therefore shows the same pages, also after a takeover. The owner applies its own TLS files and
// access file, so give all replicas the same Config.
//
// The package links most modules of the gavel binary. gavel status --replicas works without it.
package console

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/audit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/coordinator"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/doctor"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/lock"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/outbox"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/status"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/tx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// Config has the values of the flags of gavel coordinator with the same names.
type Config struct {
	// HTTP is the address of the console, /metrics and gavel status --http. Defaults to
	// "127.0.0.1:7441".
	HTTP string
	// GRPC is the address for commands with --coordinator. Unlike commands with --replicas, they
	// are subject to Access. It must differ from the replica's Listen. Defaults to none.
	GRPC string
	// TLS secures both addresses. Defaults to plaintext, which is allowed only on loopback.
	TLS transport.TLS
	// Insecure allows plaintext beyond loopback. Defaults to false.
	Insecure bool
	// Access is the path of an access file, which is reloaded when it changes. Defaults to none.
	Access string
}

// Start implements replica.Console. Only replica.Open calls it.
func (c Config) Start(r node.Replica) (node.Console, error) {
	set := settings.Defaults()
	set.HTTP, set.GRPC, set.Access = cmp.Or(c.HTTP, set.HTTP), c.GRPC, c.Access
	set.Secure = settings.Secure{Cert: c.TLS.Cert, Key: c.TLS.Key, CA: c.TLS.CA,
		Insecure: c.Insecure}
	started, err := coordinator.ServeReplica(set, r, newSuggester())
	if err != nil {
		return nil, fmt.Errorf("start the console: %w", err)
	}
	return started, nil
}

// newSuggester knows the flags of the commands that the console shows.
func newSuggester() *ui.Suggester {
	io, root, s := ui.IO{Getenv: os.Getenv}, &cobra.Command{Use: "gavel"}, &ui.Suggester{}
	root.AddCommand(audit.Command(io), doctor.Command(io), lock.Command(io), outbox.Command(io),
		resource.Command(io), status.Command(io), tx.Command(io))
	s.Bind(root)
	return s
}
