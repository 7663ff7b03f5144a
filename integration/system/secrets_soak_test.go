//go:build soak

package system

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPasswordInAnyFormIsPrintedNowhere(t *testing.T) {
	t.Parallel()
	checkPasswordCases(t, passwordCases(t))
}

// TestMisplacedPasswordIsNotRepeated gives each flag of each command a URL with a password, and a
// file that holds a secret, where it takes something else.
func TestMisplacedPasswordIsNotRepeated(t *testing.T) {
	t.Parallel()
	g := passwordCases(t)[0].in(t)
	secret := filepath.Join(t.TempDir(), "secret")
	text := "-----BEGIN PRIVATE KEY-----\n" + planted + "\n-----END PRIVATE KEY-----\n"
	must(t, os.WriteFile(secret, []byte(text), 0o600))
	g.coordinator = startServer(t, false, g.env, "coordinator", "--data", g.log)
	g.begin()
	g.env = append(g.env, "GAVEL_ADDR="+g.coordinator.grpc)
	tried := map[string]bool{}
	for _, c := range allCommands(t) {
		for _, flag := range slices.Sorted(maps.Keys(c.flags)) {
			// Those are texts for operators to read, and a file of the operator's own.
			free := slices.Contains([]string{"label", "reason", "server-log", "help"}, flag)
			help := flag + c.flags[flag]
			if free || tried[help] {
				continue
			}
			tried[help] = true
			for _, value := range []string{g.url, secret} {
				args := append(strings.Fields(c.name), g.arguments(c.name)...)
				if c.has("grpc") { // No command listens at the default addresses.
					args = append(args, "--grpc=127.0.0.1:0", "--http=127.0.0.1:0")
				}
				args = append(args, "--"+flag+"="+value)
				g.stop(args, g.start(c, args))
			}
		}
		args := append(strings.Fields(c.name), g.url, g.url)
		g.stop(args, g.start(c, args))
	}
	g.stop([]string{"coordinator"}, g.coordinator)
	g.checkFiles()
}
