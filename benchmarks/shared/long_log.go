package main

import (
	"context"
	"syscall"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// measureLongLog kills the owners of a log with many records.
func (b *benchmark) measureLongLog(ctx context.Context) error {
	if b.takeovers == 0 {
		return nil
	}
	r, err := b.addLog(ctx, rig.LogInEtcd, 0)
	if err != nil {
		return err
	}
	// With init's trial commit, the log has registered both databases.
	if err := b.fillLog(ctx, r); err != nil {
		return err
	}
	for range members {
		p, err := r.StartCoordinator(ctx)
		if err == nil {
			err = p.AwaitReady(ctx)
		}
		if err != nil {
			return err
		}
	}
	if r.Conn, err = r.Dial(); err != nil {
		return err
	}
	return b.measureTakeovers(ctx, b.newRemoteCluster(r), "kill -9 of the owner of a log with "+
		bench.FormatNumber(float64(b.records))+" records", b.takeovers, syscall.SIGKILL)
}

// fillLog appends the decisions and ends of transactions to a log, in groups as clients at a time
// make them.
func (b *benchmark) fillLog(ctx context.Context, r *rig.Rig) error {
	s, err := connectToLog(ctx, r)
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
		High: next + txn.Seq(b.records)})}
	for n := 1; n <= b.records/2; n++ {
		id := txn.NewID(l.ID(), next)
		next++
		recs = append(recs, record.Encode(nil, commitRecord(id, state.Resources())),
			record.Encode(nil, protocol.EndRecord{IDs: []txn.ID{id}}))
		if len(recs) < recordsPerGroup && n < b.records/2 {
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
