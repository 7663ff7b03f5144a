package testutil_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestBannerComesFromCompleteLinesOfThisRun(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	for _, c := range []struct{ prints, want string }{
		{"  gRPC  a:1\n  HTTP  http://b:2/  console\n", "a:1 b:2"},
		{"  gRPC  a:3\n  HTTP  http://b:", "has ended: exit status 0\n  gRPC  a:3"},
	} {
		p, err := testproc.Launch(testproc.Command(nil, "printf", c.prints), log)
		if err != nil {
			t.Fatal(err)
		}
		err = p.AwaitBanner()
		got := p.GRPC + " " + p.HTTP
		if err != nil {
			got = err.Error()
		}
		if p.Kill(); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
