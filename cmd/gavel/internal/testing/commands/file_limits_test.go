package commands_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestWrongFileIsRefusedWithItsLimit names a dump wherever a command takes a file. The dump is
// sparse, and larger than the memory of most machines.
func TestWrongFileIsRefusedWithItsLimit(t *testing.T) {
	t.Parallel()
	dump := filepath.Join(t.TempDir(), "dump.sql")
	if err := os.WriteFile(dump, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(dump, 1<<40); err != nil {
		t.Fatal(err)
	}
	const secret, settings, access, credentials = "16384", "1048576", "4194304", "16777216"
	const check = "coordinator --check --data LOG "
	const start = "coordinator --grpc 127.0.0.1:0 --http 127.0.0.1:0 --data LOG "
	const bank = "--resource a=postgres://app@127.0.0.1:1/bank"
	for _, c := range []struct {
		line, limit string
		code        exit.Code
	}{
		{check + "--config DUMP", settings, exit.Usage},
		{start + "--access DUMP", access, exit.Usage},
		{check + "--resource a=file:DUMP", secret, exit.Usage},
		{check + "--resource a=file:/dev/zero", secret, exit.Usage},
		{check + bank + "?gavel_password_file=DUMP", secret, exit.Failure},
		{check + bank + "?sslmode=verify-full&sslrootcert=DUMP", credentials, exit.Usage},
		{check + bank + "?sslmode=verify-full&sslrootcert=/dev/zero", credentials, exit.Usage},
		{check + bank + "?sslcert=DUMP&sslkey=DUMP", credentials, exit.Usage},
		{check + "--tls-cert DUMP --tls-key DUMP", credentials, exit.Failure},
		{start + "--tls-cert DUMP --tls-key DUMP", credentials, exit.Usage},
	} {
		t.Run(c.line, func(t *testing.T) {
			t.Parallel()
			args := strings.Fields(c.line)
			paths := strings.NewReplacer("DUMP", dump, "LOG", clitest.Log(t))
			for i, arg := range args {
				args[i] = paths.Replace(arg)
			}
			clitest.Run(t, args...).Want(t, c.code, "must be at most "+c.limit+" bytes")
		})
	}
}
