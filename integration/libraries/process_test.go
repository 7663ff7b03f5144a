//go:build integration || soak

package libraries_test

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func isListening(port int) bool {
	conn, err := net.Dial("tcp4", loopback(port))
	return err == nil && conn.Close() == nil
}

// runProgram returns what a program prints.
func runProgram(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return string(out), nil
}
