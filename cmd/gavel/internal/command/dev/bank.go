package dev

import (
	"context"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/lab/child"
)

const (
	// openingBalance is what each account begins with, and transferAmount what a transfer moves.
	openingBalance = 1000
	transferAmount = 30
)

var bankNames = [2]string{"bank_a", "bank_b"}

// bank is a database with one account, in a process that may be killed. Its methods are for one
// goroutine; the exported ones fill the screen.
type bank interface {
	Name() string
	// Describe says what kind of database it is, and where it listens.
	Describe() string
	// AppURL is the address for applications on this machine.
	AppURL() string
	// Ended is closed when the process that was started last has ended.
	Ended() <-chan struct{}

	// open starts the process, with its data below dir.
	open(ctx context.Context, dir string) error
	// restart starts a killed process again, at the same address.
	restart(ctx context.Context) error
	// stop ends the process. It may never have been started.
	stop(ctx context.Context) error
	// registerWith adds the bank to the command line of a coordinator.
	registerWith(coordinator *child.Process)
	// addToBalance changes the balance in the transaction of ctx.
	addToBalance(ctx context.Context, change int) error
	// balance returns the committed balance.
	balance(ctx context.Context) (int, error)
}

// transfer moves money as an application does: on its own connections, with InTx around it.
func (s *base) transfer(
	ctx context.Context, d client.Decider, amount int, opts ...client.Option,
) error {
	return client.New(d, opts...).InTx(ctx, func(ctx context.Context) error {
		if err := s.banks[0].addToBalance(ctx, -amount); err != nil {
			return err
		}
		return s.banks[1].addToBalance(ctx, amount)
	})
}
