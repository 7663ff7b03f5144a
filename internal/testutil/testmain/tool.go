package testmain

import (
	"fmt"
	"path/filepath"
	"testing"
)

// FindTool returns the directory of a tool that scripts/install-tools has installed, such as
// "postgresql-18". That script pins the versions.
func FindTool(name string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	dir, err := filepath.EvalSymlinks(filepath.Join(root, "build", "_tools", name))
	if err != nil {
		return "", fmt.Errorf("%[1]s is missing; run scripts/install-tools %[1]s: %w", name, err)
	}
	return dir, nil
}

// Tool is [FindTool] that ends the test if the tool is missing.
func Tool(t testing.TB, name string) string {
	t.Helper()
	dir, err := FindTool(name)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
