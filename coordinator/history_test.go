package coordinator

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestHistoryStays: the records of ended transactions can be read after snapshots have replaced
// them.
func TestHistoryStays(t *testing.T) {
	const transactions = 150
	for history, all := range map[int64]bool{0: true, 1: false} {
		dir := t.TempDir() + "/log"
		err := txlog.Init(vfs.OS(), dir, 7, txlog.InitOptions{SegmentSize: txlog.MinSegmentSize})
		if err != nil {
			t.Fatal(err)
		}
		c, err := Open(t.Context(), Config{Dir: dir, SegmentSize: txlog.MinSegmentSize,
			SnapshotEvery: txlog.MinSegmentSize, History: history,
			Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		for i := range transactions {
			b, err := c.Begin(t.Context(), txn.BeginRequest{Key: fmt.Sprint(i)})
			if err == nil {
				// With its key, a transaction is logged although it has no branch.
				_, err = c.Commit(t.Context(), txn.CommitRequest{ID: b.ID})
			}
			if err == nil {
				// Segments are removed after two snapshots, so the first must not outlast the test.
				_, err = queryCore(t.Context(), c, func(*core.Core) any {
					c.logUsers.Wait()
					return nil
				})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		n := 0
		_, err = txlog.Dump(vfs.OS(), dir, txlog.Visitor{Entry: func(e txlog.Entry) error {
			if e.Type == record.TypeCommit && !e.FromSnapshot {
				n++
			}
			return nil
		}})
		if err != nil || (n == transactions) != all {
			t.Errorf("with History %d the log has %d of %d commits (%v)", history, n, transactions,
				err)
		}
	}
}
