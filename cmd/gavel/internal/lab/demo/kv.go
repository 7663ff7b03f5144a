package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/gavel-tx/gavel/internal/lab/child"
	participants "github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

// kvBanks are two key-value stores, each behind a participant process.
type kvBanks struct {
	stores [2]*child.Store
	lists  [2]*participants.Client
	// keys are the ledgers' keys that were ever tried: the store has no listing of its data.
	keys keySet
}

// openKV starts both participants.
func (s *scenario) openKV(ctx context.Context) (_ banks, err error) {
	b := &kvBanks{}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.stop(context.WithoutCancel(ctx)))
		}
	}()
	for i, name := range bankNames {
		b.stores[i] = child.NewStore(s.o.binary, s.dir, name)
		if err := b.open(ctx, i); err != nil {
			return nil, fmt.Errorf("demo: start a key-value store: %w", err)
		}
	}
	return b, nil
}

func (b *kvBanks) open(ctx context.Context, i int) (err error) {
	if err := b.stores[i].Open(ctx); err != nil {
		return err
	}
	addr := b.stores[i].GRPC
	b.lists[i], err = participants.Dial(addr, participants.WithResource(bankNames[i]))
	return err
}

func (b *kvBanks) urls() [2]string {
	return [2]string{b.stores[0].URL(), b.stores[1].URL()}
}

func (b *kvBanks) describe() []string {
	var out []string
	for i, p := range b.stores {
		out = append(out, fmt.Sprintf("%s  embedded key-value store, process %d at %s",
			bankNames[i], p.PID(), p.GRPC))
	}
	return out
}

// runTransfer keeps balances as the difference to the opening balance: a key that does not exist
// counts as zero.
func (b *kvBanks) runTransfer(
	ctx context.Context, c decider, t transfer,
) (answer, txn.ID, error) {
	b.keys.add(t.key)
	return runInTx(ctx, c, t, func(ctx context.Context, bank int) error {
		account := accountName(t.accountIDs[bank])
		if _, err := b.stores[bank].DB.Add(ctx, account, t.delta(bank)); err != nil {
			return err
		}
		return b.stores[bank].DB.Put(ctx, t.key, strconv.AppendInt(nil, t.delta(bank), 10))
	})
}

func (b *kvBanks) listPrepared(
	ctx context.Context, f txn.Fence,
) (found [2]map[txn.Name]bool, err error) {
	for i, c := range b.lists {
		listing, err := c.List(ctx, f)
		if err != nil {
			return found, err
		}
		found[i] = map[txn.Name]bool{}
		for _, branch := range listing.Branches {
			found[i][branch.Name] = true
		}
	}
	return found, nil
}

func (b *kvBanks) countPrepared(ctx context.Context, f txn.Fence) (int, error) {
	found, err := b.listPrepared(ctx, f)
	return len(found[0]) + len(found[1]), err
}

func (b *kvBanks) readLedgers(ctx context.Context) (ledgerState, error) {
	all := ledgerState{sum: totalBalance}
	for i := range b.stores {
		for id := range accounts {
			change, _, err := b.stores[i].ReadNumber(ctx, accountName(id))
			if err != nil {
				return all, err
			}
			all.sum += change
		}
		all.ledgers[i] = map[string]int64{}
		for _, key := range b.keys.all() {
			amount, found, err := b.stores[i].ReadNumber(ctx, key)
			if err != nil {
				return all, err
			}
			if found {
				all.ledgers[i][key] = amount
			}
		}
	}
	return all, nil
}

func (b *kvBanks) hasLedgerEntry(ctx context.Context, key string) (found [2]bool, err error) {
	for i := range b.stores {
		if _, found[i], err = b.stores[i].ReadNumber(ctx, key); err != nil {
			return found, err
		}
	}
	return found, nil
}

func (b *kvBanks) stop(ctx context.Context) error {
	var errs []error
	for i := range b.stores {
		if b.lists[i] != nil {
			errs = append(errs, b.lists[i].Close())
		}
		if b.stores[i] != nil {
			errs = append(errs, b.stores[i].Disconnect(), b.stores[i].Stop(ctx))
		}
	}
	return errors.Join(errs...)
}
