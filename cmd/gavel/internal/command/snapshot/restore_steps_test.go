package snapshot

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

func TestNewLogNamesWhatTheOperatorMustAdd(t *testing.T) {
	t.Parallel()
	env := map[string]string{"SECRET": "postgres://gavel:secret@db/log",
		"PLAIN": "postgres://gavel@db/log?gavel_password_file=/secrets/log"}
	io := ui.IO{Getenv: func(name string) string { return env[name] }}
	grant := []string{"If gavel's role in etcd covers only the old log, first run as etcd's " +
		"root: etcdctl role grant-permission ROLE --prefix readwrite /bank-restored-"}
	for oldLog, want := range map[string][]string{
		"env:PLAIN": nil,
		"env:SECRET": {"NEW_LOG omits the secrets of env:SECRET. Add them to its URL, as in " +
			"password=env:VARIABLE."},

		"etcd://e/bank?ca=/ca":                   nil,
		"etcd://gavel@e/bank?password=env:P":     grant,
		"etcd://e/bank-restored-a?cert=/c&key=/": grant,
	} {
		var steps RestoreSteps
		steps.formatNewLog(io, oldLog, "73ygcf6g")
		if !slices.Equal(steps.Missing, want) {
			t.Errorf("%s: got %q, want %q", oldLog, steps.Missing, want)
		}
	}
}

// TestReplicasAreNotSentToTheSettingsFile: after an edit of the file that gavel init has written,
// the replicas would start on the old log.
func TestReplicasAreNotSentToTheSettingsFile(t *testing.T) {
	t.Parallel()
	io := ui.IO{Getenv: func(string) string { return "" }}
	var o options
	flags := pflag.NewFlagSet("snapshot", pflag.ContinueOnError)
	o.coordinator.AddFlags(flags, io.Getenv)
	// The variable is not set, so no server is called.
	if err := flags.Set("replicas", "env:LOG"); err != nil {
		t.Fatal(err)
	}
	point := RestorePoint{Name: "nightly-73ygcf6g", Log: "0ex5m927ebyb"}
	point.Restore = o.planRestore(t.Context(), io, settings.Coordinator{}, point)
	var out strings.Builder
	if err := printRestoreSteps(&out, point); err != nil {
		t.Fatal(err)
	}
	const want = "4. Give every replica the new log's URL in replica.Config.Log, and use it for " +
		"--replicas. Then start the replicas.\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %s", &out)
	}
}

func TestRestoreReachesASidecarWithTheCoordinatorsCertificate(t *testing.T) {
	t.Parallel()
	var set settings.Coordinator
	set.Resource, set.Folder = map[string]string{"b": "grpc://b:7450"}, "/certs"
	var steps RestoreSteps
	got := steps.formatResourceFlags(set, map[string]string{"b": "env:COORD_B"},
		[]ServerPoint{{Resources: []string{"b"}}})
	want := []string{"--resource", "b=grpc://b:7450", "--tls", "/certs"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
