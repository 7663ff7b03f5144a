package clitest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// NoDefaultCoordinator sets GAVEL_ADDR to a port without a listener. A command that names no
// coordinator would otherwise call the default port, where a developer may run one.
func NoDefaultCoordinator() testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		port, err := s.ReservedPort()
		if err != nil {
			return err
		}
		return os.Setenv("GAVEL_ADDR", fmt.Sprint("127.0.0.1:", port))
	})
}

// NonLoopbackAddr returns an address to which gavel must not send plaintext. If gavel connects
// anyway, it reaches a port that the test holds.
func NonLoopbackAddr(t *testing.T) string {
	t.Helper()
	return strings.Replace(testmain.RefusingAddr(t), "127.0.0.1", "0.0.0.0", 1)
}
