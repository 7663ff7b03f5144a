package dev

import (
	"context"
	"errors"
	"strconv"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/internal/lab/child"
)

// kvBank is a bank in an embedded key-value store. The name of the owner is the key of the balance.
type kvBank struct {
	*child.Store
	binary, name, owner string
}

func (b *kvBank) Name() string     { return b.name }
func (b *kvBank) Describe() string { return "embedded key-value store, gRPC " + b.GRPC }
func (b *kvBank) AppURL() string   { return b.URL() }

func (b *kvBank) open(ctx context.Context, dir string) error {
	b.Store = child.NewStore(b.binary, dir, b.name)
	b.Args = append(b.Args, "--drain", drainTimeout.String())
	return b.Open(ctx)
}

func (b *kvBank) restart(ctx context.Context) error { return b.Open(ctx) }

func (b *kvBank) stop(ctx context.Context) error {
	if b.Store == nil {
		return nil
	}
	return errors.Join(b.Disconnect(), stopProcess(ctx, &b.Process))
}

func (b *kvBank) registerWith(coordinator *child.Process) {
	coordinator.AddResource("--resource", b.name, b.URL())
}

func (b *kvBank) addToBalance(ctx context.Context, change int) error {
	_, err := b.DB.Add(ctx, b.owner, int64(change), kvtx.AtLeast(0))
	return err
}

func (b *kvBank) balance(ctx context.Context) (int, error) {
	n, _, err := b.ReadNumber(ctx, b.owner)
	return int(n), err
}

// openAccounts gives both stores their opening balance, unless kept data has it. A store is only
// written in a transaction, so this needs the coordinator.
func (s *base) openAccounts(ctx context.Context) error {
	for _, b := range s.stores {
		// One account proves that the transaction was committed. The other may still be prepared.
		if _, found, err := b.ReadNumber(ctx, b.owner); err != nil || found {
			return err
		}
	}
	return client.New(s.conn).InTx(ctx, func(ctx context.Context) error {
		for _, b := range s.stores {
			if err := b.DB.Put(ctx, b.owner, []byte(strconv.Itoa(openingBalance))); err != nil {
				return err
			}
		}
		return nil
	})
}
