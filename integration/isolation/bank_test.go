//go:build integration || soak

package isolation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// bankWriters and bankReaders work at a time in a long run.
	bankWriters, bankReaders = 12, 48
	// reserve is the time in which everything ends before the deadline of the test.
	reserve = 30 * time.Second
	// failurePause leaves the CPU to a server that is starting.
	failurePause = 200 * time.Millisecond
)

// counted is a connection to the coordinators that counts what reads ask for.
type counted struct {
	*remote.Client
	// reopened counts snapshots that were opened again, and held the reads for which commits
	// were held.
	reopened, held atomic.Int64
}

// StartRead implements client.Snapshotter.
func (c *counted) StartRead(ctx context.Context, r txn.ReadStart) (string, error) {
	if r.Hold {
		c.held.Add(1)
	}
	return c.Client.StartRead(ctx, r)
}

// CheckRead implements client.Snapshotter.
func (c *counted) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	behind, err := c.Client.CheckRead(ctx, r)
	c.reopened.Add(int64(len(behind)))
	return behind, err
}

var errWrongSum = errors.New("the sum of the balances has changed")

// checkSum adds up all accounts in one read.
func checkSum(ctx context.Context, r *rig.Rig, c *client.Client, level client.Level) error {
	var sums [2]int
	err := c.ReadTx(ctx, func(ctx context.Context) error {
		for i, d := range r.Databases {
			if err := d.Tx.QueryRow(ctx, rig.SumSQL).Scan(&sums[i]); err != nil {
				return err
			}
		}
		return nil
	}, r.Databases[0].Tx, r.Databases[1].Tx, level)
	if want := 2 * rig.Accounts * rig.Balance; err == nil && sums[0]+sums[1] != want {
		return fmt.Errorf("%s: %w: %v, want a total of %d", level, errWrongSum, sums, want)
	}
	return err
}

// sumReader counts the results of checkSum.
type sumReader struct {
	t      *testing.T
	rig    *rig.Rig
	client *client.Client
	reads  atomic.Int64

	mu sync.Mutex
	// refused counts reads without an answer, by their reason.
	refused map[string]int
}

// readSum makes one read in eight strict.
func (s *sumReader) readSum(call int64) error {
	level := client.RepeatableRead
	if call%8 == 0 {
		level = client.Strict
	}
	switch err := checkSum(s.t.Context(), s.rig, s.client, level); {
	case err == nil:
		s.reads.Add(1)
	case errors.Is(err, errWrongSum):
		s.t.Error(err)
	case errors.Is(err, client.ErrLocalCommits):
		s.countRefusal("commits went on")
	default:
		s.countRefusal(cmp.Or(string(txn.ReasonOf(err)), "connection"))
		pause.For(s.t.Context(), failurePause)
	}
	return nil
}

func (s *sumReader) countRefusal(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused[reason]++
}

// awaitProgress waits for a transfer, and for more reads. Each read comes within a minute.
func (s *sumReader) awaitProgress(more int64) {
	s.t.Helper()
	rig.Must(s.t, s.rig.Ledger.AwaitCommits(s.t.Context(), 1))
	for want := s.reads.Load() + more; s.reads.Load() < want; {
		reads := s.reads.Load()
		testmain.Await(s.t, "a read succeeds", func() bool { return s.reads.Load() > reads })
		if deadline, ok := s.t.Deadline(); ok && time.Until(deadline) < reserve {
			s.t.Fatalf("the time is over after %d reads", reads)
		}
	}
}

// TestBank reads the sum of all accounts while money moves between the databases, coordinators and
// databases are killed, and standbys take over.
func TestBank(t *testing.T) {
	t.Parallel()
	checkSumsUnderFaults(t, 3, 12, 300)
}

func checkSumsUnderFaults(t *testing.T, writerCount, readerCount int, want int64) {
	ctx, r := t.Context(), startWithStandbys(t)
	conn := &counted{Client: r.Conn}
	s := &sumReader{t: t, rig: r, client: client.New(conn), refused: map[string]int{}}
	variants := slices.Repeat([][]client.Option{{client.Ack(txn.AckApplied)},
		{client.Ack(txn.AckDecided)}}, 8)
	variants[0] = []client.Option{client.Delegate(rig.BankA)}
	transfers := r.StartLoad(ctx, s.client, writerCount, variants...)
	readers := rig.Repeat(ctx, readerCount, s.readSum)
	t.Cleanup(readers.Stop)
	faults, injected := listFaults(r), map[string]int{}
	for i := 0; (i < len(faults) || s.reads.Load() < want) && !t.Failed(); i++ {
		s.awaitProgress(min(want/int64(len(faults)), 20_000))
		f := faults[i%len(faults)]
		if err := f.inject(ctx, r, i/len(faults)%2); err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		injected[f.name]++
	}
	s.awaitProgress(100)
	readers.Stop()
	transfers.Stop()
	reads := float64(s.reads.Load())
	t.Logf("reads: %.0f reads, %d transfers; %.2f snapshots opened again per read, commits held "+
		"back for %.1f %%; %s; refused: %s", reads, r.Ledger.Commits(),
		float64(conn.reopened.Load())/reads, 100*float64(conn.held.Load())/reads, listed(injected),
		listed(s.refused))
	rig.Must(t, r.Audit(ctx, r.Conn))
}

func listed(counts map[string]int) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", name, counts[name]))
	}
	return strings.Join(parts, ", ")
}
