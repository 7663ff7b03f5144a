package coordinator

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// observeNote reports a note to the server log and the observer. A transaction is logged only if it
// was slow or did not commit. Notes that need an operator are logged as errors.
func (c *Coordinator) observeNote(n core.Note) {
	switch n.Kind {
	case protocol.NoteDone:
		c.observeEnd(n)
	case protocol.NoteSwept:
		c.cfg.Logger.Info("finishing an orphaned branch",
			"prepared_name", n.Name.String(), "resource", n.Resource,
			"label", n.Label.String(), "reason", n.Reason)
	case protocol.NoteAlarm:
		if o, ok := c.cfg.Observer.(HeuristicObserver); ok && n.Heuristic != 0 {
			o.Contradicted(n.Resource, n.Heuristic)
		} else {
			c.cfg.Observer.Alarmed(n.Resource, n.Label)
		}
		attrs := []any{"resource", n.Resource, "reason", n.Reason}
		if n.Label != 0 {
			attrs = append(attrs, "label", n.Label.String())
		}
		if n.Name != (txn.Name{}) {
			attrs = append(attrs, "transaction", n.ID.String(), "prepared_name", n.Name.String())
		}
		c.cfg.Logger.Error("manual action required", attrs...)
	}
}

// ReportFailures passes a client's report to the Observer, if the Observer has the method
// FailuresReported(txn.FailureReport). It omits resources that are not configured, and does not
// block. The error is always nil.
func (c *Coordinator) ReportFailures(_ context.Context, r txn.FailureReport) error {
	if o, ok := c.cfg.Observer.(interface{ FailuresReported(txn.FailureReport) }); ok {
		r.Failures = slices.DeleteFunc(slices.Clone(r.Failures), func(f txn.Failure) bool {
			return f.Count == 0 || c.registry.poolOf(f.Resource) == nil
		})
		o.FailuresReported(r)
	}
	return nil
}

// observeRefusal counts err if it is a refusal of a transaction.
func (c *Coordinator) observeRefusal(err error) {
	c.observeAnyRefusal(err)
	o, ok := c.cfg.Observer.(interface{ TransactionRefused(txn.Reason) })
	if reason := txn.ReasonOf(err); ok && reason != "" {
		o.TransactionRefused(reason)
	}
}

// observeAnyRefusal counts err if it is a refusal of a transaction or a lock.
func (c *Coordinator) observeAnyRefusal(err error) {
	o, ok := c.cfg.Observer.(TrafficObserver)
	if reason := txn.ReasonOf(err); ok && reason != "" {
		o.Refused(reason)
	}
}

// observeCommit reports the result of a Commit to the observer.
func (c *Coordinator) observeCommit(
	ctx context.Context, r txn.Result, err error, took time.Duration,
) {
	if err == nil && r.Outcome != txn.OutcomeUnknown {
		if o, ok := c.traceObserver(txn.TraceOf(ctx)); ok {
			o.AnsweredTraced(took, txn.TraceOf(ctx))
		} else if o, ok := c.cfg.Observer.(TrafficObserver); ok {
			o.Answered(took)
		}
	}
	c.observeRefusal(err)
}

func (c *Coordinator) observeGroup(size uint32) {
	if o, ok := c.cfg.Observer.(interface{ GroupCommitted(size uint32) }); ok {
		o.GroupCommitted(size)
	}
}

func (c *Coordinator) observeCall(call *core.Call, took time.Duration, err error) {
	what := call.What.String()
	for _, b := range call.Branches {
		if b.Trace == nil {
			continue
		}
		if o, ok := c.traceObserver(*b.Trace); ok {
			o.CalledTraced(call.Resource, what, took, err, *b.Trace)
			return
		}
	}
	if o, ok := c.cfg.Observer.(TrafficObserver); ok {
		o.Called(call.Resource, what, took, err)
	}
}

// traceOf is the trace of a transaction that has ended.
func traceOf(n core.Note) txn.Trace {
	if n.Trace == nil {
		return txn.Trace{}
	}
	return *n.Trace
}

// traceObserver returns the TraceObserver, if one is configured and t is sampled.
func (c *Coordinator) traceObserver(t txn.Trace) (o TraceObserver, ok bool) {
	if t.Sampled() {
		o, ok = c.cfg.Observer.(TraceObserver)
	}
	return o, ok
}

func (c *Coordinator) observeEnd(n core.Note) {
	r, t := *n.Result, traceOf(n)
	if o, ok := c.traceObserver(t); ok {
		o.TransactionTraced(r.Outcome, r.Cause, r.Age, t)
	} else {
		c.cfg.Observer.TransactionDone(r.Outcome, r.Cause, r.Age)
	}
	o, ok := c.cfg.Observer.(interface{ TransactionRolledBack(txn.Result, bool) })
	if ok && r.Outcome == txn.OutcomeRolledBack {
		o.TransactionRolledBack(r, n.IsOwnRollback)
	}
	level := slog.LevelInfo
	switch {
	case r.Outcome.IsHeuristic():
		level = slog.LevelError
	case r.Outcome == txn.OutcomeCommitted && r.Age < c.cfg.SlowAfter, r.Cause == txn.CauseClient:
		return
	}
	c.cfg.Logger.Log(
		context.Background(),
		level,
		"transaction ended",
		"transaction",
		r.ID.String(),
		"label",
		r.Label,
		"outcome",
		r.Outcome.String(),
		"age",
		r.Age.String(),
		"cause",
		string(r.Cause),
		"reason",
		r.Reason,
		"resource",
		r.Resource,
		"sqlstate",
		r.SQLState,
	)
}
