//go:build integration || soak

package guides

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// said is how a program ended, and everything that it printed.
type said struct {
	code int
	text string
}

// run runs a program to its end.
func run(t *testing.T, env []string, command ...string) said {
	t.Helper()
	code, text := testproc.Run(t, testproc.Command(env, command...))
	return said{code, text}
}

// must is run for what is no subject of the test.
func must(t *testing.T, env []string, command ...string) {
	t.Helper()
	testproc.MustRun(t, testproc.Command(env, command...))
}
