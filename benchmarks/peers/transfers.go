package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// outcome is the word with which a worker answers a start command.
type outcome string

const (
	committed  outcome = "committed"
	rolledBack outcome = "rolled-back"
	// unavailable is a rollback because of RESOURCE_UNAVAILABLE. Only the Go worker reports it.
	unavailable outcome = "unavailable"
	unknown     outcome = "unknown"
)

// transfer debits an account in bankA, and credits the next account in creditedBank.
type transfer struct {
	account, creditedBank int
	started               time.Time

	// The other fields may be read when done is closed.
	done    chan struct{}
	ended   time.Time
	outcome outcome
	message string
}

// accountAt returns the account that a transfer across two databases uses in one of them.
func (t *transfer) accountAt(bank int) int {
	if bank == bankA {
		return t.account
	}
	return t.account + 1
}

func (t *transfer) finish(o outcome, message string) {
	t.ended, t.outcome, t.message = time.Now(), o, message
	close(t.done)
}

// has reports whether the transfer has ended with the outcome.
func (t *transfer) has(o outcome) bool { return isClosed(t.done) && t.outcome == o }

// await reports whether the transfer ended before ctx.
func (t *transfer) await(ctx context.Context) bool {
	select {
	case <-t.done:
		return true
	case <-ctx.Done():
		return false
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// history lists transfers in the order of their start. It is safe for concurrent use.
type history struct {
	mu        sync.Mutex
	transfers []*transfer
}

func (h *history) add(t *transfer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transfers = append(h.transfers, t)
}

func (h *history) list() []*transfer {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.transfers)
}

// ledger has all transfers of a trial.
type ledger struct {
	history
	accounts int
}

// newAccount returns an even account that no transfer has used.
func (l *ledger) newAccount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts += 2
	return l.accounts
}

// balances has the unlocked accounts of each database.
type balances [3]map[int]int

// check verifies that each transfer is atomic, and agrees with its reported outcome. It returns
// the number of accounts that it could not check because of a lock.
func (l *ledger) check(all balances) (locked int, err error) {
	type expectation struct{ creditedBank, least, most int }
	expected := map[int]expectation{}
	for _, t := range l.list() {
		e := expected[t.account]
		e.creditedBank = t.creditedBank
		if t.has(committed) {
			e.least++
		}
		if !t.has(rolledBack) && !t.has(unavailable) {
			e.most++
		}
		expected[t.account] = e
	}
	for account, e := range expected {
		debit, hasDebit := all[bankA][account]
		credit, hasCredit := all[e.creditedBank][account+1]
		if !hasDebit || !hasCredit {
			locked++
		} else if debit != -credit || credit < e.least || credit > e.most {
			return 0, fmt.Errorf("%w: account %d must have moved %d to %d (got %d and %+d)",
				bench.ErrAudit, account, e.least, e.most, debit, credit)
		}
	}
	return locked, nil
}

// auditAccounts waits until all transfers have ended and no branch is prepared, but not beyond
// the deadline. It then returns the result of [ledger.check].
func (t *trial) auditAccounts(ctx context.Context, deadline time.Time) (locked int, err error) {
	err = pause.Until(ctx, 10*pollInterval, func() (bool, error) {
		isRunning := slices.ContainsFunc(t.ledger.list(),
			func(t *transfer) bool { return !isClosed(t.done) })
		hasPrepared, err := hasPreparedBranch(ctx, t.Rig)
		isLate := time.Now().After(deadline)
		if err == nil && isRunning && isLate {
			err = errors.New("a transfer has not returned to its caller")
		}
		return !isRunning && !hasPrepared || isLate, err
	})
	if err != nil {
		return 0, err
	}
	var all balances
	unused := t.ledger.newAccount()
	for i, b := range t.Databases {
		all[i] = map[int]int{}
		var id, balance int
		// ForEachRow returns the error of Query.
		rows, _ := b.Admin.Query(ctx,
			"SELECT id, bal FROM acct WHERE id < $1 FOR SHARE SKIP LOCKED", unused)
		_, err := pgx.ForEachRow(rows, []any{&id, &balance},
			func() error { all[i][id] = balance; return nil })
		if err != nil {
			return 0, fmt.Errorf("read the balances in %s: %w", b.Name, err)
		}
	}
	return t.ledger.check(all)
}
