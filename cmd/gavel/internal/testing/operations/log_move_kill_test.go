//go:build integration || soak

package operations_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// killSwitch relays connections to a server, and kills a process at one of its writes. The server
// gets that request, and the process no answer.
type killSwitch struct {
	addr string
	// left counts down to that request.
	left atomic.Int64
	kill atomic.Pointer[func()]
}

func newKillSwitch(t *testing.T, server string) *killSwitch {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	k := &killSwitch{addr: l.Addr().String()}
	var all sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); all.Wait() })
	all.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial("tcp4", server)
			if err != nil {
				t.Error(err, client.Close())
				continue
			}
			all.Go(func() { _, _ = io.Copy(client, upstream); _ = client.Close() })
			all.Go(func() {
				_, _ = io.Copy(requestCounter{k, upstream}, client)
				_ = upstream.Close()
			})
		}
	})
	return k
}

type requestCounter struct {
	k  *killSwitch
	to io.Writer
}

func (c requestCounter) Write(request []byte) (int, error) {
	if isWrite(request) && c.k.left.Add(-1) == 0 {
		(*c.k.kill.Load())()
	}
	return c.to.Write(request)
}

// writeParameters is how many gavel.log_txn has. No statement that only reads has as many.
const writeParameters = 12

// isWrite reports whether the messages of a request include a transaction of the log.
func isWrite(request []byte) bool {
	backend := pgproto3.NewBackend(bytes.NewReader(request), io.Discard)
	backend.SetMaxBodyLen(len(request))
	for {
		m, err := backend.Receive()
		if err != nil {
			return false
		}
		if bind, ok := m.(*pgproto3.Bind); ok && len(bind.Parameters) >= writeParameters {
			return true
		}
	}
}

// removeAside frees the segments that finished moves have left in a directory.
func removeAside(t *testing.T, dir string) {
	t.Helper()
	left, _ := filepath.Glob(filepath.Join(dir, "moved-*"))
	for _, one := range left {
		if err := os.RemoveAll(one); err != nil {
			t.Fatal(err)
		}
	}
}

// run reports whether the command has succeeded before its nth write.
func (k *killSwitch) run(t *testing.T, n int, program string, args ...string) bool {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	started := make(chan struct{})
	kill := func() { <-started; _ = cmd.Process.Kill() }
	k.kill.Store(&kill)
	k.left.Store(int64(n))
	defer k.left.Store(0)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	close(started)
	err := cmd.Wait()
	if cmd.ProcessState.ExitCode() > 0 {
		t.Fatalf("%v: %v", args, err)
	}
	return err == nil
}

// TestMoveSurvivesKillAtEachWrite to PostgreSQL: the log is never at two places, and a second run
// finishes the move.
func TestMoveSurvivesKillAtEachWrite(t *testing.T) {
	t.Parallel()
	gavel, srv, etcd := rig.Gavel(t), startLogServer(t), testdb.Etcd(t, etcdhost.Config{})
	k := newKillSwitch(t, fmt.Sprint("127.0.0.1:", srv.Port()))
	for name, other := range map[string]string{
		"directory": filepath.Join(t.TempDir(), "log"), "etcd": etcd.URL("bank"),
	} {
		t.Run(name, func(t *testing.T) {
			at := fmt.Sprintf("postgres://gavel_log@%s/postgres?sslmode=disable&gavel_log=%s&"+
				"password=file:%s", k.addr, name, writeFile(t, logPassword))
			c := clitest.MakeSharedCrash(t, at)
			id := stat(t, at)["log_id"].(string)
			var isDone [2]bool
			n := 1
			for ; !isDone[0] || !isDone[1]; n++ {
				for i, way := range [][2]string{{at, other}, {other, at}} {
					isDone[i] = k.run(t, n, gavel, "log", "move", way[0], way[1])
					if clitest.Run(t, "log", "stat", way[1]).Code == exit.OK {
						clitest.Run(t, "log", "stat", way[0]).Want(t, exit.Refused)
					}
					clitest.Run(t, "log", "move", way[0], way[1]).Want(t, exit.OK,
						"log "+id+" is now in", "with 1 unfinished decisions")
					if t.Failed() {
						t.Fatalf("after a kill at write %d of the move to %s", n, way[1])
					}
					if name == "directory" && way[1] == other {
						removeAside(t, other)
					}
				}
			}
			if n < 5 {
				t.Errorf("only %d writes were found", n-2)
			}
			clitest.Run(t, "log", "verify", at).Want(t, exit.OK, "ok: log "+id)
			clitest.Run(t, "log", "dump", at).Want(t, exit.OK, c.Decided.String())
		})
	}
}
