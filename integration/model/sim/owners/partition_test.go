package owners

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txn"
)

// sides is a world without faults but the one that a test makes.
type sides struct {
	*world
	c *client
	// decided was committed before the partition, and open is prepared and not decided.
	decided, open txn.Begun
	votes         []txn.BranchVote
}

// TestPartitions is what each side of a partition can do. A deposed owner or one without etcd gives
// no answer that could turn out to be wrong.
func TestPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		part func(s *sides)
		// at is the coordinator that is asked, and want are its answers.
		at   int
		want []string
	}{
		"the owner, with a majority": {func(*sides) {}, 0,
			[]string{"begin: yes", "decided: COMMITTED", "open: UNKNOWN", "later: yes",
				"commit: COMMITTED", "read: yes"}},
		"a standby": {func(*sides) {}, 1,
			[]string{"begin: standby", "decided: standby", "open: standby", "later: standby",
				"commit: standby", "read: standby"}},
		"the owner, cut off": {func(s *sides) { s.procs[0].now().conn.Cut(true, true) }, 0,
			[]string{"begin: yes", "decided: COMMITTED", "open: UNKNOWN", "later: LOG_UNREACHABLE",
				"commit: no answer", "read: no answer"}},
		"the owner, without a majority": {func(s *sides) { s.etcd.Stop(true) }, 0,
			[]string{"begin: yes", "decided: COMMITTED", "open: UNKNOWN", "later: LOG_UNREACHABLE",
				"commit: no answer", "read: no answer"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSides()
				defer s.join.Wait()
				defer s.world.end()
				c.part(s)
				if got := s.ask(c.at); !slices.Equal(got, c.want) {
					t.Errorf("the answers are %q, not %q", got, c.want)
				}
				s.heal()
				if s.settle(); s.broken != "" {
					t.Error(s.broken)
				}
			})
		})
	}
}

// newSides lets the first process own the log.
func newSides() *sides {
	w := newWorld(1, nil)
	w.opt = options{latency: time.Millisecond, timeout: time.Minute, callTimeout: time.Second,
		sweepEvery: time.Second, snapshotEvery: 1 << 20}
	s := &sides{world: w, c: &client{w: w, name: "client"}}
	w.create()
	w.procs[0].boot()
	s.decided, s.votes = s.begin()
	s.commit(0, s.decided, s.votes)
	s.open, s.votes = s.begin()
	for _, p := range w.procs {
		p.boot()
	}
	_ = until(w.ctx, time.Now().Add(time.Second))
	return s
}

// begin makes a transaction whose branches are prepared.
func (s *sides) begin() (b txn.Begun, votes []txn.BranchVote) {
	askAll(s.c, "begin", func(begun txn.Begun, err error) bool { b = begun; return err == nil },
		beginAt([]string{"a", "b"}))
	s.begun(b, "")
	for _, x := range b.Branches {
		votes = append(votes, s.bank(x.Resource).prepare(x.Name, 0))
	}
	return b, votes
}

func beginAt(names []string) func(context.Context, *coordinator.Coordinator) (txn.Begun, error) {
	return func(ctx context.Context, o *coordinator.Coordinator) (txn.Begun, error) {
		return o.Begin(ctx, txn.BeginRequest{Resources: names})
	}
}

func (s *sides) commit(at int, b txn.Begun, votes []txn.BranchVote) string {
	r, err := call(s.c, at, "commit",
		func(ctx context.Context, o *coordinator.Coordinator) (txn.Result, error) {
			return o.Commit(ctx, txn.CommitRequest{ID: b.ID, Votes: votes})
		})
	s.told(s.ledger.ids[b.ID], r, err)
	return answer(r.Outcome.String(), err)
}

func (s *sides) outcome(at int, b txn.Begun) string {
	r, err := call(s.c, at, "outcome",
		func(ctx context.Context, o *coordinator.Coordinator) (txn.Result, error) {
			return o.Outcome(ctx, b.ID)
		})
	s.told(s.ledger.ids[b.ID], r, err)
	return answer(r.Outcome.String(), err)
}

// answer is one in a word.
func answer(good string, err error) string {
	switch reason := txn.ReasonOf(err); {
	case errors.Is(err, errStandby):
		return "standby"
	case reason != "":
		return string(reason)
	case err != nil:
		return "no answer"
	}
	return good
}

// ask asks one coordinator for everything that a client may want.
func (s *sides) ask(at int) (answers []string) {
	note := func(what, how string) { answers = append(answers, fmt.Sprint(what, ": ", how)) }
	_, err := call(s.c, at, "begin", beginAt([]string{"a"}))
	note("begin", answer("yes", err))
	note("decided", s.outcome(at, s.decided))
	note("open", s.outcome(at, s.open))
	_ = until(s.ctx, time.Now().Add(1500*time.Millisecond))
	_, err = call(s.c, at, "begin", beginAt([]string{"a"}))
	note("later", answer("yes", err))
	note("commit", s.commit(at, s.open, s.votes))
	note("read", s.read(at))
	return answers
}

// read asks whether two snapshots belong together.
func (s *sides) read(at int) string {
	check := txn.ReadCheck{Snapshots: []txn.Snapshot{s.banks[0].snapshot().Snapshot,
		s.banks[1].snapshot().Snapshot}}
	_, err := call(s.c, at, "read",
		func(ctx context.Context, o *coordinator.Coordinator) (_ []string, err error) {
			check.Token, err = o.StartRead(ctx, txn.ReadStart{Resources: []string{"a", "b"}})
			if err != nil {
				return nil, fmt.Errorf("no token: %w", err)
			}
			return o.CheckRead(ctx, check)
		})
	return answer("yes", err)
}
