//go:build integration || soak

package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestMain(m *testing.M) { testmain.Run(m, banktest.Servers()...) }

// TestPayment runs the commands of the first lines, with the consumer in the test. A payment that
// is refused sends nothing, and one that was sent arrives once, although the first answer is lost.
func TestPayment(t *testing.T) {
	w := banktest.New(t)
	gavel := testdb.Gavel(t)
	env := append(os.Environ(), "BANK_A="+banktest.A.DSN("postgres"),
		"BANK_B="+banktest.B.DSN("postgres"))
	setUp := exec.CommandContext(t.Context(), gavel, "init", "outbox",
		"--resource", "bank_a=env:BANK_A", "--resource", "bank_b=env:BANK_B", "--apply")
	setUp.Env = env
	testproc.MustRun(t, setUp)
	processed := make(chan struct{}, 10)
	lost := false
	site := httptest.NewServer(receiver(w.Client, pgxtx.New("bank_b", banktest.Pool(t, banktest.B)),
		func() {
			processed <- struct{}{}
			if !lost {
				lost = true
				panic(http.ErrAbortHandler)
			}
		}))
	defer site.Close()
	relay := testproc.Start(t, testproc.Command(env, gavel, "outbox", "relay",
		"--resource", "bank_a=env:BANK_A", "--publish", "paid="+site.URL))
	defer relay.Terminate(t, syscall.SIGINT)
	err := pay(t.Context(), w.Client, w.A, "alice", payment{"bob", 101})
	if _, aborted := errors.AsType[*client.AbortedError](err); !aborted {
		t.Errorf("alice pays what she does not have: %v", err)
	}
	if err := pay(t.Context(), w.Client, w.A, "alice", payment{"bob", 30}); err != nil {
		t.Fatal(err)
	}
	<-processed
	<-processed
	w.Want(70, 130)
}
