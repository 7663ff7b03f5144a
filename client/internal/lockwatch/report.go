package lockwatch

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

const cancelTimeout = time.Second

// reportWait reports a statement's blockers to the coordinator while the statement waits, and
// cancels the statement if the transaction becomes a deadlock victim. A plain COMMIT cannot be
// cancelled. It is reported so that another victim is chosen, because other transactions may wait
// for a branch that ends after the COMMIT.
func (w *Watch) reportWait(statementNo uint64, found []pgbranch.Blocker, p client.Peers) {
	holders := holdersOf(found)
	if len(holders) == 0 || p.ID.IsZero() {
		return
	}
	wait := txn.LockWait{Resource: w.resource, Lock: txn.CutLock(found[0].Object),
		Sessions: tagAndListSessions(w.ctx, p), Holders: holders}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reportLocked(statementNo, wait)
}

// reportStall reports a statement whose blockers cannot be read. Its database may be silent.
func (w *Watch) reportStall(statementNo uint64, p client.Peers) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.withdraw == nil && !p.ID.IsZero() {
		w.reportLocked(statementNo,
			txn.LockWait{Resource: w.resource, Sessions: []txn.LockSession{w.lockSession()}})
	}
}

// reportPooled names no session, because a pooler invents process ids. The coordinator finds the
// sessions by their tags.
func (w *Watch) reportPooled(statementNo uint64, p client.Peers) {
	if p.ID.IsZero() {
		return
	}
	tagAndListSessions(w.ctx, p)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reportLocked(statementNo, txn.LockWait{Resource: w.resource})
}

func (w *Watch) reportLocked(statementNo uint64, wait txn.LockWait) {
	if w.mu.timer == nil || !w.mu.running || w.mu.statementNo != statementNo {
		return
	}
	// Report again even if the holders are unchanged. The coordinator may have restarted, or may
	// have attributed a session to its previous transaction.
	w.withdrawLocked()
	ctx, withdraw := context.WithCancel(w.ctx)
	w.mu.withdraw, wait.Ending = withdraw, w.mu.ending || w.mu.committing
	w.reporters.Go(func() {
		if client.GiveWay(ctx, wait) {
			w.cancelStatement(statementNo)
		}
	})
}

// withdrawLocked cancels the report to the coordinator. The caller holds mu.
func (w *Watch) withdrawLocked() {
	if w.mu.withdraw != nil {
		w.mu.withdraw()
	}
	w.mu.withdraw = nil
}

// cancelStatement cancels a statement if it is still running. Hitting a later statement is
// harmless, because the transaction must roll back anyway. A PREPARE that is cancelled while it
// waits for a standby returns a warning, which does not count as Yes.
func (w *Watch) cancelStatement(statementNo uint64) {
	if !w.canCancel(statementNo) {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, cancelTimeout)
	defer cancel()
	// If the cancel request is lost, the statement waits until its timeout.
	_ = w.conn.CancelRequest(ctx)
	if ctx.Err() != nil && w.canCancel(statementNo) {
		w.Cut() // The server does not respond.
	}
}

func (w *Watch) canCancel(statementNo uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.running && !w.mu.committing && w.mu.statementNo == statementNo
}

func (w *Watch) lockSession() txn.LockSession {
	return txn.LockSession{Resource: w.resource, Session: w.pid, Age: time.Since(w.started)}
}

// holdersOf converts blockers for the coordinator. It omits other programs' prepared transactions,
// which the coordinator cannot trace.
func holdersOf(found []pgbranch.Blocker) []txn.LockHolder {
	var all []txn.LockHolder
	for _, b := range found[:min(len(found), txn.MaxLockHolders)] {
		if b.PID != 0 || !b.ID.IsZero() {
			all = append(all, txn.LockHolder{Session: b.PID, ID: b.ID})
		}
	}
	return all
}
