package pgxtx

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestGatherEndsWithLastMemberOrTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := &groupQueue{wake: make(chan struct{}, 1), limit: 2, isSweepScheduled: true}
		done := make(chan struct{}, 1)
		go func() {
			q.gather(2, maxGatherTime)
			done <- struct{}{}
		}()
		for i := range 2 {
			if _, err := q.add(&request{}); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); len(done) != i {
				t.Errorf("with %d of 2 members, gather has returned: %v", i+1, len(done) > 0)
			}
		}
		q.gather(3, time.Hour)
	})
}
