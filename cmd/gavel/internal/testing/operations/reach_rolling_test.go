//go:build integration || soak

package operations_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// sharedLog creates an empty log in etcd, and returns its URL.
func sharedLog(t *testing.T) string {
	t.Helper()
	name, _ := createEtcdLog(t)
	return rig.SharedEtcd(t).URL(name)
}

// addressBook are addresses that stay while coordinators are stopped and started. Only those of
// running coordinators are dialled.
type addressBook struct {
	mu sync.Mutex
	at map[string]string
}

func (n *addressBook) set(name, addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.at[name] = addr
}

func (n *addressBook) dial(ctx context.Context, name string) (net.Conn, error) {
	n.mu.Lock()
	addr := n.at[name]
	n.mu.Unlock()
	if addr == "" {
		return nil, errors.New("stopped")
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// commitAll commits transactions until stopped is closed. None may fail.
func commitAll(t *testing.T, c *remote.Client, committed *atomic.Int64, stopped <-chan struct{}) {
	for {
		select {
		case <-stopped:
			return
		default:
		}
		b, err := c.Begin(t.Context(), txn.BeginRequest{})
		if err != nil {
			t.Error(err)
			return
		}
		r, err := c.Commit(t.Context(), txn.CommitRequest{ID: b.ID})
		if err != nil || r.Outcome != txn.OutcomeCommitted {
			t.Errorf("%+v, %v", r, err)
			return
		}
		committed.Add(1)
	}
}

// TestRollingRestart: two coordinators of a log are stopped and started again, one after the other,
// while 8 callers commit. No transaction fails, and a command finds the owner each time.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	at := sharedLog(t)
	n := &addressBook{at: map[string]string{}}
	running := map[string]*clitest.Server{}
	start := func(name string) {
		running[name] = clitest.Start(t, "coordinator", "--data", at, "--witness", t.TempDir())
		n.set(name, running[name].GRPC)
	}
	start("g1:7440")
	start("g2:7440")
	client, err := remote.Dial("g1,g2", remote.WithInsecure(),
		remote.WithDialOptions(grpc.WithContextDialer(n.dial)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var committed atomic.Int64
	var callers sync.WaitGroup
	stopped := make(chan struct{})
	for range 8 {
		callers.Go(func() { commitAll(t, client, &committed, stopped) })
	}
	progress := func() {
		t.Helper()
		before := committed.Load()
		clitest.Eventually(t, "transactions commit", func() bool {
			return committed.Load() > before+100 || t.Failed()
		})
		var list []string
		for _, s := range running {
			list = append(list, s.GRPC)
		}
		clitest.Run(t, "tx", "ls", "--coordinator", strings.Join(list, ",")).Want(t, exit.OK)
	}
	progress()
	for _, name := range []string{"g1:7440", "g2:7440"} {
		s := running[name]
		delete(running, name)
		n.set(name, "") // its port may soon be that of another process
		s.Stop(t).Want(t, exit.OK, "stopped")
		progress()
		start(name)
	}
	progress()
	close(stopped)
	callers.Wait()
}
