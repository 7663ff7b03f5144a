//go:build integration || soak

package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/coordinator/internal/rpctable"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// serveMember starts the gRPC server of a member that has no log.
func serveMember(t *testing.T) *member {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	m := newMember(Config{}, &standby{
		self:   peer{ID: rand.Text(), Address: listener.Addr().String()},
		logger: slog.New(slog.DiscardHandler), router: newRouter(insecure.NewCredentials()),
	})
	served := make(chan error, 1)
	go func() { served <- m.server.Serve(listener) }()
	t.Cleanup(func() {
		m.server.Stop()
		if err := <-served; !errors.Is(err, grpc.ErrServerStopped) {
			must(t, err)
		}
		m.router.replace(destination{err: noOwnerError()})
	})
	return m
}

// TestReplicaDoesNotClaimFromALegacyOwner: the owner has no resources and no joinMethod.
func TestReplicaDoesNotClaimFromALegacyOwner(t *testing.T) {
	owner := serveMember(t)
	owner.router.replace(destination{local: rpctable.Table{
		gavelv1.AdminService_ListResources_FullMethodName: {
			Stream: func(_ any, stream grpc.ServerStream) error {
				return stream.SendMsg(&gavelv1.ListResourcesResponse{})
			}},
	}})
	for _, isUnreachable := range []bool{false, true} {
		m := serveMember(t)
		m.self.Resources = []string{"bank_a"}
		m.isUnreachable.Store(isUnreachable)
		conn, result := m.router.connectTo(owner.self.Address), make(chan error, 1)
		stop := startTask(t.Context(), func(ctx context.Context) {
			result <- m.followAssignments(ctx, conn)
		})
		testmain.Await(t, "the replica forwards or claims", func() bool {
			return m.router.current.Load().err == nil || len(result) > 0
		})
		stop()
		if err := <-result; err == nil {
			t.Error("the replica claims the log")
		} else if m.router.current.Load().err != nil {
			t.Errorf("the replica does not forward: %v", err)
		}
		if m.isUnreachable.Load() != isUnreachable {
			t.Errorf("isUnreachable is no longer %t", isUnreachable)
		}
	}
}

func TestLegacyReplicasVoteForTheOwner(t *testing.T) {
	owner, a, b := serveMember(t), serveMember(t), serveMember(t)
	r := newRoster(owner.router.creds)
	watch := func(address string) (stop func()) {
		return startTask(t.Context(), func(ctx context.Context) {
			node.AwaitProcessExit(ctx, owner.self.Address, r.creds, address)
		})
	}
	isOutvotedBy := func(reporters ...*member) bool {
		var reports []string
		for _, m := range reporters {
			reports = append(reports, m.self.ID+" "+m.self.Address)
		}
		return r.isOutvoted(t.Context(), reports, owner.watchers.list())
	}
	// The watch of a reporter may remain after its connection has gone silent.
	defer watch(a.self.Address)()
	stop := watch("watcher")
	defer stop()
	testmain.Await(t, "both watch", func() bool { return len(owner.watchers.list()) == 2 })
	if isOutvotedBy(a) {
		t.Error("one report outvotes one legacy replica")
	}
	leave := r.add(&rosterEntry{peer: peer{Address: "watcher"}})
	testmain.Await(t, "a joined watcher has one vote", func() bool { return isOutvotedBy(a, b) })
	leave()
	stop()
	testmain.Await(t, "a stopped watcher has no vote", func() bool { return isOutvotedBy(a) })
}
