package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// TestBackoffEndsWhenTheLogStaysVacant: if all survivors backed off, nothing would commit.
func TestBackoffEndsWhenTheLogStaysVacant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwnedLog(t)
		var isWhole bool
		l := Loop{Store: o.store, Pause: func(ctx context.Context, d time.Duration) {
			isWhole = pause.For(ctx, d)
		}}
		if l.backOff(t.Context(), maxBackoff); !isWhole {
			t.Error("the pause has ended while the owner works")
		}
		if err := o.log.Close(); err != nil {
			t.Fatal(err)
		}
		if l.backOff(t.Context(), maxBackoff); isWhole {
			t.Error("the pause has gone on while the log has no owner")
		}
	})
}
