package coordinator

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// advertisedAddress is the address at which other coordinators reach this one. Where it listens at
// all addresses of the machine, the machine's name stands for them.
func advertisedAddress(given string, listener *serve.Listener) (string, error) {
	if given != "" {
		addr, err := transport.Target(given, transport.CoordinatorPort)
		if err != nil {
			return "", exit.Usagef("", "--advertise: %v", err)
		}
		return addr, nil
	}
	addr, _ := listener.Addrs()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if host, err = os.Hostname(); err != nil {
			return "", err
		}
	}
	return net.JoinHostPort(host, port), nil
}

// WatchOwner keeps a connection to the owner of the log, without a call. It returns true if the
// owner's process has ended, which is known in a moment, while the owner's lease lasts for seconds.
func (p *process) WatchOwner(ctx context.Context, owner string) bool {
	p.frontend.ownerAddr.Store(&owner)
	if owner == "" {
		// The last owner was a command, such as gavel log move, and not a server.
		return false
	}
	p.log.Info("standby: another coordinator owns the log", "owner", owner)
	creds, err := transport.Client(p.settings.TLS(), owner, p.settings.Insecure)
	if err != nil {
		p.log.Warn("cannot watch the owner of the log; a takeover will take some seconds longer",
			"owner", owner, "err", err)
		return false
	}
	return p.listener.Peers().WatchOwner(ctx, owner, creds, p.store.Address)
}

// announceStop notifies the owner of the log, which would otherwise report this standby as lost.
func (p *process) announceStop(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
	defer cancel()
	owner := p.listener.Peers().WatchedOwner()
	if owner == "" { // A deposed owner backs off before it watches its successor.
		if owner, _, err = p.store.Owner(ctx); owner == "" {
			return err
		}
	}
	creds, err := transport.Client(p.settings.TLS(), owner, p.settings.Insecure)
	if err != nil {
		return err
	}
	return node.AnnounceStop(ctx, owner, creds, p.store.Address)
}

// findLostStandbys returns nothing for replicas, which come and go with their application.
func (p *process) findLostStandbys() map[string]time.Duration {
	if p.store == nil || p.replica != nil {
		return nil
	}
	return p.listener.Peers().FindLost()
}
