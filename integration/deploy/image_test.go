//go:build soak

package deploy

import (
	"slices"
	"strings"
	"testing"
)

func TestImageRuns(t *testing.T) {
	image := buildImage(t, map[string]string{"VERSION": "v9.8.7"})
	gavel := func(args ...string) []string { return slices.Concat(image.entrypoint, args) }
	// These are the options of docker run --tmpfs.
	tmp := options{mounts: []mount{{"/tmp", "tmpfs", "tmpfs",
		[]string{"nosuid", "nodev", "noexec", "mode=1777"}}}}
	for _, c := range []struct {
		name    string
		options options
		command []string
		fails   bool
		want    string
	}{
		{name: "demo", options: tmp, command: gavel("demo"), want: "400000 before, 400000 after"},
		{name: "demo without tmpfs", command: gavel("demo"), fails: true,
			want: "a tmpfs at /tmp"},
		{name: "version", command: gavel("version"), want: "v9.8.7"},
		{name: "user", command: []string{"id"}, want: "uid=65532(gavel) gid=65532(gavel)"},
		{name: "log directory", command: []string{"stat", "-c", "%U:%G %a", "/var/lib/gavel"},
			want: "gavel:gavel 700"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, err := image.runContainer(t, c.options, c.command...)
			if (err != nil) != c.fails || !strings.Contains(out, c.want) {
				t.Errorf("want %q and failure = %t, got %v\n%s", c.want, c.fails, err, out)
			}
		})
	}
}
