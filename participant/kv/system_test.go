package kv

import (
	"errors"
	"testing"
)

func TestWindowsAcceptsOnlyDisposableStores(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		goos, dir string
		want      error
	}{
		{"linux", "data", nil},
		{"darwin", "data", nil},
		{"windows", "data", errors.ErrUnsupported},
		{"windows", "gaveltest-disposable/data", errors.ErrUnsupported},
		{"windows", "tmp/gaveltest-disposable", nil},
	} {
		if err := checkSystem(c.goos, c.dir); !errors.Is(err, c.want) {
			t.Errorf("%s on %s: got %v, want %v", c.dir, c.goos, err, c.want)
		}
	}
}
