package remote

import (
	"context"
	"sync"
	"time"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// reportDelay is how long failures are collected for one report.
	reportDelay = time.Second
	// reportTimeout limits one call, and flushTimeout limits the wait of Close.
	reportTimeout = 2 * time.Second
	flushTimeout  = time.Second
)

// ReportFailures implements client.FailureReporter. It adds r to a batch, which is sent once in the
// background. Kinds of failures beyond txn.MaxFailures are dropped. The error is always nil.
func (c *Client) ReportFailures(_ context.Context, r txn.FailureReport) error {
	c.reporter.add(r)
	return nil
}

// reporter sends failure reports. Its goroutine runs only while a batch is pending.
type reporter struct {
	service gavelv1.TransactionServiceClient
	// closing ends the delay, and cancel ends the call.
	closing chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu struct {
		sync.Mutex
		batch           *gavelv1.ReportFailuresRequest
		running, closed bool
	}
}

func newReporter(service gavelv1.TransactionServiceClient) *reporter {
	r := &reporter{service: service, closing: make(chan struct{})}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

func (r *reporter) add(report txn.FailureReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.closed {
		return
	}
	if r.mu.batch == nil {
		r.mu.batch = &gavelv1.ReportFailuresRequest{}
	}
	r.mu.batch.LocalCommits += report.LocalCommits
	for _, f := range report.Failures {
		r.mu.batch.Failures = mergeFailure(r.mu.batch.Failures, f)
	}
	if !r.mu.running {
		r.mu.running = true
		r.wg.Go(r.run)
	}
}

func mergeFailure(all []*gavelv1.Failure, f txn.Failure) []*gavelv1.Failure {
	for _, one := range all {
		if one.Resource == f.Resource && one.Sqlstate == f.SQLState {
			one.Count += f.Count
			one.Begun += f.Begun
			return all
		}
	}
	if len(all) == txn.MaxFailures {
		return all
	}
	return append(all, &gavelv1.Failure{Resource: f.Resource, Sqlstate: f.SQLState,
		Count: f.Count, Begun: f.Begun})
}

func (r *reporter) run() {
	for {
		select {
		case <-time.After(reportDelay):
		case <-r.closing:
		}
		batch := r.takeBatch()
		if batch == nil {
			return
		}
		ctx, cancel := context.WithTimeout(r.ctx, reportTimeout)
		// A retry could count the batch twice.
		_, _ = r.service.ReportFailures(ctx, batch)
		cancel()
	}
}

// takeBatch returns the pending batch. If it returns nil, the goroutine must end.
func (r *reporter) takeBatch() *gavelv1.ReportFailuresRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	batch := r.mu.batch
	r.mu.batch, r.mu.running = nil, batch != nil
	return batch
}

func (r *reporter) close() {
	r.mu.Lock()
	r.mu.closed = true
	r.mu.Unlock()
	close(r.closing)
	defer r.cancel()
	defer time.AfterFunc(flushTimeout, r.cancel).Stop()
	r.wg.Wait()
}
