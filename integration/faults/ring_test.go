//go:build integration || soak

package faults_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	participants "github.com/gavel-tx/gavel/participant/remote"
)

// ringResources has the two resources of the ring that are not databases.
type ringResources struct {
	kv, service *rig.Process
	store       *workload.Store
	// kvSums has the sum of the store's ledger rows for each round.
	kvSums map[int64]int64
	// hiddenRestarts counts the restarts of MariaDB because of hidden branches.
	hiddenRestarts int
}

// startRingResources returns the names that it has added to the coordinator's settings.
func (s *scenario) startRingResources() []string {
	kv, err := s.NewServer("kv", "participant", "--name", "kv", "--log-format", "json",
		"--kv", filepath.Join(s.Dir, "kv"))
	s.must(err)
	config := &s.layout.workload
	config.KV, config.ServiceDir = kv.GRPC, s.Dir
	config.ServiceGRPC, config.ServiceHTTP = testmain.ReservedAddr(s.t), testmain.ReservedAddr(s.t)
	store, err := workload.DialStore(kv.GRPC)
	s.must(err)
	s.OnClose(func(context.Context) error { return store.Close() })
	s.ring = &ringResources{kv: kv, service: s.newWorkloadProcess("service"), store: store,
		kvSums: map[int64]int64{}}
	s.must(errors.Join(s.ring.service.Launch(), kv.Restart(s.ctx)))
	s.editSettings("resource:\n", fmt.Sprintf("resource:\n  kv: grpc://%s\n  service: grpc://%s\n",
		kv.GRPC, config.ServiceGRPC))
	return []string{"kv", "service"}
}

// awaitRingFinished restarts MariaDB if only hidden branches remain. MariaDB can acknowledge the
// end of a branch, do nothing, and hide the branch until a restart (see package xabranch).
func (s *scenario) awaitRingFinished() {
	// A branch that is being finished is also unlisted, but not for this long.
	const maxHiddenTime = 3 * time.Second
	since := time.Now()
	s.await("the end of the ring's branches", func() bool {
		hidden := s.listHiddenBranches()
		if len(s.listPrepared())+len(s.listPreparedAtParticipants()) > 0 {
			return false
		}
		if len(hidden) > 0 && time.Since(since) > maxHiddenTime {
			s.t.Logf("MariaDB hides %v, and is restarted", hidden)
			s.ring.hiddenRestarts++
			s.killMariaDB()()
			since = time.Now()
		}
		return len(hidden) == 0
	})
}

// listHiddenBranches returns the branches that have an uncommitted row, and are not in XA RECOVER.
func (s *scenario) listHiddenBranches() []string {
	committed := s.readBranchRows(sql.LevelReadCommitted)
	hidden := s.readBranchRows(sql.LevelReadUncommitted)
	listed := s.listPrepared()
	maps.DeleteFunc(hidden, func(name string, _ bool) bool {
		return committed[name] || slices.Contains(listed, name)
	})
	return slices.Collect(maps.Keys(hidden))
}

func (s *scenario) readBranchRows(level sql.IsolationLevel) map[string]bool {
	tx, err := s.Databases[workload.MariaDB].AdminSQL.BeginTx(s.ctx,
		&sql.TxOptions{Isolation: level})
	s.must(err)
	rows, err := tx.QueryContext(s.ctx, "SELECT name FROM gavel.branch")
	s.must(err)
	names := map[string]bool{}
	for rows.Next() {
		var name string
		s.must(rows.Scan(&name))
		names[name] = true
	}
	s.must(errors.Join(rows.Err(), tx.Rollback()))
	return names
}

func (s *scenario) listPreparedAtParticipants() []string {
	prepared := s.readService().Prepared
	for _, addr := range []string{s.layout.workload.KV, s.layout.workload.ServiceGRPC} {
		conn, err := participants.Dial(addr)
		s.must(err)
		s.retry(func() error {
			description, err := conn.Describe(s.ctx)
			if description.Used > 0 {
				prepared = append(prepared, fmt.Sprint(description.Used, " at ", addr))
			}
			return err
		})
		s.must(conn.Close())
	}
	return prepared
}

func (s *scenario) readService() (state workload.ServiceState) {
	addr := s.layout.workload.ServiceHTTP
	s.retry(func() (err error) {
		state, err = workload.FetchServiceState(s.ctx, addr, s.Ledger.First())
		return err
	})
	return state
}

// readStore also tries the numbers that a killed client may not have reported, because the store
// cannot list its keys.
func (s *scenario) readStore(transfers []rig.Transfer) rig.Contents {
	const maxUnreported = 8
	numbers := map[int64]bool{}
	for _, t := range transfers {
		for n := t.N; n <= t.N+maxUnreported; n++ {
			numbers[n] = true
		}
	}
	var rowKeys, balanceKeys []string
	for n := range numbers {
		rowKeys = append(rowKeys, workload.AmountKey(n), workload.CountKey(n))
	}
	for account := range rig.Accounts {
		balanceKeys = append(balanceKeys, workload.BalanceKey(account))
	}
	values, err := s.ring.store.ReadNumbers(s.ctx, append(rowKeys, balanceKeys...))
	s.must(err)
	contents, round := rig.Contents{Name: "kv"}, s.Ledger.First()
	delete(s.ring.kvSums, round)
	for n := range numbers {
		for range values[workload.CountKey(n)] {
			amount := values[workload.AmountKey(n)]
			contents.Rows = append(contents.Rows, rig.Row{N: n, Amount: amount})
			s.ring.kvSums[round] += amount
		}
	}
	for _, sum := range s.ring.kvSums {
		contents.LedgerSum += sum
	}
	for _, key := range balanceKeys {
		contents.BalanceChange += values[key]
	}
	return contents
}

func (s *scenario) addRingState(state *rig.State) {
	state.Prepared = slices.Concat(state.Prepared, s.listPreparedAtParticipants(),
		s.listHiddenBranches())
	state.Resources = append(state.Resources, s.readStore(state.Transfers),
		s.readService().Contents)
	state.AssignRows(func(n int64, resource int) (int64, bool) {
		spec := workload.SpecOf(n)
		return spec.Amounts[resource], spec.Access[resource] == workload.Writes
	})
	for i, t := range state.Transfers {
		state.Transfers[i].MustFail = workload.SpecOf(t.N).Pattern == workload.Overdraft
	}
}

// checkPatternCoverage requires each pattern to have ended normally with each payer. The number of
// transfers between the kills depends on the machine, so rounds without faults add the rest.
func (s *scenario) checkPatternCoverage(transfers []rig.Transfer) {
	const maxRounds, period = 5, 10 * int(workload.Resources)
	seen := map[[2]int]bool{}
	for round := 0; ; round++ {
		for _, t := range transfers {
			spec := workload.SpecOf(t.N)
			if t.Answer == rig.Committed || t.MustFail && t.Answer == rig.RolledBack {
				seen[[2]int{int(spec.Pattern), int(spec.Payer)}] = true
			}
		}
		if len(seen) == int(workload.Patterns)*int(workload.Resources) {
			return
		}
		if round == maxRounds {
			s.t.Fatalf("only these pairs of pattern and payer have ended normally: %v", seen)
		}
		s.startRound()
		s.awaitCommits(period)
		transfers = s.finishRound().Transfers
	}
}
