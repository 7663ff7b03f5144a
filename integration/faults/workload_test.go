//go:build integration || soak

package faults_test

import (
	"context"
	"hash/crc32"
	"maps"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/service/servicetest"
	"github.com/gavel-tx/gavel/txn"
)

// TestAccountServiceConforms shows that a violation after a crash is not the service's fault.
func TestAccountServiceConforms(t *testing.T) {
	for name, hasOneFile := range map[string]bool{"two files": false, "one file": true} {
		t.Run(name, func(t *testing.T) {
			servicetest.Run(t, func(dir string) (*servicetest.Instance, error) {
				return openInstance(workload.Config{ServiceDir: dir, HasOneFile: hasOneFile})
			})
		})
	}
}

func openInstance(config workload.Config) (*servicetest.Instance, error) {
	s, err := workload.OpenAccountService(config)
	if err != nil {
		return nil, err
	}
	numberOf := func(key string) int64 { return int64(crc32.ChecksumIEEE([]byte(key))) }
	return &servicetest.Instance{Resource: s.Resource, Close: s.Close,
		Work: func(ctx context.Context, branch txn.Name, call uint64, key string) error {
			return s.AddWork(ctx, workload.Work{Branch: branch, Call: call, N: numberOf(key),
				Changes: workload.ListChanges(1, 0)})
		},
		Effect: func(ctx context.Context, key string) (bool, error) {
			state, err := s.ReadState(ctx, 0)
			return slices.Contains(state.Rows, rig.Row{N: numberOf(key)}), err
		}}, nil
}

func TestSpecsCoverEachAccessAndKeepTheSum(t *testing.T) {
	accesses, plain := map[[workload.Resources]workload.Access]int{}, 0
	for n := range int64(480) {
		spec, sum := workload.SpecOf(n), int64(0)
		accesses[spec.Access]++
		for _, amount := range spec.Amounts {
			sum += amount
		}
		isOverdraft := spec.Amounts[spec.Payer] < -rig.Balance
		if sum != 0 || isOverdraft != (spec.Pattern == workload.Overdraft) {
			t.Errorf("transfer %d: %+v", n, spec)
		}
		if spec.IsPlain() {
			plain++
		}
	}
	// Four writers, six pairs, and three other patterns at each of four resources.
	if len(accesses) != 1+6+3*4 || plain != 12 {
		t.Errorf("%d plain transfers, and these accesses: %v", plain, accesses)
	}
}

func TestVariantsMixAllPlans(t *testing.T) {
	got := map[string]int{}
	for n := range int64(160) {
		v := workload.VariantOf(n)
		for name, applies := range map[string]bool{"decided": v.Ack == txn.AckDecided,
			"classic": v.Plan == txn.PlanClassic, "delegate": v.Delegate != "",
			"cancels": v.CancelsEarly} {
			if applies {
				got[name]++
			}
		}
	}
	want := map[string]int{"decided": 80, "classic": 20, "delegate": 64, "cancels": 40}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
