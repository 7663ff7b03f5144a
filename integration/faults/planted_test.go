//go:build integration || soak

package faults_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

// plantedFault damages a healthy installation if sign is 1, and repairs it if sign is -1.
type plantedFault struct {
	name  string
	apply func(sign int64)
	want  kinds
}

type kinds = []rig.Kind

func (s *scenario) expectViolations(name string, want ...rig.Kind) {
	s.t.Helper()
	got := s.readState(s.awaitOutcomes()).Check()
	if !slices.EqualFunc(got, want, func(v rig.Violation, k rig.Kind) bool { return v.Kind == k }) {
		s.t.Fatalf("%s: got %v, want %q", name, got, want)
	}
}

func (s *scenario) plantEach(all []plantedFault) {
	for _, f := range all {
		f.apply(1)
		s.expectViolations(f.name, f.want...)
		f.apply(-1)
		s.expectViolations("after the repair of " + f.name)
	}
}

// toggleSQL takes the statements that damage and repair databases, separated by semicolons.
func (s *scenario) toggleSQL(damage, repair string, databases ...int) func(sign int64) {
	return func(sign int64) {
		for _, i := range databases {
			texts := []string{map[int64]string{1: damage, -1: repair}[sign]}
			if s.Databases[i].MariaDB != nil {
				texts = strings.Split(texts[0], ";")
			}
			s.must(s.Databases[i].Exec(s.ctx, texts...))
		}
	}
}

func (s *scenario) addMoney(database int, amount int64) {
	s.must(s.Databases[database].Exec(s.ctx,
		fmt.Sprintf("UPDATE account SET balance = balance + (%d) WHERE id = 0", amount)))
}

// commitEverywhere starts a round, and returns a transfer that has committed at all resources.
func (s *scenario) commitEverywhere() (n int64) {
	s.startRound()
	s.await("a commit at all resources", func() bool {
		return slices.ContainsFunc(s.Ledger.Transfers(), func(t rig.Transfer) bool {
			n = t.N
			return t.Answer == rig.Committed && workload.SpecOf(n).Pattern == workload.FourWriters
		})
	})
	return n
}

func TestCheckerComplains(t *testing.T) {
	t.Parallel()
	s := startLayout(t, layout{name: inProcess})
	n := s.commitEverywhere()
	s.finishRound()
	unused := n + workload.RoundSize/2
	hide := fmt.Sprint("UPDATE ledger SET n = -n WHERE abs(n) = ", n)
	insert := fmt.Sprintf("INSERT INTO ledger VALUES (%d, 0);", unused)
	remove := fmt.Sprint("DELETE FROM ledger WHERE n = ", unused)
	gid := "'" + txn.NameOf(txn.NewID(1, 1), 1).String() + "'"
	answer := func(n int64, wrong, right rig.Answer) func(int64) {
		return func(sign int64) {
			answers := map[int64]rig.Answer{1: wrong, -1: right}
			s.Ledger.Record(rig.Event{N: n, Answer: answers[sign]})
		}
	}
	s.plantEach([]plantedFault{
		{"a row at one database", s.toggleSQL(hide, hide, 1), kinds{rig.HalfTransfer}},
		{"a lost transfer", s.toggleSQL(hide, hide, 0, 1),
			kinds{rig.FalseCommit, rig.LogDiffers, rig.OutcomeDiffers}},
		{"an unknown transfer", s.toggleSQL(insert, remove, 0, 1), kinds{rig.NeverRequested}},
		{"a duplicate row", s.toggleSQL(insert+insert, remove, 0), kinds{rig.TwiceApplied}},
		{"new money", func(sign int64) { s.addMoney(0, sign) },
			kinds{rig.SumChanged, rig.LedgerDiffers}},
		{"a count at one database", s.toggleSQL("INSERT INTO counter_history VALUES (1, 1)",
			"DELETE FROM counter_history", 0), kinds{orderDiffers}},
		{"an unfinished branch", s.toggleSQL("BEGIN; PREPARE TRANSACTION "+gid,
			"ROLLBACK PREPARED "+gid, 0), kinds{rig.PreparedRemains}},
		{"a false rollback", answer(n, rig.RolledBack, rig.Committed), kinds{rig.FalseRollback}},
		{"a false commit", answer(unused, rig.Committed, rig.RolledBack), kinds{rig.FalseCommit}},
	})

	output, err := os.OpenFile(s.Coordinators[0].OutputFile, os.O_APPEND|os.O_WRONLY, 0)
	s.must(err)
	_, err = output.WriteString(`{"level":"ERROR","msg":"manual action required"}` + "\n")
	s.must(errors.Join(err, output.Close()))
	s.expectViolations("an error in the server log", rig.Alarmed)

	s.Coordinators[0].Kill()
	if s.flipBitInLog(); s.verifyLog() == nil {
		t.Error("a damaged log passes the verification")
	}
}

// flipBitInLog damages the middle of the first segment's data.
func (s *scenario) flipBitInLog() {
	segments, err := filepath.Glob(filepath.Join(s.Log, "*.seg"))
	s.must(err)
	data, err := os.ReadFile(segments[0])
	s.must(err)
	data[len(bytes.TrimRight(data, "\x00"))/2] ^= 1
	s.must(os.WriteFile(segments[0], data, 0o600))
}

