package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client/pgxtx"
)

const (
	// lockedAccount is the one that another session keeps locked, at the first database.
	lockedAccount = 0
	// lockedTimeout is how long a transfer waits for it.
	lockedTimeout = time.Second
)

// faultyLine lets some transfers of a group fail. The amounts are uniform between 1 and 100, so
// they choose which.
type faultyLine struct {
	Line
	mode Mode
	// holder has the lock of lockedAccount, and blocked are the transfers that wait for it.
	holder  pgx.Tx
	blocked sync.WaitGroup
}

func newFaultyLine(ctx context.Context, w *environment, line Line, mode Mode) (Line, error) {
	l := &faultyLine{Line: line, mode: mode}
	if mode != Locked {
		return l, nil
	}
	var err error
	if l.holder, err = w.banks[0].pool.Begin(ctx); err == nil {
		_, err = l.holder.Exec(ctx, addSQL, 0, lockedAccount)
	}
	if err != nil {
		l.Close()
		return nil, fmt.Errorf("bench: lock an account: %w", err)
	}
	return l, nil
}

// Transfer counts a member that has failed as it should like one that has committed.
func (l *faultyLine) Transfer(ctx context.Context, client int, t Transfer) error {
	switch {
	case l.mode == Locked:
		if t.Amount == 1 {
			l.startBlocked(ctx, client)
		}
		t.Accounts[0] = max(t.Accounts[0], lockedAccount+1)
		return l.Line.Transfer(ctx, client, t)
	case t.Amount > 10:
		return l.Line.Transfer(ctx, client, t)
	case l.mode == WrongRows:
		t.Accounts[0] = -1
	default:
		t.Amount = math.MaxInt64 // The sum is out of range.
	}
	err := l.Line.Transfer(ctx, client, t)
	if _, ok := errors.AsType[*pgxtx.MemberError](err); !ok {
		return fmt.Errorf("%w: a transfer that must fail has ended with %v", ErrAudit, err)
	}
	return nil
}

// startBlocked starts a transfer that waits for the locked account. Its client goes on, or soon all
// would wait. The audit notices if it changes only one database.
func (l *faultyLine) startBlocked(ctx context.Context, client int) {
	l.blocked.Go(func() {
		ctx, cancel := context.WithTimeout(withStopwatch(context.WithoutCancel(ctx), &stopwatch{}),
			lockedTimeout)
		defer cancel()
		_ = l.Line.Transfer(ctx, client, Transfer{Amount: 1, Accounts: []int{lockedAccount, 0}})
	})
}

func (l *faultyLine) Close() {
	if l.holder != nil {
		// If it fails, pgx closes the connection.
		_ = l.holder.Rollback(context.Background())
	}
	l.blocked.Wait()
	l.Line.Close()
}
