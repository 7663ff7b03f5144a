package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/internal/presence"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// TrackClient records the start of a KeepAlive call of the client with this
// txn.BeginRequest.Client. Call end when the call is over, with true if its connection has closed.
// Nothing is durable. The error wraps [ErrClosed] or [ErrFailed].
//
// A client is dead if no call follows a broken call within two seconds. Its undecided transactions
// are then rolled back if they can block other work. See also [Config.SilentClient].
func (c *Coordinator) TrackClient(client string) (end func(isBroken bool), err error) {
	select {
	case <-c.loopDone:
		return nil, c.stoppedError()
	default:
		return c.clients.StartCall(client), nil
	}
}

const (
	// clientCheckEvery is the interval between searches for absent clients.
	clientCheckEvery = 250 * time.Millisecond
	// silentCheckEvery is the pause between queries for the sessions that silent clients block.
	silentCheckEvery = time.Second
)

// watchClients abandons the transactions of dead clients until ctx is done. Another goroutine
// handles silent clients, because its queries can wait for a database.
func (c *Coordinator) watchClients(ctx context.Context) {
	silent := make(chan map[string][]protocol.ClientWait)
	c.wg.Go(func() { c.watchSilentClients(ctx, silent) })
	defer close(silent)
	for pause.For(ctx, clientCheckEvery) {
		if waits := c.checkAbsentClients(ctx); len(waits) > 0 {
			select {
			case silent <- waits:
			default: // The next check finds these clients again.
			}
		}
	}
}

// checkAbsentClients returns the transactions of each silent client that can block other work.
func (c *Coordinator) checkAbsentClients(ctx context.Context) map[string][]protocol.ClientWait {
	absent := c.clients.Advance(clientCheckEvery)
	if len(absent) == 0 {
		return nil
	}
	waits, err := queryMachine(ctx, c, func(m *protocol.Machine) []protocol.ClientWait {
		return m.ClientWaits(func(client string) bool { return absent[client].For > 0 })
	})
	if err != nil {
		return nil // The coordinator is stopping.
	}
	silent, isAwaited := map[string][]protocol.ClientWait{}, map[string]bool{}
	for _, w := range waits {
		isAwaited[w.Client] = true
		switch a := absent[w.Client]; {
		case !w.CanBlock:
			if c.stopsSoon.Load() && time.Duration(w.Age) >= presence.DeadAfter {
				c.abandon(w, "was absent while the coordinator was stopping")
			}
		case a.IsDead && time.Duration(w.Age) >= presence.DeadAfter:
			c.abandon(w, "lost its connection and did not return; its process, the network or a "+
				"proxy may have failed")
		// The client was alive at Begin, even if its next KeepAlive has not arrived yet.
		case c.cfg.SilentClient > 0 && min(a.For, time.Duration(w.Age)) >= c.cfg.SilentClient:
			silent[w.Client] = append(silent[w.Client], w)
		}
	}
	for client := range absent {
		if !isAwaited[client] {
			c.clients.Forget(client)
		}
	}
	return silent
}

func (c *Coordinator) watchSilentClients(
	ctx context.Context, silent <-chan map[string][]protocol.ClientWait,
) {
	for clients := range silent {
		for _, waits := range clients {
			c.abandonIfBlocking(ctx, waits)
		}
		pause.For(ctx, silentCheckEvery)
	}
}

// abandonIfBlocking abandons the transactions of one silent client if any of them blocks a session.
func (c *Coordinator) abandonIfBlocking(ctx context.Context, waits []protocol.ClientWait) {
	names, err := queryCore(ctx, c, func(k *core.Core) map[string][]txn.Name {
		var all txn.Result
		for _, w := range waits {
			if r := k.Machine().Running(w.ID); r != nil {
				all.Branches = append(all.Branches, r.Branches...)
			}
		}
		return preparedByResource(k, all)
	})
	if err != nil {
		return // The coordinator is stopping.
	}
	blocked := c.queryWaiters(ctx, names)
	i := slices.IndexFunc(blocked, func(w txn.Waiting) bool { return w.Total > 0 })
	if i < 0 {
		for _, w := range blocked {
			c.cfg.Logger.Warn("cannot check whether a silent client blocks sessions; its "+
				"transactions end at their timeout", "resource", w.Resource, "err", w.Unknown)
		}
		return
	}
	for _, w := range waits {
		c.abandon(w, fmt.Sprintf("was silent for %v (--silent-client), and its prepared branches "+
			"blocked other sessions at %s", c.cfg.SilentClient, blocked[i].Resource))
	}
}

func (c *Coordinator) abandon(w protocol.ClientWait, why string) {
	reason := fmt.Sprintf("the client at %s %s", cmp.Or(w.Address, "an unknown address"), why)
	c.mailbox.put(input{do: func(l *loop) {
		if c.clients.IsAbsent(w.Client) {
			l.core.Machine().Step(protocol.Abandon{ID: w.ID, Reason: reason})
		}
	}})
}
