package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// AuditEntries returns the audit trail of operator actions, newest first, including earlier epochs.
func (c *Coordinator) AuditEntries(
	ctx context.Context, r txn.AuditRequest,
) ([]txn.AuditEntry, error) {
	if r.Limit < 0 || r.Limit > txn.MaxAuditEntries {
		return nil, txn.Refusef(txn.ReasonInvalid, "page_size", "must be between 0 and %d (got %d)",
			txn.MaxAuditEntries, r.Limit)
	}
	all, err := queryMachine(ctx, c, func(m *protocol.Machine) []protocol.AuditRecord {
		return slices.Clone(m.State().AuditEntries())
	})
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(r.Limit, txn.DefaultAuditLimit)
	var picked []txn.AuditEntry
	for _, a := range slices.Backward(all) {
		if r.Selects(a.AuditEntry) && len(picked) < limit {
			picked = append(picked, a.AuditEntry)
		}
	}
	return picked, nil
}

// Audit records an operator action that another program, such as gavel recover, has performed. The
// entry is durable when Audit returns nil. Audit sets the entry's number and time, and takes the
// operator from ctx: see [txn.WithOperator].
func (c *Coordinator) Audit(ctx context.Context, e txn.AuditEntry) error {
	return c.runAudited(ctx, func(*core.Core) (txn.AuditEntry, error) { return e, nil })
}

// auditTimeout limits the wait for a durable audit record. The wait is also limited to three
// quarters of the caller's remaining time. A remote operator waits 5 s for the response by default.
const auditTimeout = 3 * time.Second

// runAudited runs an operator action in the loop, and waits until its audit entry is durable. If
// nothing had to change, do returns an entry without an action.
//
// A stalled log must not hide whether the action ran. On timeout, the error is
// [txn.ReasonNotRecorded] if the action ran. Otherwise the action is cancelled.
func (c *Coordinator) runAudited(
	ctx context.Context, do func(*core.Core) (txn.AuditEntry, error),
) error {
	limit := auditTimeout
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)*3/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req := &pendingRequest{reply: make(chan protocol.Reply, 1)}
	// The action runs only if the loop sets claimed before the timeout does.
	var claimed atomic.Bool
	acted := make(chan struct{})
	var done txn.AuditEntry
	queued := c.mailbox.put(input{request: req, do: func(l *loop) {
		if claimed.Swap(true) {
			return
		}
		defer close(acted)
		e, err := do(l.core)
		if err != nil {
			req.reply <- protocol.Reply{Err: err}
			return
		}
		e.Wall = time.Now().UnixNano()
		e.By = c.operatorOf(ctx, "")
		done = e
		req.event = l.core.Request(protocol.Audit{Entry: e})
		l.waiting[core.ReqOf(req.event)] = req
	}})
	if !queued {
		return c.mailboxError()
	}
	select {
	case r := <-req.reply:
		if r.Err == nil && done.Action != 0 {
			c.cfg.Logger.Info("an operator has acted", auditLogAttrs(done)...)
		}
		return r.Err
	case <-ctx.Done():
	}
	if !claimed.Swap(true) {
		return txn.Refusef(txn.ReasonOverloaded, "", "the coordinator did not take the request in "+
			"time")
	}
	<-acted
	select {
	case r := <-req.reply:
		return r.Err
	default:
	}
	c.mailbox.put(input{request: req, canceled: true})
	c.cfg.Logger.Warn("an act of an operator is done, but not on record yet",
		auditLogAttrs(done)...)
	late := txn.Refusef(txn.ReasonNotRecorded, "", "the log has not stored the act yet")
	late.Effect = "what the operator asked for is done"
	if done.Action == txn.AuditSetMode {
		late.Effect = fmt.Sprintf("resource %s is %s", done.Resource, done.After)
	}
	return late
}

func auditLogAttrs(e txn.AuditEntry) []any {
	return []any{"action", e.Action.String(), "transaction", auditedID(e), "resource", e.Resource,
		"principal", e.By.Principal, "operator", e.By.Name, "reason", e.By.Reason}
}

// operatorOf returns the operator of ctx, or an operator with the given name if ctx has none. The
// principal defaults to this process.
func (c *Coordinator) operatorOf(ctx context.Context, name string) txn.Operator {
	o, _ := txn.OperatorOf(ctx)
	if o == (txn.Operator{}) {
		o.Name = name
	}
	o.Principal = cmp.Or(o.Principal, c.principal)
	return o
}

// mailboxError returns the error for a request that the mailbox rejected.
func (c *Coordinator) mailboxError() error {
	if c.mailbox.isClosed() {
		return c.stoppedError()
	}
	return txn.Refusef(txn.ReasonOverloaded, "", "%d requests are already waiting, which is the "+
		"limit", maxRequests)
}

func auditedID(e txn.AuditEntry) string {
	if e.ID.IsZero() {
		return ""
	}
	return e.ID.String()
}

// retryBranches performs Retry in the loop, and returns its audit entry.
func retryBranches(k *core.Core, r *txn.Result) txn.AuditEntry {
	k.Retry(r)
	waiting := r.Pending()
	if len(waiting) == 0 {
		return txn.AuditEntry{}
	}
	return txn.AuditEntry{Action: txn.AuditRetry, ID: r.ID, Before: r.State.String(),
		After: "tried again at " + strings.Join(waiting, ", ")}
}
