//go:build integration || soak

package pglog

import (
	"io"
	"log/slog"
	"strings"
	"testing"
)

// TestOutageLogShowsARefusalAfterALostConnection: a password was changed, and all sessions ended.
func TestOutageLogShowsARefusalAfterALostConnection(t *testing.T) {
	var out strings.Builder
	o := outageLog{logger: slog.New(slog.NewTextHandler(&out, nil))}
	o.recordSuccess()
	for _, err := range []error{io.EOF, io.EOF, io.EOF, ErrDenied, ErrDenied, io.EOF} {
		o.recordFailure(err)
	}
	o.recordSuccess()
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 3 || !strings.Contains(lines[1], "denies access") {
		t.Errorf("want an outage, a refusal and the end, got\n%s", &out)
	}
}
