package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/bench/distance"
)

// maxRoundTrip is the longest round trip between hosts. Beyond it transfers are so slow that a
// client no longer has the next one begun ahead, and the number of round trips depends on their
// length.
const maxRoundTrip = 50 * time.Millisecond

// relaysCommand is the process that relays, and of no use to people.
func relaysCommand(io ui.IO) *cobra.Command {
	return &cobra.Command{
		Use:     "relays",
		Short:   "Relay the connections of gavel bench --apart",
		Example: "  echo to 127.0.0.1:5432 | gavel bench relays",
		Args:    cobra.NoArgs,
		Hidden:  true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return distance.Run(cmd.Context(), io.In, io.Out)
		},
	}
}

// measureOverRelays puts relays between the hosts, and lets the bench measure over them:
//
//	application ──relay──▶ coordinator ──relay──▶ each database
//	     └──────────────────────relay──────────────▲
func (o *options) measureOverRelays(
	ctx context.Context, io ui.IO, dir string, dbs *databases,
) (_ *bench.Report, err error) {
	dir = filepath.Join(dir, "apart")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, fmt.Errorf("bench: make a directory: %w", err)
	}
	relays, err := distance.Start(exec.Command(o.binary, "bench", "relays"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopProcess(ctx, relays)) }()
	forApplication, err := dbs.routeThroughRelays(ctx, relays)
	if err != nil {
		return nil, err
	}
	forCoordinator, err := dbs.routeThroughRelays(ctx, relays)
	if err != nil {
		return nil, err
	}
	c, err := startCoordinator(ctx, o.binary, dir, forCoordinator)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopProcess(ctx, c)) }()
	cfg := o.benchConfig(forApplication)
	cfg.Dir, cfg.Processes = dir, dbs.processes(c)
	if cfg.Coordinator, err = relays.RelayTo(ctx, c.GRPC); err != nil {
		return nil, err
	}
	defer o.showProgress(io, &cfg, "hosts apart")()
	return bench.RunApart(ctx, cfg, o.roundTrip, relays.SetRoundTrip)
}

// routeThroughRelays returns the first two private databases, each reached through a relay.
func (d *databases) routeThroughRelays(
	ctx context.Context, relays *distance.Process,
) (*databases, error) {
	relayed := &databases{hasMarkers: d.hasMarkers}
	for i, srv := range d.servers {
		name := d.resources[i].Name
		at, err := url.Parse(srv.TCPDSN(name))
		if err != nil {
			return nil, err
		}
		at.Host, err = relays.RelayTo(ctx, net.JoinHostPort("127.0.0.1", strconv.Itoa(srv.Port())))
		if err != nil {
			return nil, err
		}
		relayed.addPrivate(name, at.String())
	}
	return relayed, nil
}
