package main

import (
	"context"
	"syscall"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/coordinator/record"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// measureLongLog kills the owners of a log with many records.
func (r *rig) measureLongLog(ctx context.Context) error {
	if r.takeovers == 0 {
		return nil
	}
	if err := r.createLog(ctx, "long"); err != nil {
		return err
	}
	// After one transfer, the log has registered both databases.
	err := r.withCluster(ctx, "long", func(c *etcdCluster) error {
		_, err := c.line.ClosedLoop(ctx, 1, 0)
		return err
	})
	if err == nil {
		err = r.fillLog(ctx, "long")
	}
	if err != nil {
		return err
	}
	return r.withCluster(ctx, "long", func(c *etcdCluster) error {
		return r.measureTakeovers(ctx, c, "kill -9 of the owner of a log with "+
			bench.FormatNumber(float64(r.records))+" records", r.takeovers, syscall.SIGKILL)
	})
}

// fillLog appends the decisions and ends of transactions to a log, in groups as clients at a time
// make them.
func (r *rig) fillLog(ctx context.Context, log string) error {
	s, err := r.connectToLog(ctx, log)
	if err != nil {
		return err
	}
	defer s.Close()
	var state *protocol.State
	l, err := openLogWriter(ctx, s.Store, func(e txlog.Entry) error {
		if state == nil {
			state = protocol.NewState(e.Log)
		}
		rec, err := record.Decode(e.Record)
		if err != nil {
			return err
		}
		return state.Apply(rec)
	})
	if err != nil {
		return err
	}
	next := state.High
	recs := []txlog.Record{record.Encode(nil, protocol.RangeRecord{Low: state.Low,
		High: next + txn.Seq(r.records)})}
	for n := 1; n <= r.records/2; n++ {
		id := txn.NewID(l.ID(), next)
		next++
		recs = append(recs, record.Encode(nil, commitRecord(id, state.Resources())),
			record.Encode(nil, protocol.EndRecord{IDs: []txn.ID{id}}))
		if len(recs) < recordsPerGroup && n < r.records/2 {
			continue
		}
		if err := l.appendAndWait(recs); err != nil {
			return err
		}
		recs = recs[:0]
	}
	return l.Close()
}

// recordsPerGroup is how many records are forced together.
const recordsPerGroup = 64

// commitRecord is a commit at all databases.
func commitRecord(id txn.ID, at []protocol.ResourceRecord) protocol.CommitRecord {
	r := protocol.CommitRecord{ID: id, Plan: txn.PlanParallel}
	for i, db := range at {
		r.Branches = append(r.Branches, protocol.CommitBranch{Branch: txn.BranchNo(i + 1),
			RM: db.RM, Evidence: txn.Evidence{Identity: db.Identity, Position: db.Position,
				XID: 900}})
	}
	return r
}
