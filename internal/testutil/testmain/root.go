package testmain

import (
	"errors"
	"os"
	"path/filepath"
)

// startDir is the working directory before any test can change it.
var startDir, errStartDir = os.Getwd()

// Root returns the root of the repository, also in a nested module.
func Root() (string, error) {
	if errStartDir != nil {
		return "", errStartDir
	}
	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "internal", "testutil", "testmain")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New(startDir + " is outside of gavel's repository")
}

// useUnpackedPostgres appends to the PATH the PostgreSQL that scripts/with-postgres has unpacked,
// if there is one. A plain go test therefore works after the first make test.
func useUnpackedPostgres() error {
	root, err := Root()
	if err == nil {
		_, err = os.Stat(filepath.Join(root, "build", "postgres", "complete"))
	}
	if err != nil {
		return nil // Nothing is unpacked, and tests that need PostgreSQL search the host.
	}
	bin := filepath.Join(root, "build", "postgres", "bin")
	return os.Setenv("PATH", os.Getenv("PATH")+string(os.PathListSeparator)+bin)
}
