package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// stage is the step of a transfer at which the fault happens.
type stage int

const (
	// unprepared: both rows are updated, and the response of bankB is on its way.
	unprepared stage = iota
	// undecided: both branches are prepared, and the response of bankB is on its way.
	undecided
	// decided: COMMIT PREPARED is on its way to bankA.
	decided
	stageCount
)

// heldTransfer is a transfer that a trap keeps at a stage.
type heldTransfer struct {
	*transfer
	trap *rig.Trap
}

// holdTransfer starts a transfer, and returns when it has reached the stage.
func (t *trial) holdTransfer(
	ctx context.Context, a *application, s stage,
) (h heldTransfer, err error) {
	tag := "PREPARE TRANSACTION"
	if s == unprepared {
		tag = "UPDATE 1"
	}
	h.trap = rig.SetTrap(ctx, t.SelectLinks(func(l *rig.Link) bool {
		return l.From == a && l.To == t.Databases[bankB].Server()
	}), tag, true)
	h.transfer = a.start(t.ledger.newAccount(), 2)
	if err := t.awaitStage(ctx, h, min(s, undecided)); err != nil || s != decided {
		return h, err
	}
	lock, err := readLock(ctx, t.Databases[bankA], h.account)
	if err != nil {
		return h, err
	}
	vote := h.trap
	h.trap = rig.SetTrap(ctx, t.SelectLinks(func(l *rig.Link) bool {
		return l.To == t.Databases[bankA].Server()
	}), "COMMIT PREPARED '"+lock.preparedName, false)
	vote.Release()
	return h, t.awaitStage(ctx, h, decided)
}

// awaitStage asks the databases whether the transfer has the locks of the stage.
func (t *trial) awaitStage(ctx context.Context, h heldTransfer, s stage) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return pause.Until(ctx, time.Millisecond, func() (bool, error) {
		if isClosed(h.done) {
			return false, fmt.Errorf("a transfer ended before the fault: %s %s", h.outcome,
				h.message)
		}
		if h.trap.CaughtAt.Load() == nil {
			return false, nil
		}
		debit, err := readLock(ctx, t.Databases[bankA], h.account)
		if err != nil || !debit.fits(s) || s == decided {
			return debit.fits(s), err
		}
		credit, err := readLock(ctx, t.Databases[bankB], h.accountAt(bankB))
		return credit.fits(s), err
	})
}

// rowLock describes the transaction that has updated a row, and has not ended.
type rowLock struct {
	hasSession   bool
	preparedName string
}

func (l rowLock) fits(s stage) bool {
	if s == unprepared {
		return l.hasSession
	}
	return l.preparedName != ""
}

func readLock(ctx context.Context, b *rig.Database, account int) (l rowLock, err error) {
	err = b.Admin.QueryRow(ctx, `SELECT
			EXISTS (SELECT FROM pg_stat_activity WHERE backend_xid = acct.xmax),
			coalesce((SELECT gid FROM pg_prepared_xacts WHERE transaction = acct.xmax), '')
		FROM acct WHERE id = $1`, account).Scan(&l.hasSession, &l.preparedName)
	if err != nil {
		return l, fmt.Errorf("read the lock of account %d in %s: %w", account, b.Name, err)
	}
	return l, nil
}
