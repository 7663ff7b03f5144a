package coordinator

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/internal/node"
)

const (
	// drainStatusInterval is the time between two reports of a drain to the service manager.
	drainStatusInterval = time.Second
	// reportsPerLogLine is the number of those reports for each line in the server log.
	reportsPerLogLine = 5
)

// drain lets running transactions end, for a bounded time, and reports how many are left.
func (p *process) drain(c *node.Owner) {
	ctx, cancel := context.WithTimeout(context.Background(), p.settings.Drain)
	defer cancel()
	p.log.Info("stopping: new transactions are delayed, running ones are finished; a second "+
		"signal stops at once", "drain", p.settings.Drain.String())
	reported := make(chan struct{})
	go func() {
		defer close(reported)
		p.reportDrain(ctx, c.Active)
	}()
	c.Drain(p.api, p.settings.Drain, p.log)
	cancel()
	<-reported
}

// reportDrain reports how many transactions are left until ctx ends. Most drains end before the
// first report.
func (p *process) reportDrain(ctx context.Context, active func(context.Context) (int, error)) {
	end, _ := ctx.Deadline()
	tick := time.NewTicker(drainStatusInterval)
	defer tick.Stop()
	for count := 0; ; count++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		left, err := active(ctx)
		if err != nil || left == 0 {
			return
		}
		remaining := time.Until(end).Round(time.Second)
		serve.Notify(p.io.Getenv, p.log, serve.ServiceExtendTimeout,
			fmt.Sprintf("stopping within %s; transactions left: %d", remaining, left))
		if count%reportsPerLogLine == 0 {
			p.log.Info("still stopping: waiting for running transactions", "transactions", left,
				"time_left", remaining.String())
		}
	}
}
