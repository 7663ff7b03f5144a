//go:build integration || soak

package released

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// storedKeys fill several files, and leave some keys in the log.
	storedKeys   = 30
	keysInMemory = 8
)

// TestStoredKeys: idempotency keys that a release has moved to files still stand for their
// transactions, also after this tree has merged the files with its own.
func TestStoredKeys(t *testing.T) {
	stored{
		file: "keys.txt",
		make: func(t *testing.T) string {
			disk := vfs.NewMem()
			must(t, txlog.Init(disk, logDir, ours,
				txlog.InitOptions{SegmentSize: txlog.MinSegmentSize}))
			synctest.Test(t, func(t *testing.T) { keysOnDisk(disk).create(t) })
			return hexText(read(t, disk))
		},
		tell: func(t *testing.T, store string) string {
			var b strings.Builder
			disk := place(t, fromHex(t, store))
			faults, err := coordinator.VerifyKeys(disk, logDir, nil)
			fmt.Fprintf(&b, "the files of keys = %d faults, error %v\n", len(faults), err)
			if len(faults) == 0 {
				synctest.Test(t, func(t *testing.T) { keysOnDisk(disk).resume(t, &b) })
			}
			return b.String()
		},
		damage: []planted{{"-- keys-", "-- lost-", "is 1 faults"}},
	}.check(t)
}

// keyLog is a log whose older keys move to files or tables.
type keyLog struct {
	cfg coordinator.Config
	// awaitMove waits until no keys are being moved. It takes the number of committed keys.
	awaitMove func(keys int)
}

func keysOnDisk(disk *vfs.Mem) keyLog { return keyLog{onDisk(disk), func(int) { synctest.Wait() }} }

func (k keyLog) open(t *testing.T, banks [2]*bank) *coordinator.Coordinator {
	k.cfg.KeysInMemory = keysInMemory
	c, err := openCoordinator(t, k.cfg, banks)
	must(t, err)
	return c
}

func (k keyLog) create(t *testing.T) {
	banks := newBanks()
	c := k.open(t, banks)
	k.commitKeys(t, c, banks, 0, storedKeys)
	must(t, c.Close())
}

func keyed(n int, body string) txn.BeginRequest {
	return txn.BeginRequest{Resources: []string{"bank_a", "bank_b"}, Key: fmt.Sprint("order ", n),
		Body: []byte(body)}
}

// commitKeys commits a transaction for each key in a range.
func (k keyLog) commitKeys(t *testing.T, c *coordinator.Coordinator, banks [2]*bank, from, to int) {
	t.Helper()
	must(t, c.Settle(t.Context()))
	for n := from; n < to; n++ {
		begun, err := c.Begin(t.Context(), keyed(n, "apples"))
		if err != nil || begun.Existing != nil {
			t.Fatalf("key %d begins %+v, %v", n, begun, err)
		}
		commit := txn.CommitRequest{ID: begun.ID, Ack: txn.AckApplied}
		for i, x := range begun.Branches {
			commit.Votes = append(commit.Votes, banks[i].prepare(x.Name))
		}
		if r, err := c.Commit(t.Context(), commit); r.Outcome != txn.OutcomeCommitted {
			t.Fatalf("key %d ends as %+v, %v", n, r, err)
		}
		k.awaitMove(n + 1)
	}
}

// resume repeats the stored requests, adds keys, and repeats them after a restart.
func (k keyLog) resume(t *testing.T, b *strings.Builder) {
	banks := newBanks()
	for _, life := range []string{"a coordinator", "its successor"} {
		c := k.open(t, banks)
		for n := range storedKeys {
			again, err := c.Begin(t.Context(), keyed(n, "apples"))
			if err != nil || again.Existing == nil {
				t.Errorf("%s: key %d begins %+v, %v", life, n, again, err)
				continue
			}
			_, err = c.Begin(t.Context(), keyed(n, "pears"))
			fmt.Fprintf(b, "%s: key %d = %d %s, with another body %s\n", life, n, again.ID.Seq(),
				again.Existing.Outcome, txn.ReasonOf(err))
		}
		if life == "a coordinator" {
			k.commitKeys(t, c, banks, storedKeys, 10*storedKeys)
		}
		must(t, c.Close())
	}
}
