//go:build soak

package reach_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestEveryCommandFindsItsCoordinatorAlike: flags win over --config, and that over variables, for
// address, certificate and token. A new command is tried too, unless it is listed above.
func TestEveryCommandFindsItsCoordinatorAlike(t *testing.T) {
	certs := makeCerts(t)
	at := map[string]*recorder{"flag": startRecorder(t, certs), "file": startRecorder(t, certs),
		"env": startRecorder(t, certs)}
	for name, value := range map[string]string{"GAVEL_ADDR": at["env"].addr, "GAVEL_TOKEN": "env",
		"GAVEL_TLS": certs + "/env", "FLAG_TOKEN": "flag", "FILE_TOKEN": "file"} {
		t.Setenv(name, value)
	}
	file := writeSettings(t, "grpc: "+at["file"].addr, "http: "+at["file"].addr,
		"tls: "+certs+"/coordinator", "client-tls: "+certs+"/file", "client-token: env:FILE_TOKEN")
	t.Setenv("SNAPSHOT_DB", testdb.StartPostgres(t, pghost.Config{Name: "a"}).DSN("postgres"))
	tried := 0
	eachCommand(cli.Tree(ui.IO{}), func(c *cobra.Command, words []string) {
		if slices.Contains(strings.Fields(standalone+" "+offline), words[0]) {
			return
		}
		tried++
		for source, flags := range map[string][]string{"env": nil, "file": {"--config", file},
			"flag": {"--config", file, "--coordinator", at["flag"].addr, "--tls", certs + "/flag",
				"--token", "env:FLAG_TOKEN"}} {
			if c.Flag("http") != nil && source != "file" {
				// Otherwise it asks the default port of that host.
				flags = append(flags, "--http", at[source].addr)
			}
			r := clitest.Run(t, slices.Concat(words, flags, requiredArgs(t, words))...)
			for name, recorder := range at {
				calls, want := recorder.takeCalls(), ""
				if name == source {
					want = source + " Bearer " + source
				}
				// A bundle also has what gavel doctor --config says.
				if calls != want && (words[0] != "debug" || name != "file" || source != "flag") {
					t.Errorf("%v by %s: the coordinator of %s was called by %q, want %q\n%s", words,
						source, name, calls, want, r.Err)
				}
			}
		}
	})
	if tried < 20 {
		t.Errorf("only %d commands were tried", tried)
	}
}
