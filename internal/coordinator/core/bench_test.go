package core

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// countingLog is a log that counts what it is given and keeps nothing.
type countingLog struct {
	paper
	bytes int
}

// Append counts.
func (s *countingLog) Append(recs []txlog.Record, _ bool) (uint64, error) {
	for _, r := range recs {
		s.bytes += len(r.Data)
	}
	s.appends++
	return s.appends, nil
}

// benchLoop runs a core with as little overhead as possible.
type benchLoop struct {
	t       testing.TB
	names   []string
	core    *Core
	log     *countingLog
	driver  driver
	replies []protocol.Reply
	found   []participant.Finding
}

func newBenchLoop(t testing.TB, resources int) *benchLoop {
	return newBenchLoopOf(t, resources, protocol.NewState(7))
}

func newBenchLoopOf(t testing.TB, resources int, state *protocol.State) *benchLoop {
	m := &benchLoop{t: t, log: &countingLog{}, found: findings(1024, txn.StandingCommitted)}
	m.driver.bend = func(*Call, *Answer) {}
	cfg := Config{Workers: 2, SweepEvery: 1e9, SnapshotEvery: 1 << 60, Slow: 1e9,
		Rand: rand.New(rand.NewPCG(1, 0))}
	for i := range resources {
		// The first byte of its name is the identity that it shows.
		m.names = append(m.names, fmt.Sprintf("%c%d", 'a'+i%26, i))
		cfg.Resources = append(cfg.Resources, Resource{Name: m.names[i]})
	}
	m.core = New(state, m.log, cfg, 0)
	m.carry()
	return m
}

// carry answers everything at once, until there is nothing more.
func (m *benchLoop) carry() {
	for {
		w, err := m.core.Work()
		if err != nil {
			m.t.Fatal(err)
		}
		m.replies = append(m.replies, w.Replies...)
		for _, call := range w.Calls {
			if call.What == Commit {
				m.core.Answered(call, Answer{Findings: m.found[:len(call.Branches)]})
				continue
			}
			m.core.Answered(call, m.driver.answer(call))
		}
		waits := len(m.core.appender.unsynced) > 0
		m.core.Persisted(txlog.Persisted{Index: m.log.appends, LSN: m.log.LSN()})
		if len(w.Calls) == 0 && !waits {
			return
		}
	}
}

// begin begins so many transactions with so many branches at once.
func (m *benchLoop) begin(n, branches int) []protocol.Reply {
	m.replies = m.replies[:0]
	for range n {
		m.core.Request(protocol.Begin{Request: txn.BeginRequest{Resources: m.names[:branches]}})
	}
	m.carry()
	begun := m.replies
	m.replies = nil
	return begun
}

// transactions runs so many at once, from Begin to the last acknowledgement.
func (m *benchLoop) transactions(n, branches int) {
	for _, r := range m.begin(n, branches) {
		req := txn.CommitRequest{ID: r.Begun.ID}
		for _, e := range r.Begun.Branches {
			req.Votes = append(req.Votes, txn.BranchVote{Branch: e.Branch, Vote: txn.VoteYes,
				Evidence: txn.Evidence{XID: 9, Position: txn.Position{Timeline: 1, LSN: 100},
					Identity: txn.Identity{System: uint64(e.Resource[0]), Database: 1}}})
		}
		m.core.Request(protocol.Commit{Request: req})
	}
	m.carry()
	for _, r := range m.replies {
		if r.Err != nil || r.Result.Outcome != txn.OutcomeCommitted {
			m.t.Fatalf("%+v, %v", r.Result, r.Err)
		}
	}
	if len(m.replies) != n {
		m.t.Fatalf("%d answers to %d commits", len(m.replies), n)
	}
}

// BenchmarkCore is a transaction without disk, network and databases: what the one goroutine that
// owns the protocol can do at most. More at once share appends and calls.
func BenchmarkCore(b *testing.B) {
	for _, c := range []struct {
		name                              string
		atOnce, open, branches, resources int
	}{
		{"at-once=1", 1, 0, 2, 2},
		{"at-once=64", 64, 0, 2, 2},
		{"at-once=64/open=10000", 64, 10_000, 2, 2},
		{"at-once=64/resources=100", 64, 0, 2, 100},
		{"at-once=64/branches=64", 64, 0, 64, 64},
	} {
		b.Run(c.name, func(b *testing.B) {
			m := newBenchLoop(b, c.resources)
			m.begin(c.open, c.branches)
			b.ReportAllocs()
			b.ResetTimer()
			for left := b.N; left > 0; left -= c.atOnce {
				m.transactions(min(left, c.atOnce), c.branches)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "txns/s")
			b.ReportMetric(float64(m.log.bytes)/float64(b.N), "log-B/op")
		})
	}
}

// TestCostOfATransaction: it allocates as much beside thousands of open transactions and with a
// hundred resources as without them, and no more for each of 64 branches than for each of two.
func TestCostOfATransaction(t *testing.T) {
	cost := func(open, branches, resources int) float64 {
		m := newBenchLoop(t, resources)
		m.begin(open, branches)
		return testing.AllocsPerRun(200, func() { m.transactions(1, branches) })
	}
	alone := cost(0, 2, 2)
	for name, c := range map[string]struct{ got, want float64 }{
		"5,000 open":    {cost(5000, 2, 2), alone},
		"100 resources": {cost(0, 2, 100), alone},
		"64 branches":   {cost(0, 64, 64), 32 * alone},
	} {
		if c.got > c.want*1.1 {
			t.Errorf("%s: %v allocations, want %v at most", name, c.got, c.want)
		}
	}
}
