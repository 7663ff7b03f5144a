//go:build integration || soak

package faults_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// partitionColumn is a column of the table in docs/reference/failover.md.
type partitionColumn struct {
	title string
	// reachable returns the addresses that the client has.
	reachable func(*scenario) string
	inject    func(*scenario) (heal func())
}

var partitionColumns = []partitionColumn{
	{"most of etcd is reachable", (*scenario).GRPC, func(s *scenario) func() {
		return s.killPart(rig.EtcdMember{Member: s.Etcd.Members[0]})
	}},
	{"only an owner that is cut off from etcd",
		func(s *scenario) string { return s.awaitOwner().GRPC },
		func(s *scenario) func() {
			// The standbys are paused, because a takeover would turn the owner into a standby.
			owner, standbys := s.awaitOwner(), s.listStandbys()
			return joinHeals(s.pauseProcess(standbys[0].PID()), s.pauseProcess(standbys[1].PID()),
				s.cutCoordinator(owner, s.hosts.etcd...))
		}},
	{"only a standby", func(s *scenario) string { return s.listStandbys()[0].GRPC },
		func(*scenario) func() { return func() {} }},
	{"etcd has no majority", (*scenario).GRPC, func(s *scenario) func() {
		a, b := s.Etcd.Members[0], s.Etcd.Members[1]
		a.Kill()
		b.Kill()
		return func() {
			first := make(chan error, 1)
			go func() { first <- a.Launch(s.ctx) }()
			s.must(errors.Join(b.Launch(s.ctx), <-first))
		}
	}},
}

func (s *scenario) listStandbys() []*rig.Process {
	i := slices.Index(s.Coordinators, s.awaitOwner())
	return slices.Delete(slices.Clone(s.Coordinators), i, i+1)
}

// TestPartition stages each column of the table, and compares each cell with what a client sees.
func TestPartition(t *testing.T) {
	s, table := startCluster(t), readPartitionTable(t)
	for i, column := range partitionColumns {
		if got := table[0][i+1]; got != column.title {
			t.Fatalf("column %d is %q, not %q", i+1, got, column.title)
		}
		got := s.observePartition(column, table[1][i+1])
		for row, title := range []string{"a new transaction", "the commit of prepared branches",
			"the outcome of a committed transaction", "the outcome of an undecided transaction"} {
			if cells := table[row+1]; cells[0] != title || cells[i+1] != got[row] {
				t.Errorf("%s, %s: %s, the page says %q", column.title, title, got[row], cells)
			}
		}
		s.runUnderLoad(func() {})
	}
}

func readPartitionTable(t *testing.T) (rows [][]string) {
	page, err := os.ReadFile(root + "/docs/reference/failover.md")
	rig.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## What each side of a partition sees\n")
	section, _, _ = strings.Cut(section, "\n#")
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "| ") {
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		}
	}
	if len(rows) != 5 {
		t.Fatalf("the table of partitions must have 5 rows (got %d)", len(rows))
	}
	return rows
}

// switchingDecider replaces its connection when the branches are prepared.
type switchingDecider struct {
	*remote.Client
	reconnect func() *remote.Client
}

// Commit implements client.Decider. An intent is sent while the branches are still being prepared.
func (d *switchingDecider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !r.Intent && d.reconnect != nil {
		d.Client, d.reconnect = d.reconnect(), nil
	}
	return d.Client.Commit(ctx, r)
}

// observePartition returns the cells of a column. It waits until the first cell is wantBegin.
func (s *scenario) observePartition(column partitionColumn, wantBegin string) []string {
	s.must(s.Transfer(s.ctx, client.New(s.Conn)))
	request := txn.BeginRequest{Resources: []string{rig.BankA}}
	undecided, err := s.Conn.Begin(s.ctx, request)
	s.must(err)
	// Only a call that cannot succeed has short limits.
	patience, limit, timeout := time.Second, 4*time.Second, 10*time.Second
	if wantBegin == "works" {
		patience, limit, timeout = testmain.Timeout, testmain.Timeout, testmain.Timeout
	}
	conn, err := remote.Dial(column.reachable(s), remote.WithInsecure(),
		remote.WithPatience(patience))
	s.must(err)
	defer conn.Close()
	readOutcome := func(id txn.ID) string {
		result, err := conn.Outcome(s.ctx, id)
		return describeResult(result.Outcome, err)
	}
	// A new connection to several addresses would skip an owner that is no longer ready.
	committedID := s.Ledger.Transfers()[0].ID
	s.await("a connection", func() bool { return readOutcome(committedID) != "unknown" })
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	var heal func()
	decider := &switchingDecider{s.Conn, func() *remote.Client {
		heal = column.inject(s)
		time.AfterFunc(limit, cancel)
		return conn
	}}
	err = s.Transfer(ctx, client.New(decider), client.Timeout(timeout))
	if heal == nil {
		s.t.Fatalf("the transfer ended before its commit: %v", err)
	}
	cells := []string{wantBegin, describeResult(txn.OutcomeCommitted, err)}
	// A coordinator needs a moment to notice that etcd is silent.
	s.await(column.title+": a new transaction "+wantBegin, func() bool {
		_, err := conn.Begin(s.ctx, request)
		return describeResult(txn.OutcomeCommitted, err) == wantBegin
	})
	cells = append(cells, readOutcome(committedID), readOutcome(undecided.ID))
	heal()
	return cells
}

// describeResult returns the word of the table.
func describeResult(o txn.Outcome, err error) string {
	switch {
	case err == nil && o == txn.OutcomeCommitted:
		return "works"
	case err == nil && o == txn.OutcomeUnknown, errors.Is(err, txn.ErrUnknown),
		errors.Is(err, client.ErrInDoubt):
		return "unknown"
	}
	return "refused"
}
