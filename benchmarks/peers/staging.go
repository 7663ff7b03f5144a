package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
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
	trap *trap
}

// holdTransfer starts a transfer, and returns when it has reached the stage.
func (d *deployment) holdTransfer(
	ctx context.Context, a *application, s stage,
) (h heldTransfer, err error) {
	tag := "PREPARE TRANSACTION"
	if s == unprepared {
		tag = "UPDATE 1"
	}
	h.trap = setTrap(ctx, d.selectLinks(func(l *link) bool {
		return l.from == &a.part && l.to == d.partOf(d.banks[bankB].server)
	}), tag, true)
	h.transfer = a.start(d.ledger.newAccount(), 2)
	if err := d.awaitStage(ctx, h, min(s, undecided)); err != nil || s != decided {
		return h, err
	}
	lock, err := d.banks[bankA].readLock(ctx, h.account)
	if err != nil {
		return h, err
	}
	vote := h.trap
	h.trap = setTrap(ctx, d.selectLinks(func(l *link) bool {
		return l.to == d.partOf(d.banks[bankA].server)
	}), "COMMIT PREPARED '"+lock.preparedName, false)
	vote.release()
	return h, d.awaitStage(ctx, h, decided)
}

// awaitStage asks the databases whether the transfer has the locks of the stage.
func (d *deployment) awaitStage(ctx context.Context, h heldTransfer, s stage) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return pause.Until(ctx, time.Millisecond, func() (bool, error) {
		if isClosed(h.done) {
			return false, fmt.Errorf("a transfer ended before the fault: %s %s", h.outcome,
				h.message)
		}
		if h.trap.caughtAt.Load() == nil {
			return false, nil
		}
		debit, err := d.banks[bankA].readLock(ctx, h.account)
		if err != nil || !debit.fits(s) || s == decided {
			return debit.fits(s), err
		}
		credit, err := d.banks[bankB].readLock(ctx, h.accountAt(bankB))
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

func (b bank) readLock(ctx context.Context, account int) (l rowLock, err error) {
	err = b.admin.QueryRow(ctx, `SELECT
			EXISTS (SELECT FROM pg_stat_activity WHERE backend_xid = acct.xmax),
			coalesce((SELECT gid FROM pg_prepared_xacts WHERE transaction = acct.xmax), '')
		FROM acct WHERE id = $1`, account).Scan(&l.hasSession, &l.preparedName)
	if err != nil {
		return l, fmt.Errorf("read the lock of account %d in %s: %w", account, b.name, err)
	}
	return l, nil
}
