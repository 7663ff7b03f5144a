package base_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

func TestForEndsWithTimeOrContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if !pause.For(t.Context(), time.Minute) || time.Since(began) != time.Minute {
			t.Errorf("returned after %v", time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if pause.For(ctx, time.Minute) {
			t.Error("the context had ended")
		}
	})
}

func TestWithRunsBothUntilTheFirstEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for long, want := range map[time.Duration]time.Duration{
			time.Second: 0, time.Minute: 50 * time.Second,
		} {
			var lasted time.Duration
			pause.With(t.Context(), 10*time.Second, func(ctx context.Context) {
				began := time.Now()
				<-ctx.Done()
				lasted = time.Since(began)
			}, func() { time.Sleep(long) })
			if lasted != want {
				t.Errorf("%v: the other one ran for %v, want %v", long, lasted, want)
			}
		}
	})
}
