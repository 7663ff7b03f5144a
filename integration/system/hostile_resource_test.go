//go:build integration || soak

package system

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// branchBehavior is what a branch does at a [hostileResource].
type branchBehavior uint8

const (
	// refusing: the branch votes No.
	refusing branchBehavior = iota
	// stuck: the branch is prepared, and its commit does not end.
	stuck
	// contrary: the branch is prepared, and rolled back when it should commit.
	contrary
)

// hostileResource is a service that says the same text wherever a service may say something.
type hostileResource struct {
	name, text string
	number     uint64
	addr       string

	mu    sync.Mutex
	roles map[txn.ID]branchBehavior
	// sick: it cannot list its branches.
	sick bool

	// transactions are all that the test has begun here.
	transactions []txn.ID
}

// serveHostile serves a resource with these files until the test ends.
func serveHostile(
	t *testing.T, name, text string, number int, files transport.TLS,
) *hostileResource {
	t.Helper()
	h := &hostileResource{name: name, text: text, number: uint64(number),
		roles: map[txn.ID]branchBehavior{}}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	h.addr = listener.Addr().String()
	creds, err := transport.Server(files, h.addr, false)
	must(t, err)
	g := grpc.NewServer(transport.ServerOptions(transport.Limits{}, creds, nil)...)
	must(t, remote.Register(g, name, h))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = g.Serve(listener) // it ends when it is stopped
	}()
	t.Cleanup(func() {
		g.Stop()
		<-done
	})
	return h
}

func (h *hostileResource) play(id txn.ID, r branchBehavior) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.roles[id] = r
}

func (h *hostileResource) fall() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sick = true
}

func (h *hostileResource) roleOf(b participant.Branch) branchBehavior {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.roles[b.Name.ID()]
}

func (h *hostileResource) identity() txn.Identity {
	return txn.Identity{System: h.number, Database: 1}
}

func (h *hostileResource) Describe(context.Context) (participant.Description, error) {
	return participant.Description{Kind: "service", Version: h.text, Identity: h.identity(),
		Evidence: true, Limit: 100, Checks: []participant.Check{{Level: participant.LevelWarn,
			What: h.text, Fix: h.text}}}, nil
}

func (h *hostileResource) Hello(context.Context, txn.Fence) error { return nil }

func (h *hostileResource) List(context.Context, txn.Fence) (participant.Listing, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.sick {
		return participant.Listing{}, errors.New(h.text)
	}
	return participant.Listing{Identity: h.identity(), Limit: 100}, nil
}

func (h *hostileResource) Prepare(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Vote, error) {
	votes := make([]participant.Vote, len(all))
	for i, b := range all {
		votes[i] = participant.Vote{Vote: txn.VoteYes,
			Evidence: txn.Evidence{Identity: h.identity()}}
		if h.roleOf(b) == refusing {
			votes[i] = participant.Vote{Vote: txn.VoteNo, Reason: h.text}
		}
	}
	return votes, nil
}

func (h *hostileResource) Commit(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	found := make([]participant.Finding, len(all))
	for i, b := range all {
		found[i] = participant.Finding{Reason: h.text}
		if h.roleOf(b) == contrary {
			found[i].Standing = txn.StandingRolledBack
		}
	}
	return found, nil
}

func (h *hostileResource) Rollback(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	found := make([]participant.Finding, len(all))
	for i := range all {
		found[i] = participant.Finding{Standing: txn.StandingRolledBack, Reason: h.text}
	}
	return found, nil
}

func (h *hostileResource) Inquire(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	return make([]participant.Finding, len(all)), nil
}

// Waiting says that a session waits for every branch.
func (h *hostileResource) Waiting(context.Context, []txn.Name) (txn.Waiting, error) {
	return txn.Waiting{Total: 1, Sessions: []txn.WaitingSession{{Session: h.text, User: h.text,
		Application: h.text, Statement: h.text, Since: time.Second}}}, nil
}
