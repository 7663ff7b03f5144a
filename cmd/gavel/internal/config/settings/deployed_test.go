package settings_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/logstore"
)

const root = "../../../../.."

// TestDeployedCommandLines: the files for containers start coordinators by command lines that are
// valid, on a log at an address that is one.
func TestDeployedCommandLines(t *testing.T) {
	for pattern, want := range map[string]int{
		"deploy/compose/sidecars.yaml": 1, "deploy/ha/compose.yaml": 3,
		"deploy/ha/kubernetes/*.yaml": 1,
	} {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		found := map[string]int{}
		for _, file := range files {
			for _, line := range commandLines(t, file) {
				if found[line[0]]++; line[0] == "log" {
					if _, err := logstore.Parse(line[len(line)-1]); err != nil {
						t.Errorf("%s: %v: %v", file, line, err)
					}
					continue
				}
				set, fs := settings.Defaults(), pflag.NewFlagSet(line[0], pflag.ContinueOnError)
				set.AddFlags(fs)
				if err := errors.Join(fs.Parse(line[1:]), set.Validate()); err != nil {
					t.Errorf("%s: %v: %v", file, line, err)
				}
			}
		}
		if found["coordinator"] < want || found["log"] != 1 {
			t.Errorf("%s: found %v", pattern, found)
		}
	}
}

// commandLines are all lists in a file that begin as those of a coordinator do, and of what makes
// its log.
func commandLines(t *testing.T, file string) (found [][]string) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var walk func(node any)
	walk = func(node any) {
		switch node := node.(type) {
		case map[string]any:
			for _, value := range node {
				walk(value)
			}
		case []any:
			var words []string
			for _, value := range node {
				if word, ok := value.(string); ok {
					words = append(words, word)
				}
				walk(value)
			}
			if len(words) > 1 && (words[0] == "coordinator" || words[0] == "log") {
				found = append(found, words)
			}
		}
	}
	for d := yaml.NewDecoder(f); ; {
		var document any
		if err := d.Decode(&document); errors.Is(err, io.EOF) {
			return found
		} else if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		walk(document)
	}
}

// TestDeployedSettings: the files for systemd are valid settings.
func TestDeployedSettings(t *testing.T) {
	for _, file := range []string{"deploy/etc/coordinator.yaml",
		"deploy/ha/systemd/coordinator.yaml"} {
		set, err := settings.Load(filepath.Join(root, file))
		if err == nil {
			err = set.Validate()
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}
