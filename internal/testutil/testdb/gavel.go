package testdb

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// GavelVariable is the environment variable by which a run of many packages shares one build of
// gavel. It holds the path of the program.
const GavelVariable = "GAVEL_TEST_PROGRAM"

// BuildGavel puts the program gavel of this tree into dir, and returns its path.
func BuildGavel(ctx context.Context, dir string) (string, error) {
	program := filepath.Join(dir, "gavel")
	if built := os.Getenv(GavelVariable); built != "" {
		return program, os.Symlink(built, program)
	}
	root, err := testmain.Root()
	if err == nil {
		_, err = run(ctx, "go", "build", "-C", root, "-ldflags=-s -w", "-o", program, "./cmd/gavel")
	}
	return program, err
}

// Gavel is [BuildGavel] in a directory that is removed with the test.
func Gavel(t testing.TB) string {
	t.Helper()
	program, err := BuildGavel(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// SharedGavel is [BuildGavel] for all tests of a package. It puts the path at a variable.
func SharedGavel(at *string) testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		dir, err := s.TempDir()
		if err == nil {
			*at, err = BuildGavel(s.Context(), dir)
		}
		return err
	})
}
