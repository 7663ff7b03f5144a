package testmain

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMain(m *testing.M) { Run(m) }

// recorder is what a TestMain does, in order.
type recorder struct{ did []string }

func (r *recorder) note(what string) { r.did = append(r.did, what) }

func (r *recorder) tests(code int) func() int {
	return func() int { r.note("tests"); return code }
}

// server is a need that writes down when it is made and removed.
func (r *recorder) server(name string, err error) Need {
	return Setup(func(s *Shared) error {
		r.note("start " + name)
		s.Cleanup(func() error { r.note("stop " + name); return nil })
		return err
	})
}

func TestSharedThingsLiveAsLongAsTheTests(t *testing.T) {
	var r recorder
	code, err := run(r.tests(0), []Need{r.server("a", nil),
		r.server("b", nil), After(func() { r.note("after") })})
	want := []string{"start a", "start b", "tests", "after", "stop b", "stop a"}
	if diff := cmp.Diff(want, r.did); diff != "" || code != 0 || err != nil {
		t.Errorf("code %d, %v\n%s", code, err, diff)
	}
}

func TestFailedSetupRunsNoTest(t *testing.T) {
	var r recorder
	bad := errors.New("no server")
	code, err := run(r.tests(0), []Need{r.server("a", nil), r.server("b", bad),
		r.server("c", nil)})
	want := []string{"start a", "start b", "stop b", "stop a"}
	if diff := cmp.Diff(want, r.did); diff != "" || code != 1 || !errors.Is(err, bad) {
		t.Errorf("code %d, %v\n%s", code, err, diff)
	}
}

func TestLeftGoroutineFailsThePackage(t *testing.T) {
	end := make(chan struct{})
	code, err := run(func() int { go func() { <-end }(); return 0 }, nil)
	close(end)
	if code != 1 || err == nil || !strings.Contains(err.Error(), "testmain_test.go") {
		t.Errorf("code %d, %v", code, err)
	}
}

func TestFailureIsKnownToCleanups(t *testing.T) {
	for _, code := range []int{0, 1} {
		var dir string
		got, err := run(func() int { return code }, []Need{Setup(func(s *Shared) error {
			s.Cleanup(func() error {
				if s.Failed() != (code == 1) {
					t.Errorf("code %d: failed is %v", code, s.Failed())
				}
				return nil
			})
			var err error
			dir, err = s.TempDir()
			return err
		})})
		if _, stat := os.Stat(dir); got != code || err != nil || !errors.Is(stat, os.ErrNotExist) {
			t.Errorf("code %d, want %d; %v; %s is left: %v", got, code, err, dir, stat)
		}
	}
}
