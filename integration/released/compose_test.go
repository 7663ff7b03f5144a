//go:build integration || soak

package released

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// TestComposeVolumesStay: each service of the tutorial finds the volumes of a release at the same
// paths. Docker prefixes a volume with the project's name. Only the same major version of
// PostgreSQL opens a data directory, so the image counts too.
func TestComposeVolumesStay(t *testing.T) {
	var project struct {
		Name     string
		Services map[string]struct {
			Image   string
			Volumes []string
		}
	}
	text := load(t, filepath.Join(root, "docker-compose.yml"))
	must(t, yaml.UnmarshalWithOptions([]byte(text), &project, yaml.AllowDuplicateMapKey()))
	var now strings.Builder
	for name, service := range project.Services {
		for _, mount := range service.Volumes {
			volume, path, _ := strings.Cut(strings.TrimSuffix(mount, ":ro"), ":")
			fmt.Fprintf(&now, "%s at %s = %s_%s in %s\n", name, path, project.Name, volume,
				service.Image)
		}
	}
	const log = "coordinator at /var/lib/gavel = "
	listing("volumes.txt", sorted(now.String()),
		planted{log, log + "other\n" + log, "was other, is gavel_log"}).check(t)
}
