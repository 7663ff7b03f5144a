package disk

import (
	"fmt"
	"os"
	"path/filepath"
)

// TrackFile returns a function that fails if the file at path has since been deleted or replaced.
// Writes cannot detect that, because writes to a deleted file succeed.
func TrackFile(path string) (check func() error, err error) {
	// The working directory may change.
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	opened, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return func() error {
		switch now, err := os.Stat(path); {
		case err != nil:
			return fmt.Errorf("the open file is missing: %w", err)
		case !os.SameFile(now, opened):
			return fmt.Errorf("the open file %s was replaced", path)
		}
		return nil
	}, nil
}
