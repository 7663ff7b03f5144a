//go:build integration || soak

package reads_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/cycles"
	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// TestShortStormIsSerializable is the gate's share of TestLongStormIsSerializable. It has no
// failovers.
func TestShortStormIsSerializable(t *testing.T) {
	s := &storm{bank: openBankWithoutStandbys(t), longestPause: 200 * time.Millisecond}
	s.run(faults()[:2], 1, 1000)
}

// storm runs three appenders under faults, and collects their history.
type storm struct {
	*bank
	longestPause time.Duration
	conf         applicationConfig
	appenders    [3]*testproc.Process
	collectors   sync.WaitGroup
	commits      atomic.Int64
	// history is guarded by bank.mu. Its key is the transaction's name.
	history map[string]cycles.Txn
}

// run injects each fault once in each round, and spreads at least the given commits between them.
func (s *storm) run(serverFaults []fault, rounds, commits int) {
	s.history = map[string]cycles.Txn{}
	s.conf = applicationConfig{Level: client.Serializable, Coordinators: s.nodes[0].address}
	if s.nodes[1] != s.nodes[0] {
		s.conf.Coordinators += "," + s.nodes[1].address
	}
	for i, side := range s.sides {
		s.exec(i, append(pgbranch.WatchSchema(), appenderSchema)...)
		s.conf.DSNs[i] = side.dsn()
	}
	s.t.Cleanup(s.collectors.Wait)
	for range s.appenders {
		s.replaceAppender()
	}
	all, struck := append(s.faults(), serverFaults...), map[string]int{}
	share := commits/(rounds*len(all)+1) + 1
	for i := range rounds * len(all) {
		s.awaitCommits(share)
		f := all[i%len(all)]
		if err := f.strike(s.t.Context(), s.bank, i/len(all)%2); err != nil {
			s.t.Fatalf("%s: %v", f.name, err)
		}
		struck[f.name]++
	}
	s.awaitCommits(share)
	for _, p := range s.appenders {
		if p.Ended() {
			s.t.Errorf("an appender has ended: %s", p.Tail())
		}
		p.Kill()
	}
	s.collectors.Wait()
	s.t.Logf("%d commits in %d attempts; %s: %v", s.commits.Load(), len(s.history), listed(struck),
		s.check())
}

func (s *storm) awaitCommits(n int) {
	for goal := s.commits.Load() + int64(n); s.commits.Load() < goal; {
		before := s.commits.Load()
		testmain.Await(s.t, "another commit", func() bool { return s.commits.Load() > before })
	}
}

// replaceAppender kills the oldest appender, if there are three, and starts a new one.
func (s *storm) replaceAppender() {
	s.conf.Number++
	slot := &s.appenders[s.conf.Number%len(s.appenders)]
	if *slot != nil {
		(*slot).Kill()
	}
	conf, errConf := json.Marshal(s.conf)
	out, in, err := os.Pipe()
	if err := errors.Join(errConf, err); err != nil {
		s.t.Fatal(err)
	}
	defer in.Close()
	s.collectors.Go(func() { s.collect(out) })
	cmd := testproc.Command([]string{appenderVariable + "=" + string(conf)}, os.Args[0])
	cmd.Stdout = in
	*slot = testproc.Start(s.t, cmd)
}

func (s *storm) collect(out io.ReadCloser) {
	defer out.Close()
	for reports := json.NewDecoder(out); ; {
		var r appenderReport
		switch err := reports.Decode(&r); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return
		case err != nil || r.Fault != "":
			s.t.Errorf("report of an appender: %v %s", err, r.Fault)
			return
		case r.Outcome == cycles.Committed:
			s.commits.Add(1)
		}
		s.mu.Lock()
		s.history[r.Name] = r.Txn
		s.mu.Unlock()
	}
}

func (s *storm) faults() []fault {
	backends := func(i int, from string) []int {
		return banktest.Scan[[]int](s.t, s.sides[i].primary.Load(), "SELECT array_agg(pid)"+from)
	}
	paused := func(name string, pids func(i int) []int) fault {
		return fault{name + " paused", func(ctx context.Context, _ *bank, i int) error {
			all := pids(i)
			err := signalAll(all, syscall.SIGSTOP)
			pause.For(ctx, time.Duration(random.Int64N(int64(s.longestPause))))
			return errors.Join(err, signalAll(all, syscall.SIGCONT))
		}}
	}
	return []fault{
		{"client killed", func(context.Context, *bank, int) error {
			s.replaceAppender()
			return nil
		}},
		{"watchers killed 20 times", func(_ context.Context, _ *bank, i int) error {
			for range 20 {
				s.exec(i, "SELECT pg_terminate_backend(pid)"+watcherSessions)
				s.awaitCommits(5)
			}
			return nil
		}},
		paused("client", func(i int) []int { return []int{s.appenders[i].PID()} }),
		paused("watchers", func(i int) []int { return backends(i, watcherSessions) }),
		paused("coordinator", func(i int) []int { return []int{s.nodes[i].proc.PID()} }),
		paused("database", func(i int) []int {
			return append(backends(i, " FROM pg_stat_activity"), s.sides[i].primary.Load().PID())
		}),
	}
}

// signalAll skips processes that have ended.
func signalAll(pids []int, signal syscall.Signal) (all error) {
	for _, pid := range pids {
		if err := syscall.Kill(pid, signal); !errors.Is(err, syscall.ESRCH) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// check adds a final read of every list to the history. These reads come after all transactions, so
// a lost commit is a stale read.
func (s *storm) check() *cycles.Report {
	history := slices.Collect(maps.Values(s.history))
	lists := map[string][]int{}
	for i := range history {
		history[i].Began, history[i].Ended = 1, 2
		for _, op := range history[i].Ops {
			lists[op.List] = nil
		}
	}
	for _, side := range s.sides {
		srv := side.primary.Load()
		testmain.Await(s.t, "nothing is running or prepared at "+side.name, func() bool {
			return banktest.Scan[bool](s.t, srv, `SELECT count(*) = 0 FROM pg_locks
				WHERE relation IN ('arrays'::regclass, 'entries'::regclass)`)
		})
		maps.Copy(lists, banktest.Scan[map[string][]int](s.t, srv,
			`SELECT json_object_agg(name, vals) FROM (SELECT name, vals FROM arrays UNION ALL
				SELECT name, array_agg(value ORDER BY place) FROM entries GROUP BY name) AS list
			WHERE name <> ''`))
	}
	for name, seen := range lists {
		history = append(history, cycles.Txn{Name: name, Outcome: cycles.Committed, Began: 3,
			Ended: 4, Ops: []cycles.Op{{List: name, Read: true, Seen: seen}}})
	}
	report, err := cycles.Check(history, true)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, a := range report.Shown {
		s.t.Error("the history is not serializable: ", a)
	}
	return report
}
