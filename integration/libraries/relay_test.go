//go:build integration || soak

package libraries_test

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// gavel is the program, and certs the folder of the certificates that it has made.
var gavel, certs string

func serverCerts() string { return filepath.Join(certs, "coordinator") }

func clientCerts() string { return filepath.Join(certs, "app") }

func build(s *testmain.Shared) error {
	dir, err := s.TempDir()
	if err != nil {
		return err
	}
	if gavel, err = testdb.BuildGavel(s.Context(), dir); err != nil {
		return err
	}
	certs = filepath.Join(dir, "certs")
	_, err = runProgram(s.Context(), gavel, "init", "certs", certs)
	return err
}

// relay is a process that sends the messages of bank_a.
type relay struct{ *testproc.Process }

func startRelay(t *testing.T, broker string, flags ...string) *relay {
	t.Helper()
	cmd := testproc.Command([]string{"BANK_A=" + banktest.A.DSN("postgres"), "BROKER=" + broker},
		gavel, "outbox", "relay", "--resource", "bank_a=env:BANK_A", "--publish", "*=env:BROKER")
	cmd.Args = append(cmd.Args, flags...)
	r := &relay{testproc.Start(t, cmd)}
	t.Cleanup(func() { r.end(syscall.SIGTERM) })
	return r
}

// end sends a signal to the process and waits for its end.
func (r *relay) end(signal syscall.Signal) { r.Stop(context.Background(), signal) }
