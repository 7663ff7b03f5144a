//go:build integration || soak

package rig_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestProcessReportsItsCrashAndEachAlarmOnce(t *testing.T) {
	p := &rig.Process{Binary: "echo", OutputFile: filepath.Join(t.TempDir(), "output"),
		Args: []string{`{"level":"WARN"}` + "\n" + `{"level":"ERROR"}` + "\nhello\npanic: x"}}
	rig.Must(t, p.Launch())
	testmain.Await(t, "the crash", p.HasCrashed)
	for _, want := range [][]string{{`{"level":"ERROR"}`, "panic: x"}, nil} {
		if got, err := p.TakeAlarms(); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
	p.Binary, p.Args = "sleep", []string{"60"}
	rig.Must(t, p.Launch())
	if p.Kill(); p.HasCrashed() || !p.Current().Ended() {
		t.Error("a killed process must end, and not count as crashed")
	}
	if p.Binary = "/nowhere"; p.Launch() == nil {
		t.Error("a missing program was started")
	}
}
