//go:build integration || soak

package operations_test

import (
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

func owns(t *testing.T, s *clitest.Server) bool {
	t.Helper()
	code, _ := get(t, "http://"+s.HTTP+"/ownerz")
	return code == http.StatusOK
}

// TestTwoCoordinatorsShareALog: one of them owns it, the other waits. The log changes hands when
// the owner is stopped, and when another process takes it.
func TestTwoCoordinatorsShareALog(t *testing.T) {
	t.Parallel()
	etcd := rig.SharedEtcd(t)
	name, store := createEtcdLog(t)
	at := etcd.URL(name)
	command := func() []string {
		return []string{"coordinator", "--data", at, "--witness", t.TempDir()}
	}
	first := clitest.Start(t, command()...)
	clitest.Eventually(t, "the first one owns the log", func() bool { return owns(t, first) })
	release := testdb.KeepOwner(t, etcd, name)
	defer release()
	second := clitest.Start(t, command()...)
	clitest.Eventually(t, "the second one is a standby of the first", func() bool {
		code, text := get(t, "http://"+second.HTTP+"/readyz?verbose")
		return code == http.StatusOK && strings.Contains(text, "whose owner is "+first.GRPC)
	})
	if owns(t, second) {
		t.Error("both own the log")
	}
	clitest.Eventually(t, "the console of each shows the other", func() bool {
		_, owner := get(t, "http://"+first.HTTP+"/console/coordinators")
		_, standby := get(t, "http://"+second.HTTP+"/console/coordinators")
		return strings.Contains(owner, second.GRPC) && strings.Contains(standby, first.GRPC)
	})
	client, err := remote.Dial(second.GRPC, remote.WithPatience(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	clitest.Eventually(t, "the standby refuses", func() bool {
		_, err = client.Begin(t.Context(), txn.BeginRequest{Resources: []string{"a"}})
		if err == nil {
			t.Fatal("a standby begins a transaction")
		}
		return strings.Contains(err.Error(), "standby")
	})
	release()
	first.Stop(t).Want(t, exit.OK, "stopped")
	clitest.Eventually(t, "the second one owns the log", func() bool { return owns(t, second) })

	other, err := store.Open(t.Context(), txlog.Events{})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "the second one is deposed", func() bool {
		code, text := get(t, "http://"+second.HTTP+"/ownerz")
		return code != http.StatusOK && strings.Contains(text, "this is a standby")
	})
	if err := other.Close(); err != nil {
		t.Error(err)
	}
	clitest.Eventually(t, "the second one owns the log again", func() bool {
		return owns(t, second)
	})
	second.Stop(t).Want(t, exit.OK, "another coordinator has taken over the log", "stopped")
}

// TestASharedLogIsRefused: nothing is started without its conditions, and errors say what to do.
func TestASharedLogIsRefused(t *testing.T) {
	t.Parallel()
	etcd := rig.SharedEtcd(t)
	name, _ := createEtcdLog(t)
	at := etcd.URL(name)
	dir := t.TempDir()
	for _, c := range []struct {
		args []string
		code exit.Code
		said string
	}{
		{[]string{"--data", at}, exit.Usage, "needs --witness"},
		{[]string{"--data", at, "--witness", dir + "/gone"}, exit.Refused, "Mount its disk"},
		{[]string{"--data", etcd.URL("other"), "--witness", dir}, exit.Refused, "gavel log init"},
		{[]string{"--data", at, "--witness", dir, "--resource", "a=kv:" + dir + "/kv"}, exit.Usage,
			"gavel participant --kv"},
		{[]string{"--data", at, "--witness", dir, "--advertise", "http://here"}, exit.Usage,
			"--advertise"},
	} {
		args := append([]string{"coordinator", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"},
			c.args...)
		clitest.Run(t, args...).Want(t, c.code, c.said)
	}
}

// hanging is a resource whose participant takes calls and does not answer.
func hanging(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		<-s.Context().Done()
		return s.Context().Err()
	}))
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(l) })
	t.Cleanup(func() { g.Stop(); serving.Wait() })
	return "gone=grpc://" + l.Addr().String()
}

// TestASilentResourceDelaysNobody: a new owner serves before all resources have answered, and an
// owner ends in order although its successor does not wait for its last calls.
func TestASilentResourceDelaysNobody(t *testing.T) {
	t.Parallel()
	etcd := rig.SharedEtcd(t)
	name, _ := createEtcdLog(t)
	at := etcd.URL(name)
	gone := hanging(t)
	start := func() *clitest.Server {
		return clitest.Start(t, "coordinator", "--data", at, "--witness", t.TempDir(), "--resource",
			gone, "--call-timeout", "1h")
	}
	first := start()
	clitest.Eventually(t, "the first one owns the log", func() bool { return owns(t, first) })
	release := testdb.KeepOwner(t, etcd, name)
	defer release()
	second := start()
	clitest.Eventually(t, "the second one is a standby", func() bool {
		_, text := get(t, "http://"+second.HTTP+"/readyz?verbose")
		return strings.Contains(text, "whose owner is "+first.GRPC)
	})
	release()
	first.Stop(t).Want(t, exit.OK, "stopped")
	clitest.Eventually(t, "the second one owns the log", func() bool { return owns(t, second) })
}
