package coordinator

import (
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
)

// TestKeysCheck: what is wrong with idempotency keys is shown, and takes no other transaction away.
func TestKeysCheck(t *testing.T) {
	for _, c := range []struct {
		coordinator.KeyStatus
		err  error
		ok   bool
		says string
	}{
		{coordinator.KeyStatus{Retained: 79, Limit: 100}, nil, true, "79 retained (limit 100)"},
		{coordinator.KeyStatus{Retained: 80, Limit: 100}, nil, false, "key are refused"},
		{coordinator.KeyStatus{Limit: 100, Err: errors.New("a table is missing")}, nil, false,
			"a table is missing"},
		{coordinator.KeyStatus{}, errors.New("stopped"), false, "stopped"},
	} {
		got := keysCheck(c.KeyStatus, c.err)
		if got.OK != c.ok || got.Required || !strings.Contains(got.Detail, c.says) {
			t.Errorf("%+v, %v: %+v", c.KeyStatus, c.err, got)
		}
	}
}
