//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// javaSessionChecks returns the command for clients/java/driver/sessionchecks, which need the
// layout mariadb-mysql. The classes in first replace those of the client.
func (w *world) javaSessionChecks(t *testing.T, args []string, first ...string) []string {
	t.Helper()
	client := languages.JavaClient(t, root)
	checks := languages.Javac(t, root, client, root+"/clients/java/driver/sessionchecks")
	return w.withEnv(slices.Concat([]string{"DEAD_URL=http://" + testmain.RefusingAddr(t)},
		languages.JVM(slices.Concat(first, client, []string{checks})...), args)...)
}
