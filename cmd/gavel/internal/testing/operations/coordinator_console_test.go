//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestConsole: the pages are at the HTTP address, and show this coordinator. Programs find as
// little at / as ever.
func TestConsole(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	s := clitest.Start(t, serveArgs(c)...)
	clitest.Eventually(t, "the resources are up", func() bool {
		_, body := get(t, "http://"+s.HTTP+"/console/resources")
		return strings.Count(body, ">UP<") == 2
	})
	for path, says := range map[string]string{"/console/": "epoch ", "/console/in-doubt": "bank_a",
		"/console/coordinators": c.Log, "/console/transactions": "gavel tx ls"} {
		code, body := get(t, "http://"+s.HTTP+path)
		if code != 200 || !strings.Contains(body, says) {
			t.Errorf("%s: %d, without %q\n%s", path, code, says, body)
		}
	}
	if code, body := get(t, "http://"+s.HTTP+"/"); code != 404 || body != "404 page not found\n" {
		t.Errorf("/: %d %q", code, body)
	}
	s.Stop(t)
}
