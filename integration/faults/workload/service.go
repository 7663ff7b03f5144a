package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/service"
	"github.com/gavel-tx/gavel/participant/service/boltjournal"
	"github.com/gavel-tx/gavel/txn"
)

// The buckets of the service's file. All values are JSON.
var (
	// accountBucket maps an account to a Change with its difference to rig.Balance.
	accountBucket = []byte("accounts")
	// ledgerBucket maps a sequence number to a rig.Row.
	ledgerBucket = []byte("ledger")
	// preparedBucket maps a prepared name to its Work.
	preparedBucket = []byte("prepared")
)

// AccountService keeps accounts in a bbolt file, as a user of participant/service would.
type AccountService struct {
	Resource *service.Resource

	db           *bbolt.DB
	dropsCommits bool
	// pending maps the name of each unfinished branch to its Work. A crash loses unprepared work.
	pending sync.Map
}

// OpenAccountService opens or creates the files in config.ServiceDir.
func OpenAccountService(config Config) (*AccountService, error) {
	db, err := bbolt.Open(filepath.Join(config.ServiceDir, "accounts.db"), 0o600,
		&bbolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, err
	}
	s := &AccountService{db: db, dropsCommits: config.DropsCommits}
	if err := s.openResource(config); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

func (s *AccountService) openResource(config Config) error {
	err := s.db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{accountBucket, ledgerBucket, preparedBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	var journal *boltjournal.Journal
	if config.HasOneFile {
		journal, err = boltjournal.In(s.db)
	} else {
		journal, err = boltjournal.Open(filepath.Join(config.ServiceDir, "journal.db"))
	}
	if err != nil {
		return err
	}
	s.Resource, err = service.Open(service.Config{Service: s, Journal: journal, Kind: "accounts"})
	if err != nil {
		return errors.Join(err, journal.Close())
	}
	return nil
}

// Close closes the files. Prepared branches stay prepared.
func (s *AccountService) Close() error { return errors.Join(s.Resource.Close(), s.db.Close()) }

// AddWork stores the work of a branch in memory. It accepts a repeated call.
func (s *AccountService) AddWork(ctx context.Context, w Work) error {
	err := s.Resource.Work(ctx, w.Branch, w.Call, func(context.Context) error {
		s.pending.Store(w.Branch, w)
		return nil
	})
	if errors.Is(err, service.ErrRepeated) {
		return nil
	}
	return err
}

// update uses the journal's transaction if the journal is in the same file.
func (s *AccountService) update(ctx context.Context, f func(*bbolt.Tx) error) error {
	if tx := boltjournal.Tx(ctx); tx != nil {
		return f(tx)
	}
	return s.db.Update(f)
}

// Prepare implements service.Service. It votes Yes if the accounts are covered, however the other
// prepared branches end.
func (s *AccountService) Prepare(ctx context.Context, branch txn.Name) (participant.Vote, error) {
	stored, _ := s.pending.Load(branch)
	work, _ := stored.(Work)
	if len(work.Changes) == 0 {
		return service.ReadOnly(), nil
	}
	vote := service.Yes()
	err := s.update(ctx, func(tx *bbolt.Tx) error {
		worst, err := readAccounts(tx)
		err = errors.Join(err, forEach(tx.Bucket(preparedBucket), func(other Work) {
			for _, c := range other.Changes {
				if other.Branch != branch {
					worst[c.Account] += min(c.Amount, 0)
				}
			}
		}))
		for _, c := range work.Changes {
			if worst[c.Account]+c.Amount < -rig.Balance {
				vote = service.No(fmt.Sprintf("account %d is overdrawn", c.Account))
				return err
			}
		}
		return errors.Join(err, putJSON(tx.Bucket(preparedBucket), branch, work))
	})
	return vote, err
}

// Commit implements service.Service.
func (s *AccountService) Commit(ctx context.Context, branch txn.Name) error {
	return s.finishBranch(ctx, branch, !s.dropsCommits)
}

// Rollback implements service.Service.
func (s *AccountService) Rollback(ctx context.Context, branch txn.Name) error {
	return s.finishBranch(ctx, branch, false)
}

// finishBranch applies and deletes the prepared work in one transaction, so it is idempotent.
func (s *AccountService) finishBranch(ctx context.Context, branch txn.Name, apply bool) error {
	return s.update(ctx, func(tx *bbolt.Tx) error {
		tx.OnCommit(func() { s.pending.Delete(branch) })
		prepared, key := tx.Bucket(preparedBucket), []byte(branch.String())
		if text := prepared.Get(key); text != nil && apply {
			var work Work
			if err := json.Unmarshal(text, &work); err != nil {
				return err
			}
			if err := applyWork(tx, work); err != nil {
				return err
			}
		}
		return prepared.Delete(key)
	})
}

func applyWork(tx *bbolt.Tx, work Work) error {
	accounts, err := readAccounts(tx)
	for _, c := range work.Changes {
		c.Amount += accounts[c.Account]
		err = errors.Join(err, putJSON(tx.Bucket(accountBucket), c.Account, c))
	}
	ledger := tx.Bucket(ledgerBucket)
	key, keyErr := ledger.NextSequence()
	return errors.Join(err, keyErr, putJSON(ledger, key, rig.Row{N: work.N, Amount: work.Amount}))
}

// ReadState includes the ledger rows from the number first on.
func (s *AccountService) ReadState(_ context.Context, first int64) (state ServiceState, err error) {
	state.Name = Service.String()
	err = s.db.View(func(tx *bbolt.Tx) error {
		return errors.Join(
			forEach(tx.Bucket(accountBucket), func(c Change) { state.BalanceChange += c.Amount }),
			forEach(tx.Bucket(preparedBucket), func(w Work) {
				state.Prepared = append(state.Prepared, w.Branch.String())
			}),
			forEach(tx.Bucket(ledgerBucket), func(row rig.Row) {
				if state.LedgerSum += row.Amount; row.N >= first {
					state.Rows = append(state.Rows, row)
				}
			}))
	})
	return state, err
}

func readAccounts(tx *bbolt.Tx) (map[int]int64, error) {
	accounts := map[int]int64{}
	err := forEach(tx.Bucket(accountBucket), func(c Change) { accounts[c.Account] = c.Amount })
	return accounts, err
}

func forEach[T any](bucket *bbolt.Bucket, visit func(T)) error {
	return bucket.ForEach(func(_, text []byte) error {
		var value T
		err := json.Unmarshal(text, &value)
		visit(value)
		return err
	})
}

func putJSON(bucket *bbolt.Bucket, key, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return bucket.Put(fmt.Append(nil, key), text)
}
