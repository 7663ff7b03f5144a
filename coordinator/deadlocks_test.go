package coordinator

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

type failingInspector struct {
	participant.Resource
	err error
}

func (f failingInspector) Blockers(
	context.Context, []txn.LockWait, []txn.Name,
) ([]txn.LockWait, error) {
	return nil, f.err
}

func TestFailedQueryForLockHoldersIsLogged(t *testing.T) {
	for cause, want := range map[error]bool{
		nil: false, errors.ErrUnsupported: false, io.EOF: true,
	} {
		var log strings.Builder
		c := &Coordinator{cfg: Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		c.registry.list = []Resource{{Name: "a", Manager: failingInspector{err: cause}}}
		_, err := c.lockInspector("a").Blockers(t.Context(), nil, nil)
		if !errors.Is(err, cause) || strings.Contains(log.String(), "resource=a") != want {
			t.Errorf("%v: error %v, server log %q", cause, err, log.String())
		}
	}
}
