//go:build integration || soak

package faults_test

import "github.com/gavel-tx/gavel/internal/testutil/overlay"

// pointEdits make the product report the steps of package internal/testutil/point.
//
//nolint:funlen // one row for each place that reports
func pointEdits() overlay.Edits {
	return overlay.Edits{
		"client/delegate.go": {
			{`d.setDelegateVote(e)`,
				`point.Hit(point.AfterVote, id)
	d.setDelegateVote(e)`},
		},
		"internal/testutil/point/hit.go": {{`func Hit(s Step,`, `func Hit(s any,`}},
		"client/grant.go": {
			{`d.commitGranted(callCtx, id, result.Grant)
	return t.reportDelegateVote(ctx, id, d, voters)`,
				`point.Hit("afterGrant", id)
	d.commitGranted(callCtx, id, result.Grant)
	point.Hit("beforeReport", id)
	defer point.Hit("afterReport", id)
	return t.reportDelegateVote(ctx, id, d, voters)`},
		},
		"internal/mysql/xabranch/delegate.go": {
			{`commitErr := exec(ctx, d.conn, branchsql.Commit)`,
				`point.Hit("afterMarker", id)
	commitErr := exec(ctx, d.conn, branchsql.Commit)
	point.Hit("afterCommit", id)`},
		},
		"client/voter.go": {
			{`v.prepare(ctx)
}`,
				`point.Hit(point.BeforePrepareSend, id)
	v.prepare(ctx)
	point.Hit(point.AfterVote, id)
}`},
		},
		"coordinator/coordinator.go": {
			{`c := &Coordinator{`,
				`cfg.FS = vfs.Hooked(cfg.FS, hitRename)
	c := &Coordinator{`},
			{`c.run(state)`,
				`point.Hit(point.DuringRecovery, txn.ID{})
	c.run(state)`},
			{`return c, nil
}`,
				`return c, nil
}

// hitRename marks the moment before a file of the log gets its name.
func hitRename(call vfs.Call) error {
	if call.Op == vfs.OpRename {
		point.Hit(point.DuringRoll, txn.ID{})
	}
	return nil
}`},
		},
		"internal/coordinator/core/append.go": {
			{`at                     protocol.Instant
}`,
				`at           protocol.Instant
	// steps are behind this append.
	steps []mark
}

// mark is a named step of a transaction.
type mark struct {
	step point.Step
	id   txn.ID
}`},
			{`n, forced := a.encodeBatch(min(maxAppendBytes, log.MaxAppend()))`,
				`n, forced, steps := a.encodeBatch(min(maxAppendBytes, log.MaxAppend()))`},
			{`a.ready.Appends[n-1].Index, now})`, `a.ready.Appends[n-1].Index, now, steps})`},
			{`func (a *appender) encodeBatch(limit int) (n int, forced bool) {`,
				`func (a *appender) encodeBatch(limit int) (n int, forced bool, steps []mark) {`},
			{`forced = forced || next.Forced`,
				`steps = append(steps, passed(next.Record)...)
		forced = forced || next.Forced`},
			{`return n, forced`,
				`return n, forced, steps
}

// passed is at the step before a record is written, and returns the one behind it.
func passed(r protocol.Record) []mark {
	switch r := r.(type) {
	case protocol.CommitRecord:
		point.Hit(point.BeforeForce, r.ID)
		return []mark{{point.AfterForceBeforeSend, r.ID}}
	case protocol.IntentRecord:
		point.Hit(point.BeforeIntent, r.ID)
		return []mark{{point.AfterIntent, r.ID}}
	case protocol.DelegateRecord:
		point.Hit(point.BeforeIntent, r.ID)
		return []mark{{point.AfterIntent, r.ID}}
	case protocol.EndRecord:
		point.Hit(point.BeforeEnd, r.IDs[0])
	}
	return nil`},
			{`(machineIndex uint64) {`, `(machineIndex uint64, steps []mark) {`},
			{`machineIndex = a.unsynced[n].machineIndex
		n++`,
				`machineIndex = a.unsynced[n].machineIndex
		steps = append(steps, a.unsynced[n].steps...)
		n++`},
			{`return machineIndex`,
				`return machineIndex, steps`},
		},
		"internal/coordinator/core/core.go": {
			{`index := c.appender.markPersisted(p.Index)`,
				`index, steps := c.appender.markPersisted(p.Index)`},
			{`return
	}
	c.machine.Step(protocol.Persisted{Index: index})`,
				`return
	}
	for _, s := range steps {
		point.Hit(s.step, s.id)
	}
	c.machine.Step(protocol.Persisted{Index: index})`},
		},
		"internal/coordinator/core/resource_queue.go": {
			{`Evidence: found[i].Evidence,
			Votes: found[i].Votes})
	}`,
				`Evidence: found[i].Evidence, Votes: found[i].Votes})
		point.Hit(point.AfterAck, it.msg.ID)
	}`},
		},
		"coordinator/loop.go": {
			{`if pending := l.waiting[rep.Req]; pending != nil {`,
				`hitReply(rep)
		if pending := l.waiting[rep.Req]; pending != nil {`},
			{`a.Findings, a.Err = w.resource.Commit(ctx, call.Fence, call.Branches)`,
				`point.Hit(point.BeforeSend, call.Branches[0].Name.ID())
		a.Findings, a.Err = w.resource.Commit(ctx, call.Fence, call.Branches)`},
			{`case core.Rollback:`,
				`if a.Err == nil {
			point.Hit(point.AfterSend, call.Branches[0].Name.ID())
		}
	case core.Rollback:`},
			{`err := s.Write(c.log, c.keys)`,
				`point.Hit(point.DuringCheckpoint, txn.ID{})
	err := s.Write(c.log, c.keys)`},
			{`close(l.c.loopDone)
}`,
				`close(l.c.loopDone)
}

// hitReply marks the steps of a transaction that a crash test looks for.
func hitReply(r protocol.Reply) {
	switch {
	case r.Begun != nil:
		point.Hit(point.AfterBegin, r.Begun.ID)
	case r.Result != nil:
		point.Hit(point.BeforeAckClient, r.Result.ID)
	}
}`},
		},
	}
}
