//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestShortStormIsSerializable is the gate's share of TestLongStormIsSerializable. It has no
// failovers, and only the Go SDK. All its lists are hot. With more lists, a missing
// protection causes about one cycle, and often none.
func TestShortStormIsSerializable(t *testing.T) {
	t.Parallel()
	s := &storm{t: t, Rig: startWithoutStandbys(t), clients: newGoClients(),
		activeLists: hotLists, longestPause: 200 * time.Millisecond}
	s.run(1, 1000)
}

func newGoClients() []*stormClient {
	return []*stormClient{{name: "Go", command: os.Args[:1], workers: 4, namedShare: 0.5},
		{name: "Go with watchers", command: os.Args[:1], workers: 4, usesWatchers: true}}
}

// storm runs an appender for each client under faults, and checks their history.
type storm struct {
	*rig.Rig
	t       *testing.T
	clients []*stormClient
	// activeLists are in use at a time. Fewer lists cause more conflicts.
	activeLists int
	// localShare of the transactions are confined to one database, which costs less CPU time.
	localShare   float64
	longestPause time.Duration

	round           int
	goroutines      sync.WaitGroup
	lastID, commits atomic.Int64

	mu       sync.Mutex
	attempts []*stormAttempt
}

// run injects each fault once in each round, and spreads at least the given commits between them.
func (s *storm) run(rounds, commits int) {
	for _, d := range s.Databases {
		rig.Must(s.t, d.Exec(s.t.Context(), stormSchema))
	}
	s.t.Cleanup(s.goroutines.Wait)
	for _, c := range s.clients {
		s.startAppender(c)
	}
	all := append(s.faults(), listFaults(s.Rig)...)
	share := commits/(rounds*len(all)+1) + 1
	s.awaitCommits(share)
	for s.round = range rounds {
		for _, f := range all {
			began := time.Now()
			if err := f.inject(s.t.Context(), s.Rig, s.round%2); err != nil {
				s.t.Fatalf("%s: %v", f.name, err)
			}
			ended := time.Now()
			gap := s.awaitCommits(share)
			s.t.Logf("%s in %.1f s; %d commits after %.1f s more; longest gap %.1f s", f.name,
				ended.Sub(began).Seconds(), s.commits.Load(), time.Since(ended).Seconds(),
				gap.Seconds())
		}
		for _, c := range s.clients {
			before := c.commits.Load()
			testmain.Await(s.t, "a commit of "+c.name,
				func() bool { return c.commits.Load() > before })
		}
	}
	for _, c := range s.clients {
		s.killAppender(c)
	}
	s.goroutines.Wait()
	for _, c := range s.clients {
		s.checkShare(c)
	}
	s.checkHistory()
}

// awaitCommits returns the longest time without a commit.
func (s *storm) awaitCommits(n int) (gap time.Duration) {
	for goal := s.commits.Load() + int64(n); s.commits.Load() < goal; {
		before, began := s.commits.Load(), time.Now()
		testmain.Await(s.t, "another commit", func() bool { return s.commits.Load() > before })
		gap = max(gap, time.Since(began))
	}
	return gap
}

func (s *storm) faults() []fault {
	backends := func(i int, from string) []int {
		return rig.Value[[]int](s.t, s.Databases[i], "SELECT array_agg(pid)"+from)
	}
	paused := func(name string, pids func(i int) []int) fault {
		return fault{name + " paused", func(ctx context.Context, _ *rig.Rig, i int) error {
			all := pids(i)
			err := signalAll(all, syscall.SIGSTOP)
			pause.For(ctx, time.Duration(random.Int64N(int64(s.longestPause))))
			return errors.Join(err, signalAll(all, syscall.SIGCONT))
		}}
	}
	return []fault{
		{"client killed", func(context.Context, *rig.Rig, int) error {
			c := s.clients[s.round%len(s.clients)]
			s.killAppender(c)
			s.startAppender(c)
			return nil
		}},
		{"watchers killed 20 times", func(ctx context.Context, _ *rig.Rig, i int) error {
			for range 20 {
				err := s.Databases[i].Exec(ctx, "SELECT pg_terminate_backend(pid)"+watcherSessions)
				if err != nil {
					return err
				}
				s.awaitCommits(5)
			}
			return nil
		}},
		paused("client", func(int) []int {
			return []int{s.clients[(s.round+1)%len(s.clients)].process.PID()}
		}),
		paused("watchers", func(i int) []int { return backends(i, watcherSessions) }),
		paused("coordinator", func(i int) []int { return []int{pickCoordinator(s.Rig, i).PID()} }),
		paused("database", func(i int) []int {
			return append(backends(i, " FROM pg_stat_activity"), s.Databases[i].Server().PID())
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