func TestCheckerComplainsOfRing(t *testing.T) {
	t.Parallel()
	s := startLayout(t, layout{name: ring})
	n := s.commitEverywhere()
	s.finishRound()
	loseRow := func(i int) func(int64) {
		return s.toggleSQL(fmt.Sprint("DELETE FROM ledger WHERE n = ", n), fmt.Sprintf(
			"INSERT INTO ledger VALUES (%d, %d)", n, workload.SpecOf(n).Amounts[i]), i)
	}
	moveMoney := func(sign int64) { s.addMoney(0, -sign); s.addMoney(1, sign) }
	lostRow := kinds{rig.HalfTransfer, rig.LedgerDiffers}
	newMoney := kinds{rig.SumChanged, rig.LedgerDiffers}
	s.plantEach([]plantedFault{
		{"a lost row at PostgreSQL", loseRow(0), lostRow},
		{"a lost row at MariaDB", loseRow(1), lostRow},
		{"a lost row in the store", s.toggleKey(workload.CountKey(n), -1), lostRow},
		{"a duplicate row in the store", s.toggleKey(workload.CountKey(n), 1),
			kinds{rig.TwiceApplied, rig.LedgerDiffers}},
		{"another amount", s.toggleKey(workload.AmountKey(n), 1),
			kinds{rig.WrongAmount, rig.LedgerDiffers}},
		{"new money in the store", s.toggleKey(workload.BalanceKey(1), 1), newMoney},
		{"new money at MariaDB", func(sign int64) { s.addMoney(1, sign) }, newMoney},
		{"an unfinished branch at MariaDB", s.toggleSQL(fmt.Sprintf(
			"XA START %[1]s; INSERT INTO ledger VALUES (0, 0); XA END %[1]s; XA PREPARE %[1]s",
			formatXID(1)), "XA ROLLBACK "+formatXID(1), 1), kinds{rig.PreparedRemains}},
		// The last two change no sum over all resources.
		{"moved money without rows", moveMoney, kinds{rig.LedgerDiffers, rig.LedgerDiffers}},
		{"moved money with rows", func(sign int64) {
			moveMoney(sign)
			for i, amount := range []int64{-sign, sign} {
				s.must(s.Databases[i].Exec(s.ctx, fmt.Sprintf(
					"UPDATE ledger SET amount = amount + (%d) WHERE n = %d", amount, n)))
			}
		}, kinds{rig.WrongAmount}},
	})
	s.plantHiddenBranch()
}

func (s *scenario) toggleKey(key string, delta int64) func(sign int64) {
	return func(sign int64) {
		s.must(client.New(s.Conn).InTx(s.ctx, func(ctx context.Context) error {
			_, err := kvtx.New("kv", s.ring.store).Apply(ctx,
				kv.Op{Kind: kv.OpAdd, Key: []byte(key), Delta: sign * delta})
			return err
		}))
	}
}

// formatXID returns the XID of a branch of another log.
func formatXID(seq txn.Seq) string { return txn.NameOf(txn.NewID(1, seq), 1).XID() }

// plantHiddenBranch writes the row of a branch that XA RECOVER does not list.
func (s *scenario) plantHiddenBranch() {
	conn, err := s.Databases[workload.MariaDB].AdminSQL.Conn(s.ctx)
	s.must(err)
	defer xabranch.Discard(conn)
	run := func(statement string, args ...any) {
		_, err := conn.ExecContext(s.ctx, statement, args...)
		s.must(err)
	}
	run("XA START " + formatXID(2))
	run("INSERT INTO ledger VALUES (?, 1)", s.Ledger.NextNumber())
	run("UPDATE account SET balance = balance + 1 WHERE id = 0")
	s.expectViolations("uncommitted work")

	run(`INSERT INTO gavel.branch (name, db, connection, user)
		VALUES (?, DATABASE(), CONNECTION_ID(), CURRENT_USER())`,
		txn.NameOf(txn.NewID(1, 2), 1).String())
	s.expectViolations("a hidden branch", rig.PreparedRemains)
	before := s.ring.hiddenRestarts
	s.must(s.awaitFinalState().Err())
	if restarts := s.ring.hiddenRestarts - before; restarts != 1 {
		s.t.Errorf("MariaDB was restarted %d times, want 1", restarts)
	}
}

// TestCheckerComplainsOfDeafService runs a service that acknowledges commits without applying them.
// The audit must report exactly the transfers that write there.
func TestCheckerComplainsOfDeafService(t *testing.T) {
	t.Parallel()
	s := startLayout(t, layout{name: ring, workload: workload.Config{DropsCommits: true}})
	s.sendCommand("single", s.advanceRound())
	s.stopTransfers()
	s.awaitFinalState()
	s.expectViolations("a dropped commit", rig.HalfTransfer, rig.SumChanged)

	s.startRound()
	s.awaitCommits(10)
	s.stopTransfers()
	state := s.awaitFinalState()
	state.Transfers = slices.DeleteFunc(state.Transfers, func(t rig.Transfer) bool {
		return workload.SpecOf(t.N).Access[workload.Service] == workload.Writes
	})
	state.WantChange = state.SumChanges()
	s.must(state.Err())
}
