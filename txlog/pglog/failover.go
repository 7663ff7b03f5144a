package pglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// describeChange says how the server differs from the server that is recorded in the head row
// (gavel.log_head), and reports whether a promotion explains that.
func (h head) describeChange() (reason string, isFailover bool) {
	switch {
	case h.stored.system != h.actual.system:
		return "the tables are at another server, as after pg_upgrade or a restore", false
	case !h.isSameDatabase:
		return "the tables were copied, or restored from a dump", false
	}
	return fmt.Sprintf("the server has timeline %d instead of %d, as after a failover or a restore",
		h.actual.timeline, h.stored.timeline), h.actual.timeline > h.stored.timeline
}

// followFailover is called when the server differs from the head row (rule P7 in doc.go). If it
// returns nil, the call can be retried.
//
//	| change         | lossless | witnesses      | result                       |
//	|----------------|----------|----------------|------------------------------|
//	| not a failover | any      |                | stopped                      |
//	| failover       | no       |                | stopped                      |
//	| failover       | yes      | not configured | stopped, for this process    |
//	| failover       | yes      | one objects    | stopped                      |
//	| failover       | yes      | one is silent  | its error; the call waits    |
//	| failover       | yes      | all agree      | the head row gets the server |
func (c *Client) followFailover(ctx context.Context) error {
	h, err := c.readHead(ctx)
	if err != nil || h.isCurrent {
		return err
	}
	reason, isFailover := h.describeChange()
	if !isFailover || !h.isLossless || c.cfg.AskWitnesses == nil {
		return &StoppedError{Name: c.cfg.Name, Reason: reason}
	}
	isAccepted, err := c.acceptServer(ctx, h, c.cfg.AskWitnesses)
	if isAccepted {
		c.cfg.Logger.Warn("the log's database has failed over, and no witness objects",
			"timeline", h.actual.timeline)
	}
	return err
}

// Accept resumes a stopped log at its current server. Call it only if no commit of that server was
// lost: a lost decision would roll back branches of a committed transaction.
//
// askWitnesses behaves like [Config.AskWitnesses]. If a witness objects, the error is a
// [*StoppedError], and nothing is changed. Accept returns what had changed, or "" if the log had
// not stopped. The result is durable when it returns nil.
func (c *Client) Accept(
	ctx context.Context, askWitnesses func(context.Context, txn.Fence) error,
) (reason string, err error) {
	for {
		h, err := c.readHead(ctx)
		if err != nil || h.isCurrent {
			return reason, err
		}
		reason, _ = h.describeChange()
		if _, err := c.acceptServer(ctx, h, askWitnesses); err != nil {
			return "", err
		}
	}
}

// acceptServer asks the witnesses, and writes the server into the head row. The log cannot grow
// meanwhile, unless another process accepts the server first. The result reports whether this call
// updated the row.
func (c *Client) acceptServer(
	ctx context.Context, h head, askWitnesses func(context.Context, txn.Fence) error,
) (bool, error) {
	tip, err := c.uncheckedStore().Tip(ctx)
	if errors.Is(err, txlog.ErrNotALog) {
		return c.bindServer(ctx, h, h.cluster)
	}
	if err != nil {
		return false, err
	}
	err = askWitnesses(ctx, tip.Fence)
	if err == nil {
		return c.bindServer(ctx, h, h.cluster)
	}
	if !participant.IsOutdated(err) {
		return false, fmt.Errorf("pglog: ask the witnesses after a failover: %w", err)
	}
	// Another process may have accepted the server and updated the witness in the meantime.
	if now, readErr := c.readHead(ctx); readErr != nil || now.isCurrent {
		return false, readErr
	}
	reason, _ := h.describeChange()
	return false, &StoppedError{Name: c.cfg.Name, Reason: reason, Objection: err}
}

// uncheckedStore reads a log that has stopped, without asking the witnesses.
func (c *Client) uncheckedStore() etcdlog.Store {
	return etcdlog.Store{KV: kv{c: c, isUnchecked: true}, Prefix: c.cfg.Name, Patience: time.Minute}
}

// bindServerSQL has no effect if the server differs from the checked server ($5 to $7), or if the
// cluster id is no longer $8.
const bindServerSQL = `UPDATE gavel.log_head h
	SET system = $2, database = $3, timeline = $4, relation = h.tableoid, cluster = $9
	WHERE h.name = $1 AND NOT ` + isCurrentSQL + `
		AND ($2, $3, $4, h.cluster) = ($5::bigint, $6::oid, $7::bigint, $8::bigint)`

// bindServer records h.actual as the log's server. If cluster differs from the old cluster id, the
// log counts as a copy from then on.
func (c *Client) bindServer(ctx context.Context, h head, cluster int64) (bool, error) {
	return c.execDurable(ctx, bindServerSQL, h.actual.system, h.actual.database, h.actual.timeline,
		h.cluster, cluster)
}
