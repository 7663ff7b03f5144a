//go:build integration || soak

package operations_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// TestServiceManagerIsTold: systemd hears when a service has started, although a database is down,
// and when its end begins.
func TestServiceManagerIsTold(t *testing.T) {
	for _, socket := range []string{filepath.Join(t.TempDir(), "notify"),
		fmt.Sprintf("@gavel-test-%d", os.Getpid())} {
		manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
		if err != nil {
			t.Fatal(err)
		}
		defer manager.Close()
		t.Setenv("NOTIFY_SOCKET", socket)
		hears := func(state, status string) {
			t.Helper()
			text := make([]byte, 1000)
			n, err := manager.Read(text)
			if got := string(text[:n]); err != nil || !strings.HasPrefix(got, state+"\nSTATUS=") ||
				!strings.Contains(got, status) {
				t.Errorf("told %q, %v", got, err)
			}
		}
		s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
			"gone=grpc://"+testmain.RefusingAddr(t))
		hears("READY=1", s.GRPC)
		s.Stop(t).Want(t, exit.OK)
		hears("STOPPING=1", "transactions")
		p := clitest.Start(t, "participant", "--name", "bank", "--kv", t.TempDir())
		hears("READY=1", "bank at "+p.GRPC)
		p.Stop(t).Want(t, exit.OK)
		hears("STOPPING=1", "calls")
	}
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "gone"))
	clitest.Start(t, "coordinator", "--data", clitest.Log(t)).Stop(t).
		Want(t, exit.OK, "cannot notify the service manager")
}

// TestStopReportsWhatIsLeft: an operator who stops a coordinator sees how many transactions it
// waits for, and the service manager gives it the time for them.
func TestStopReportsWhatIsLeft(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--drain", "10m")
	client, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var open [2]txn.Begun
	for i := range open {
		if open[i], err = client.Begin(t.Context(), txn.BeginRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := manager.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	told := func(want string) {
		t.Helper()
		text := make([]byte, 1000)
		for got := ""; !strings.Contains(got, want); {
			n, err := manager.Read(text)
			if err != nil {
				t.Fatal(err)
			}
			got = string(text[:n])
		}
	}
	ended := make(chan clitest.Result, 1)
	go func() { ended <- s.Stop(t) }()
	told("EXTEND_TIMEOUT_USEC=10000000\nSTATUS=stopping within ")
	told("transactions left: 2")
	for i, left := range []string{"transactions left: 1", ""} {
		if _, err := client.Rollback(t.Context(), open[i].ID, "test"); err != nil {
			t.Fatal(err)
		}
		if left != "" {
			told(left)
		}
	}
	(<-ended).Want(t, exit.OK, "still stopping", `"transactions":2`, "stopped")
}

// TestStandbyHasStarted: systemd would end one that waits for the log and does not say so.
func TestStandbyHasStarted(t *testing.T) {
	etcd := rig.SharedEtcd(t)
	name, store := createEtcdLog(t)
	at := etcd.URL(name)
	owner, err := store.Open(t.Context(), txlog.Events{})
	if err != nil {
		t.Fatal(err)
	}
	defer owner.Close()
	defer testdb.KeepOwner(t, etcd, name)()
	socket := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	s := clitest.Start(t, "coordinator", "--data", at, "--witness", t.TempDir())
	text := make([]byte, 1000)
	if err := manager.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	n, err := manager.Read(text)
	if got := string(text[:n]); err != nil || !strings.HasPrefix(got, "READY=1\nSTATUS=standby") {
		t.Errorf("told %q, %v", got, err)
	}
	s.Stop(t).Want(t, exit.OK)
}
