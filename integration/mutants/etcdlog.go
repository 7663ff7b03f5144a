package mutants

// etcdlogMutants are the mutants of a log in etcd, which another process can take over.
var etcdlogMutants = []mutant{{
	name:  "READ_BEFORE_TAKE",
	fault: "leaves out what the older owner appended before it was deposed",
	edits: []edit{{"txlog/etcdlog/store.go",
		`if err := r.readFramesFrom(ctx, r.keys.frameKey(r.end)); err != nil {`,
		`if mutant.On() {
		return newLog(s, c, r, h.owner.Epoch+1, t, e), nil
	}
	if err := r.readFramesFrom(ctx, r.keys.frameKey(r.end)); err != nil {`}},
	tests: []test{{"S5", "TestOwnerWorksWhileItsLogIsRead", "replayed ["}},
}, {
	name: "TAKEN_FROM_ANYONE", fault: "takes a log from another owner than the one that was read",
	edits: []edit{{"txlog/etcdlog/store.go", `res, err = c.runTxn(ctx, Txn{`,
		`if mutant.On("TAKEN_FROM_ANYONE") {
			h.ownerValue, _ = c.getValue(ctx, k.ownerKey(), 0)
		}
		if mutant.On("SNAPSHOT_UNCOMPARED") {
			snap, _ = c.getValue(ctx, k.snapKey(), 0)
		}
		res, err = c.runTxn(ctx, Txn{`}},
	tests: []test{{"S9", "TestOneOfTwoTakesTheLog", "the second of two takes the log too"}},
}, {
	name:  "SNAPSHOT_UNCOMPARED",
	fault: "takes a log although its owner has replaced what was read of it",
	// It shares an edit of TAKEN_FROM_ANYONE.
	tests: []test{{"S5", "TestOwnerWorksWhileItsLogIsRead",
		"while the owner replaces what was read"}},
}, {
	name: "APPEND_UNFENCED", fault: "appends to a log without asking who owns it",
	edits: []edit{{"txlog/etcdlog/write.go",
		`for {
		res, err := l.runTxnUnlessFailed(t)`,
		`if mutant.On("APPEND_UNFENCED") {
		t.If = t.If[1:]
	}
	if mutant.On("APPEND_REPEATED") {
		t.If = []Cond{t.If[0], t.If[2]}
	}
	if mutant.On("LOSS_UNNOTICED") {
		t.If = t.If[:2]
	}
	for {
		res, err := l.runTxnUnlessFailed(t)`}},
	tests: []test{
		{"S9", "TestDeposedOwnerAppendsNothing", `read ["one" "late"]`},
		{"S9", "owners.TestFixedWorlds", "and the owner is {"},
	},
}, {
	name: "APPEND_REPEATED", fault: "writes a frame again when its request arrives twice",
	// It shares an edit of APPEND_UNFENCED.
	tests: []test{
		{"S14", "TestLateRequestsChangeNothing", `written twice: ["/gavel`},
		{"S14", "owners.TestFixedWorlds", "frames were written twice"},
	},
}, {
	name: "LOSS_UNNOTICED", fault: "appends to a log that has lost its last frame",
	// It shares an edit of APPEND_UNFENCED.
	tests: []test{{"S13", "TestRestoreUnderTheOwnerIsNoticed", "the owner goes on: <nil>"}},
}, {
	name: "CONFIRM_SERIALIZABLE", fault: "reads the owner of a log from a member that lags",
	edits: []edit{{"txlog/etcdlog/write.go", `b, err := l.c.getValue(l.ctx, l.keys.ownerKey(), 0)`,
		`b, err := l.c.getValue(l.ctx, l.keys.ownerKey(), 0)
		if mutant.On() {
			b = l.ownerValue
		}`}},
	tests: []test{
		{"S9", "TestOwnershipIsReadAfterTheQuestion", "rounds [1 2] are confirmed"},
		{"S2", "owners.TestFixedWorlds", "was begun, and is refused"},
	},
}, {
	name: "CONFIRM_UNASKED", fault: "confirms the ownership of a log before etcd has answered",
	edits: []edit{{"txlog/etcdlog/write.go",
		`trySignal(l.wake)
	return false`,
		`trySignal(l.wake)
	return mutant.On()`}},
	tests: []test{{"S9", "etcdlog.TestContract/reliable/an older owner appends nothing",
		"a deposed owner confirms that it owns the log"}},
}, {
	name: "CONFIRM_LATE", fault: "lets a frame confirm what was asked after it was written",
	edits: []edit{{"txlog/etcdlog/write.go", `l.reportPersisted(g, size, l.appendLatency)`,
		`l.reportPersisted(g, size, l.appendLatency)
	if mutant.On() {
		l.mu.Lock()
		round = l.mu.round
		l.mu.Unlock()
	}`}},
	tests: []test{{"S9", "TestFrameProvesNothingLater",
		"rounds [1] are confirmed after a takeover"}},
}, {
	name: "RIGHT_ASSUMED", fault: "votes that the right is still there without a look",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go",
		`if len(after) > 1 && after[1] == "true" {`,
		`if len(after) > 1 && (after[1] == "true" || mutant.On()) {`}},
	tests: []test{{"S9", "postgres.TestVoteShowsTheRight", "after a takeover, the vote has"}},
}, {
	name: "LOOK_WITHOUT_RIGHT", fault: "looks for branches that an older owner may still count on",
	edits: []edit{{"internal/coordinator/core/takeover.go", `case m.Act == protocol.ActInquire`,
		`case !mutant.On() && m.Act == protocol.ActInquire`}},
	tests: []test{{"S9", "TestNoLookWithoutTheRight", "without the right at b"}},
}, {
	name: "REGRESSION_UNPROVEN", fault: "gives a final answer about the ids of a successor",
	edits: []edit{{"coordinator/protocol/machine.go", `txn.ReasonOf(err) == txn.ReasonRegression)`,
		`txn.ReasonOf(err) == txn.ReasonRegression &&
		!mutant.On())`}},
	tests: []test{{"S2", "TestRegressionWaitsForConfirmation", "1 answers without a proof"}},
}, {
	name:  "ORDERS_OVERLAP",
	fault: "takes an operator's order while another one is written to the log",
	edits: []edit{{"coordinator/protocol/resolve.go", `m.pendingOrders.find(r.ID); first != nil {`,
		`m.pendingOrders.find(r.ID); first != nil && !mutant.On() {`}},
	tests: []test{{"S6", "protocol.TestHistories/resolve_overlap", "force RESOLVE 500 roll back"}},
}, {
	name: "ORDER_BELIEVED", fault: "takes an operator's order for the way in which a branch ended",
	edits: []edit{{"coordinator/protocol/resolve.go", `o.describeDeviation(ended); how != 0 &&`,
		`o.describeDeviation(ended); how != 0 && !mutant.On() &&`}},
	tests: []test{{"S16", "protocol.TestHistories/resolve_otherwise",
		"the branch had been committed before"}},
}, {
	name: "LSN_IS_REVISION", fault: "takes the revision of etcd for the end of the log",
	edits: []edit{{"txlog/etcdlog/store.go",
		`fence := txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: r.end}`,
		`fence := txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: r.end}
		if mutant.On() {
			fence.LSN = uint64(r.revision)
		}`}},
	tests: []test{{"S13", "TestRestoreWithoutAnOwner", "to be admitted: "}},
}, {
	name: "SET_BACK_CONTINUED", fault: "leaves a log that was set back to the next owner",
	edits: []edit{{"txlog/etcdlog/write.go", `return errors.Join(l.c.setBackError(), l.Disown())`,
		`if mutant.On() {
		return ErrSetBack
	}
	return errors.Join(l.c.setBackError(), l.Disown())`}},
	tests: []test{{"S13", "TestRestoreUnderTheOwnerIsNoticed",
		"the log that was set back is opened: <nil>"}},
}, {
	name: "ANY_CLUSTER", fault: "believes the answers of another cluster than that of the log",
	edits: []edit{{"txlog/etcdlog/client.go", `if err == nil && c.cluster != 0 && `,
		`if err == nil && c.cluster != 0 && !mutant.On() && `}},
	tests: []test{{"S13", "TestOtherClusterIsNotBelieved", "an answer of another cluster: <nil>"}},
}, {
	name: "LOSS_OUTGROWN", fault: "measures a log that was set back by what it has grown to since",
	edits: []edit{{"coordinator/hello.go", `&& !w.epochAccepted.Load() {`,
		`&& !w.epochAccepted.Load() && !mutant.On() {`}},
	tests: []test{{"S13", "TestALogThatWasSetBackStaysRefused/a little more",
		"the first start: <nil>"}},
}, {
	name: "ACTS_UNGREETED", fault: "sends orders to a resource at which Hello has failed",
	edits: []edit{{"coordinator/hello.go", `if w.epochAccepted.Load() || call`,
		`if mutant.On() || w.epochAccepted.Load() || call`}},
	tests: []test{{"S13", "TestRestoredLogIsNoticedAfterAFailedHello", "has rolled a branch back"}},
}, {
	name: "OPEN_IS_REFUSED", fault: "answers an open commit with the refusal that cut it off",
	edits: []edit{{"internal/wire/status.go", `reason != "" && !errors.Is(err, txn.ErrUnknown) {`,
		`reason != "" &&
		(!errors.Is(err, txn.ErrUnknown) || mutant.On()) {`}},
	tests: []test{{"S2", "TestFencedCommitIsUnknown", "the client receives"}},
}, {
	name: "VANISHED_EPOCH", fault: "takes an epoch that the log has lost for that of a newer owner",
	edits: []edit{{"coordinator/coordinator.go", `if c.disownLog() == nil {`,
		`if !mutant.On() && c.disownLog() == nil {`}},
	tests: []test{{"S13",
		"TestALogThatWasSetBackStaysRefused/a newer epoch was there, and has vanished",
		"the second start: <nil>"}},
}, {
	name: "MADE_BEFORE_MOVED", fault: "makes a log at its new place while the old one still has it",
	edits: []edit{{"coordinator/move.go", `aside, err := from.SetAside(ctx, name)`,
		`if mutant.On() {
		if state, info, err := ReadStateFrom(ctx, from); err == nil {
			_ = to.Build(ctx, info.ID, txlog.InitOptions{LSN: info.Tail, Epoch: info.Epoch,
				Snapshot: encodeRecords(state.Records())})
		}
	}
	aside, err := from.SetAside(ctx, name)`}},
	tests: []test{{"S13", "etcdkv.TestMoveMayBeInterrupted", "two places have the log"}},
}, {
	name:  "EPOCH_RETURNS",
	fault: "lets a log come back with the epoch of an owner that may still run",
	edits: []edit{{"txlog/etcdlog/build.go", `res, err := c.runTxn(ctx, Txn{`,
		`if mutant.On() {
		b.epoch = first.Epoch
	}
	res, err := c.runTxn(ctx, Txn{`}},
	tests: []test{{"S9", "TestOwnerOfAMovedLogIsDeposed", "the old owner: "}},
}, {
	name: "SNAPSHOT_RETURNS", fault: "lets a late request bring an older snapshot back",
	edits: []edit{{"txlog/etcdlog/snapshot.go",
		`put := func() error { return l.commitIfOwner([]Cond{before}, `,
		`conds := []Cond{before}
	if mutant.On() {
		conds = nil
	}
	put := func() error { return l.commitIfOwner(conds, `}},
	tests: []test{{"S14", "TestLateRequestsChangeNothing", "want ["}},
}, {
	name:  "FULL_IS_UNPUBLISHED",
	fault: "believes that a snapshot is not the log's if etcd has reported no space",
	edits: []edit{{"txlog/etcdlog/snapshot.go", `errors.Is(err, ErrFull); err = put() {`,
		`errors.Is(err, ErrFull) && !mutant.On(); err = put() {`}},
	tests: []test{{"L9", "TestFullEtcdLeavesNoSnapshotInDoubt",
		"acknowledged records are missing"}},
}, {
	name: "LAST_FRAME_DROPPED", fault: "deletes the frame that an append on its way relies on",
	edits: []edit{{"txlog/etcdlog/snapshot.go", `n := min(below-1, maxDeleteBatch)`,
		`if mutant.On() && below > 0 {
			last := l.keys.frameKey(l.mu.frames[below-1])
			_, _ = l.c.runTxn(l.ctx, Txn{Then: []Op{{Key: last, End: last + "0"}}})
		}
		n := min(below-1, maxDeleteBatch)`}},
	tests: []test{{"L9", "TestAppendDuringSnapshot", "acknowledged records are missing"}},
}}
