package coordinator

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

func TestPreparedSurvivesRemovalOfResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWorld(t).open()
		synctest.Wait()
		all := c.registry.resources()
		var remover sync.WaitGroup
		defer remover.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		remover.Go(func() {
			for ctx.Err() == nil {
				for _, list := range [][]Resource{nil, all} {
					c.registry.mu.Lock()
					c.registry.list = list
					c.registry.mu.Unlock()
				}
				runtime.Gosched()
			}
		})
		for range 5000 {
			if _, err := c.Prepared(ctx, 1); err != nil {
				t.Fatal(err)
			}
		}
	})
}
