//go:build integration || soak

package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// side is a column of the table in docs/reference/failover.md: what happens, and which
// coordinator a client reaches after it.
type side struct {
	title  string
	strike func(t *testing.T) (reached string, end func() error, err error)
}

func sides() []side {
	return []side{
		{"most of etcd is reachable", func(t *testing.T) (string, func() error, error) {
			m := shared.etcd.Members[0]
			m.Kill()
			return shared.access, func() error { return m.Launch(t.Context()) }, nil
		}},
		{"only an owner that is cut off from etcd", cutOff},
		{"only a standby", func(t *testing.T) (string, func() error, error) {
			n := owner(t)
			for _, other := range shared.nodes {
				if other != n {
					return other.ip + ":7440", func() error { return nil }, nil
				}
			}
			return "", nil, errors.New("there is no standby")
		}},
		{"etcd has no majority", func(t *testing.T) (string, func() error, error) {
			a, b := shared.etcd.Members[0], shared.etcd.Members[1]
			a.Kill()
			b.Kill()
			return shared.access, func() error {
				first := make(chan error, 1)
				go func() { first <- a.Launch(t.Context()) }()
				return errors.Join(b.Launch(t.Context()), <-first)
			}, nil
		}},
	}
}

// cutOff separates the owner of the log from etcd. No other coordinator takes the log meanwhile:
// then the old owner would be a standby as soon as a database has told it.
func cutOff(t *testing.T) (string, func() error, error) {
	n := owner(t)
	heal, err := cut(rand.New(rand.NewPCG(0, 0)), n.machine, shared.hosts[:members]...)
	ends := []func() error{heal}
	for _, other := range shared.nodes {
		if other != n {
			end, failed := freeze(other.proc.PID())
			ends, err = append(ends, end), errors.Join(err, failed)
		}
	}
	return n.ip + ":7440", func() (err error) {
		for _, end := range ends {
			err = errors.Join(err, end())
		}
		return err
	}, err
}

// TestPartition stages each column of the table, and compares each cell with what a client sees.
func TestPartition(t *testing.T) {
	table := readTable(t)
	b := openBank(t)
	for i, s := range sides() {
		if got := table[0][i+1]; got != s.title {
			t.Fatalf("column %d is %q, not %q", i+1, got, s.title)
		}
		got := b.see(t, s, table[1][i+1])
		for row, title := range []string{"a new transaction", "the commit of prepared branches",
			"the outcome of a committed transaction", "the outcome of an undecided transaction"} {
			cells := table[row+1]
			word, _, _ := strings.Cut(cells[i+1], " ")
			if cells[0] != title || word != got[row] {
				t.Errorf("%s, %s: %s, the page says %q", s.title, title, got[row], cells)
			}
		}
		nothing := func() (func() error, error) { return func() error { return nil }, nil }
		b.round(t, "after it, "+s.title, nothing, func() {})
	}
}

// readTable reads the first table below the heading, without the line that follows its first.
func readTable(t *testing.T) (rows [][]string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "\n## What each side of a partition sees\n")
	for line := range strings.Lines(text) {
		line, isRow := strings.CutPrefix(strings.TrimSpace(line), "|")
		switch {
		case isRow && !strings.HasPrefix(line, "---"):
			var cells []string
			for cell := range strings.SplitSeq(strings.TrimSuffix(line, "|"), "|") {
				cells = append(cells, strings.TrimSpace(cell))
			}
			rows = append(rows, cells)
		case !isRow && len(rows) > 0:
			return rows
		}
	}
	t.Fatal("docs/reference/failover.md has no table of partitions that a text follows")
	return nil
}

// late is a decider that asks other coordinators from the commit on.
type late struct {
	*remote.Client
	// strike returns those others.
	strike func() *remote.Client
}

// Commit implements client.Decider. An intent is only announced while branches are being prepared.
func (l *late) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !r.Intent && l.strike != nil {
		l.Client, l.strike = l.strike(), nil
	}
	return l.Client.Commit(ctx, r)
}

// undecided is the life of a transfer whose commit is not decided, and which holds locks.
const undecided = 10 * time.Second

// see returns what a client on a side sees of a new transaction, which begin says, of a commit, and
// of outcomes.
func (b *bank) see(t *testing.T, s side, begin string) []string {
	t.Helper()
	var ended txn.ID
	err := b.client.InTx(t.Context(), func(ctx context.Context) (err error) {
		if ended, err = client.IDFrom(ctx); err != nil {
			return err
		}
		return b.move(ctx, crash.Transfer{N: b.next.Add(1)}, 1)
	})
	if err != nil {
		t.Fatal(err)
	}
	open, err := b.conn.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank_a"}})
	if err != nil {
		t.Fatal(err)
	}
	// Only an answer that never comes may be cut short.
	patience, limit, life := time.Second, 4*time.Second, undecided
	if begin == "works" {
		patience, limit, life = time.Minute, time.Minute, time.Minute
	}
	var there *remote.Client
	var end func() error
	told := crash.Transfer{N: b.next.Add(1)}
	prepared := &late{b.conn, func() *remote.Client {
		var reached string
		if reached, end, err = s.strike(t); err != nil {
			t.Fatal(err)
		}
		there, err = remote.Dial(reached, remote.WithInsecure(), remote.WithPatience(patience))
		if err != nil {
			t.Fatal(err)
		}
		return there
	}}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	result := client.New(prepared).InTx(ctx, func(ctx context.Context) (err error) {
		if told.ID, err = client.IDFrom(ctx); err != nil {
			return err
		}
		return b.move(ctx, told, 1)
	}, client.Timeout(life))
	defer there.Close()
	told.Answer = crash.AnswerOf(result)
	b.told = append(b.told, told)
	commit := word(txn.OutcomeCommitted, result)
	// For a moment, a coordinator does not know yet that etcd is silent.
	testmain.Await(t, s.title+": a new transaction "+begin, func() bool {
		_, err := there.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank_a"}})
		return word(txn.OutcomeCommitted, err) == begin
	})
	seen := []string{begin, commit}
	for _, id := range []txn.ID{ended, open.ID} {
		r, err := there.Outcome(t.Context(), id)
		seen = append(seen, word(r.Outcome, err))
	}
	if err := end(); err != nil {
		t.Fatal(err)
	}
	return seen
}

// word is that of the table for an answer.
func word(o txn.Outcome, err error) string {
	switch {
	case err == nil && o == txn.OutcomeCommitted:
		return "works"
	case err == nil && o == txn.OutcomeUnknown, errors.Is(err, txn.ErrUnknown),
		errors.Is(err, client.ErrInDoubt):
		return "unknown"
	}
	return "refused"
}
