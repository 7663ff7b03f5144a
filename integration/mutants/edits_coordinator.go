package mutants

import "github.com/gavel-tx/gavel/internal/testutil/overlay"

// coordinatorEdits are those of the log, the coordinator and the client.
//
//tidy:table one row for each place that is wrong
func coordinatorEdits() overlay.Edits {
	return overlay.Edits{
		"client/outcome.go": {
			{`result), err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {`,
				`result), err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {
			if mutant.On(mutant.TimeoutMeansAborted) {
				return txn.Result{ID: r.ID, Outcome: txn.OutcomeRolledBack}, nil
			}`},
		},
		"client/call.go": {
			{`if t.mu.failure == nil {`,
				`if t.mu.failure == nil && !mutant.On(mutant.FailedCallForgotten) {`},
		},
		"client/delegate.go": {
			{`runParallel(voters, func(v *voter) {`,
				`first := mutant.On(mutant.DelegateDecidesFirst)
	if first {
		d.commitWithMarker(callCtx, begun.ID, nil)
	}
	runParallel(voters, func(v *voter) {`},
			{`d.commitWithMarker(callCtx, begun.ID, others)`,
				`if !first {
		d.commitWithMarker(callCtx, begun.ID, others)
	}`},
		},
		"client/finish.go": {
			{`result, err := t.requestDecision(ctx, r)
	if err != nil {`,
				`result, err := t.requestDecision(ctx, r)
	if err != nil && mutant.On(mutant.ClientRollsBack) {
		runParallel(writers, func(v *voter) { v.branch.Finish(callCtx, false) })
	}
	if err != nil {`},
		},
		"client/internal/branches/branch.go": {
			{`known := b.mu.failure != nil &&`,
				`known := !mutant.On(mutant.EndedBranchReopened) && b.mu.failure != nil &&`},
		},
		"client/httptx/answer.go": {
			{`a.state, a.code, a.says = open, 0, nil`,
				`a.state, a.code, a.says = open, 0, nil
	if mutant.On(mutant.StatusPresumed) {
		a.WriteHeader(http.StatusOK)
	}`},
			{`delete(a.Header(), votesKey)`,
				`if mutant.On(mutant.VotesCopied) {
		return
	}
	delete(a.Header(), votesKey)`},
		},
		"client/httptx/outcome.go": {
			{`if status := fieldOf(`,
				`if mutant.On(mutant.OutcomeUnread) {
		return nil
	}
	if status := fieldOf(`},
		},
		"client/httptx/server.go": {
			{`&& !served(r) {`, `&& !served(r) && !mutant.On(mutant.LaterHandlerIsYes) {`},
			{`if own != nil {`, `if own != nil && !mutant.On(mutant.ReturnedErrorIsYes) {`},
		},
		"client/internal/callfields/answer.go": {
			{`if failed != nil && !no {`,
				`if failed != nil && !no && !mutant.On(mutant.HiddenErrorIsYes) {`},
			{`case len(a.Votes) == 0:`,
				`case len(a.Votes) == 0 && mutant.On(mutant.NoTrailerIsYes):
		return nil, nil
	case len(a.Votes) == 0:`},
		},
		"client/lock_lease.go": {
			{`leaseEnd: sent.Add(grant.Left)}`,
				`leaseEnd: lateOr(sent).Add(grant.Left)}`},
			{`var errLeaseExpired =`, `func lateOr(sent time.Time) time.Time {
	if mutant.On(mutant.LeaseCountedLate) {
		return time.Now()
	}
	return sent
}

var errLeaseExpired =`},
		},
		"client/remote/mutation.go": {
			{`unanswered = true`, `unanswered = !mutant.On(mutant.UnansweredIsUndone)`},
		},
		"client/transaction.go": {
			{`if t.mu.pendingCalls > 0 {`,
				`if t.mu.pendingCalls > 0 && !mutant.On(mutant.CallUnderWay) {`},
		},
		"coordinator/caller.go": {
			{`if c.can(m.Principal(id), act) {`,
				`if mutant.On(mutant.AnyoneDecides) || c.can(m.Principal(id), act) {`},
		},
		"coordinator/coordinator.go": {
			{`case errors.Is(err, participant.ErrSetBack),`,
				`case mutant.On(mutant.SetBackRetried):
	case errors.Is(err, participant.ErrSetBack),`},
			{`if c.disownLog() == nil {`,
				`if !mutant.On(mutant.VanishedEpoch) && c.disownLog() == nil {`},
			{`r, err := record.Decode(e.Record)
	if err != nil {`,
				`if mutant.On(mutant.ReadyUnread) {
		return nil
	}
	r, err := record.Decode(e.Record)
	if mutant.On(mutant.UnknownRecordSkipped) && errors.Is(err, record.ErrUnknownType) {
		return nil
	}
	if err != nil {`},
			{`if err := c.Err(); err != nil {`,
				`if err := c.Err(); err != nil && mutant.On(mutant.AbortOnLogError) {
		return txn.Refusef(txn.ReasonRolledBack, "", "the log failed")
	} else if err != nil {`},
		},
		"coordinator/lost.go": {
			{`case rolledBack && !committed && l.coversAllBranches():`,
				`case rolledBack && !committed, mutant.On(mutant.LostPresumed):`},
			{`for _, c := range l.Coordinators {`,
				`for _, c := range l.Coordinators {
		if mutant.On(mutant.WorkingUnseen) {
			break
		}`},
		},
		"coordinator/deadlock/graph.go": {
			{`if !g.hasWait(w) {`, `if !g.hasWait(w) && !mutant.On(mutant.DeadlockPresumed) {`},
			{`!proven && next.Client != w.Client {`,
				`!proven && next.Client != w.Client && !mutant.On(mutant.DeadlockByHearsay) {`},
			{`(proven || s.first.Client == w.Client) {`,
				`(proven || s.first.Client == w.Client || mutant.On(mutant.DeadlockByHearsay)) {`},
			{`if g.clients[w.Client] >= maxWaits-g.size {`,
				`if g.clients[w.Client] >= maxWaits-g.size && !mutant.On(mutant.WaitsUnshared) ||
		g.size >= maxWaits {`},
		},
		"coordinator/deadlocks.go": {
			{`case !caller.can(r.Principal, ActJoin):`,
				`case !caller.can(r.Principal, ActJoin) && !mutant.On(mutant.ReaderWaits):`},
		},
		"coordinator/core/scheduler.go": {
			{`if rq.wakeAt = until; until != 0 {`,
				`if rq.wakeAt = until; until != 0 && !mutant.On(mutant.ResourceOversleeps) {`},
		},
		"coordinator/core/append.go": {
			{`s.tables = slices.Clone(`,
				`if mutant.On(mutant.SnapshotOfTheTail) {
		lsn = c.log.LSN()
	}
	s.tables = slices.Clone(`},
		},
		"coordinator/core/takeover.go": {
			{`if !mon.helloAccepted && !mon.helloTried`,
				`if !mutant.On(mutant.RightsNotAwaited) && !mon.helloAccepted && !mon.helloTried`},
			{`case m.Act == protocol.ActInquire`,
				`case !mutant.On(mutant.LookWithoutRight) && m.Act == protocol.ActInquire`},
		},
		"coordinator/core/core.go": {
			{`if len(c.appender.unsynced) == 0 {`,
				`if len(c.appender.unsynced) == 0 || mutant.On(mutant.StallUnnoticed) {`},
		},
		"coordinator/core/keys.go": {
			{`func (s *Snapshot) Write(log SnapshotWriter, tables *keytable.Tables) error {`,
				`func (s *Snapshot) Write(log SnapshotWriter, tables *keytable.Tables) error {
	if mutant.On(mutant.TableAfterSnapshot) {
		if err := log.Snapshot(s.LSN, s.Records); err != nil {
			return err
		}
	}`},
		},
		"coordinator/core/resource_queue.go": {
			{`for rq.runningCalls < rq.c.cfg.Workers {`,
				`if mutant.On(mutant.DownForAll) &&
		slices.ContainsFunc(rq.c.queues, (*resourceQueue).isDown) {
		return
	}
	for rq.runningCalls < rq.c.cfg.Workers {`},
			{`return act.Lasting() && `,
				`return !mutant.On(mutant.GivesUp) && act.Lasting() && `},
		},
		"coordinator/core/slots.go": {
			{`prepared, ours := c.machine.Slots(rm)`,
				`prepared, ours := c.machine.Slots(rm)
			if mutant.On(mutant.SlotsUncounted) {
				ours = 0
			}`},
		},
		"coordinator/log.go": {
			{`log, err := txlog.Open(txlog.Options{`,
				`if mutant.On(mutant.EmptyLogIsFresh) {
		_, _ = Init(d.fs, d.dir)
	}
	log, err := txlog.Open(txlog.Options{`},
		},
		"coordinator/call_timeout.go": {
			{`if call.What != core.Describe {`,
				`if call.What != core.Describe || mutant.On(mutant.DescribeStarves) {`},
		},
		"coordinator/hello.go": {
			{`&& !w.epochAccepted.Load() {`,
				`&& !w.epochAccepted.Load() && !mutant.On(mutant.LossOutgrown) {`},
			{`if w.epochAccepted.Load() || call`,
				`if mutant.On(mutant.ActsUngreeted) || w.epochAccepted.Load() || call`},
		},
		"coordinator/move.go": {
			{`aside, err := from.SetAside(ctx, name)`,
				`if mutant.On(mutant.MadeBeforeMoved) {
		if state, info, err := ReadStateFrom(ctx, from); err == nil {
			_ = to.Build(ctx, info.ID, txlog.InitOptions{LSN: info.Tail, Epoch: info.Epoch,
				Snapshot: encodeRecords(state.Records())})
		}
	}
	aside, err := from.SetAside(ctx, name)`},
		},
		"coordinator/witness.go": {
			{`if c.cfg.Witness == nil || `,
				`if c.cfg.Witness == nil || mutant.On(mutant.WitnessUnheard) || `},
		},
		"txlog/etcdlog/alive.go": {
			{`err = l.revive()`,
				`err = l.revive()
			if mutant.On(mutant.LeaseIsOwnership) {
				err = ErrDeposed
			}`},
		},
		"txlog/etcdlog/build.go": {
			{`res, err := c.txn(ctx, Txn{`,
				`if mutant.On(mutant.EpochReturns) {
		b.epoch = first.Epoch
	}
	res, err := c.txn(ctx, Txn{`},
		},
		"txlog/etcdlog/client.go": {
			{`if err == nil && c.cluster != 0 && `,
				`if err == nil && c.cluster != 0 && !mutant.On(mutant.AnyCluster) && `},
		},
		"txlog/etcdlog/snapshot.go": {
			{`errors.Is(err, ErrFull); err = put() {`,
				`errors.Is(err, ErrFull) && !mutant.On(mutant.FullIsUnpublished); err = put() {`},
			{`put := func() error { return l.owned([]Cond{before}, `,
				`conds := []Cond{before}
	if mutant.On(mutant.SnapshotReturns) {
		conds = nil
	}
	put := func() error { return l.owned(conds, `},
			{`n := min(below-1, removals)`,
				`if mutant.On(mutant.LastFrameDropped) && below > 0 {
			last := l.keys.frame(l.mu.frames[below-1])
			_, _ = l.c.txn(l.ctx, Txn{Then: []Op{{Key: last, End: last + "0"}}})
		}
		n := min(below-1, removals)`},
		},
		"txlog/etcdlog/store.go": {
			{`fence := txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: r.end}`,
				`fence := txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: r.end}
		if mutant.On(mutant.LSNIsRevision) {
			fence.LSN = uint64(r.revision)
		}`},
			{`if err := r.rest(ctx, r.keys.frame(r.end)); err != nil {`,
				`if mutant.On(mutant.ReadBeforeTake) {
		return newLog(s, c, r, h.owner.Epoch+1, t, e), nil
	}
	if err := r.rest(ctx, r.keys.frame(r.end)); err != nil {`},
			{`res, err = c.txn(ctx, Txn{`,
				`if mutant.On(mutant.TakenFromAnyone) {
			h.was, _ = c.get(ctx, k.owner(), 0)
		}
		if mutant.On(mutant.SnapshotUncompared) {
			snap, _ = c.get(ctx, k.snap(), 0)
		}
		alive := k.alive()
		if mutant.On(mutant.TakenUnseen) {
			alive = k.owner() + "/nowhere"
		}
		res, err = c.txn(ctx, Txn{`},
			{`{Key: k.alive(), Value: t.mine, Lease: t.lease}}`,
				`{Key: alive, Value: t.mine, Lease: t.lease}}`},
		},
		"txlog/etcdlog/write.go": {
			{`return errors.Join(l.c.setBackError(), l.Disown())`,
				`if mutant.On(mutant.SetBackContinued) {
		return ErrSetBack
	}
	return errors.Join(l.c.setBackError(), l.Disown())`},
			{`for {
		res, err := l.c.txn(l.ctx, t)`,
				`if mutant.On(mutant.AppendUnfenced) {
		t.If = t.If[1:]
	}
	if mutant.On(mutant.AppendRepeated) {
		t.If = []Cond{t.If[0], t.If[2]}
	}
	if mutant.On(mutant.LossUnnoticed) {
		t.If = t.If[:2]
	}
	for {
		res, err := l.c.txn(l.ctx, t)`},
			{`signal(l.wake)
	return false`,
				`signal(l.wake)
	return mutant.On(mutant.ConfirmUnasked)`},
			{`l.report(g, size, l.took)`,
				`l.report(g, size, l.took)
	if mutant.On(mutant.ConfirmLate) {
		l.mu.Lock()
		round = l.mu.round
		l.mu.Unlock()
	}`},
			{`b, err := l.c.get(l.ctx, l.keys.owner(), 0)`,
				`b, err := l.c.get(l.ctx, l.keys.owner(), 0)
		if mutant.On(mutant.ConfirmSerializable) {
			b = l.mine
		}`},
		},
		"proto/wire/status.go": {
			{`reason != "" && !errors.Is(err, txn.ErrUnknown) {`,
				`reason != "" &&
		(!errors.Is(err, txn.ErrUnknown) || mutant.On(mutant.OpenIsRefused)) {`},
		},
		"txlog/open.go": {
			{`if last.seg != nil {`,
				`if last.seg != nil && !mutant.On(mutant.PageCacheTrust) {`},
			{`if err := writeFull(t.seg.file, make([]byte, reach), t.off); err != nil {`,
				`if mutant.On(mutant.TailNotZeroed) {
		reach = 0
	}
	if err := writeFull(t.seg.file, make([]byte, reach), t.off); err != nil {`},
		},
		"txlog/scanner.go": {
			{`return seg.corrupt(s.off, s.why)`,
				`if mutant.On(mutant.TruncateOnAnyCRCError) {
		return nil
	}
	return seg.corrupt(s.off, s.why)`},
		},
		"txlog/writer.go": {
			{`if err != nil {`,
				`if err != nil && mutant.On(mutant.FsyncRetry) {
		err = w.seg.file.Datasync()
	}
	if err != nil {`},
		},
	}
}
