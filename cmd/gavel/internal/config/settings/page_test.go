package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestExampleInTheManualLoads(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	if err := os.WriteFile(file, []byte(example), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Load(file); err != nil || got.Data != "/var/lib/gavel" {
		t.Errorf("got %+v, %v", got, err)
	}
}
