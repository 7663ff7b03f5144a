//go:build soak

package apphost

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	RunIfChild(func(_ context.Context, a *App, divisor int) error {
		if divisor == 0 {
			return errors.New("divisor must not be 0")
		}
		Handle(a, "divide", func(_ context.Context, n int) (int, error) { return n / divisor, nil })
		return nil
	})
	testmain.Run(m)
}

func TestProcessAnswersUntilItIsKilled(t *testing.T) {
	p, err := Start(t.Context(), 3, filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Call[int](t.Context(), p, "divide", 12); got != 4 || err != nil {
		t.Errorf("got %d, %v, want 4", got, err)
	}
	p.Kill()
	if _, err := Call[int](t.Context(), p, "divide", 12); err == nil {
		t.Error("a killed process has answered")
	}
}

func TestStartReturnsTheErrorOfTheProcess(t *testing.T) {
	_, err := Start(t.Context(), 0, filepath.Join(t.TempDir(), "log"))
	if err == nil || !strings.Contains(err.Error(), "divisor must not be 0") {
		t.Errorf("got %v", err)
	}
}
