package pgxtx

import (
	"context"
	"time"
)

// Under client.GlobalIsolation, a lock that one statement takes must guard the member's later
// statements at other databases. So the databases cannot run a whole pass in parallel. The pass is
// cut into stages, and each database passes its barrier before each stage. Members that use the
// databases in the same order share their stages.

// planStages returns the steps by stage and branch. Each branch keeps the order of the members.
func planStages(branches []*groupBranch, entries []*entry) (stages [][][]step) {
	reached := make([]int, len(branches))
	for _, e := range entries {
		left := make([][]step, len(branches))
		for i, b := range branches {
			left[i] = b.resetPart(e)
		}
		previous := -1
		for _, s := range e.member.allStatements() {
			i := branchOf(branches, s).index
			n := 0
			for n < len(left[i]) && (left[i][n].statement == s || left[i][n].statement == nil) {
				n++
			}
			if previous >= 0 && previous != i {
				reached[i] = max(reached[i], reached[previous]+1)
			}
			if reached[i] == len(stages) {
				stages = append(stages, make([][]step, len(branches)))
			}
			stages[reached[i]][i] = append(stages[reached[i]][i], left[i][:n]...)
			left[i], previous = left[i][n:], i
		}
	}
	return stages
}

// runStages is a pass with barriers.
func (r *groupRun) runStages(ctx context.Context, entries []*entry, wait time.Duration) error {
	hasStarted := make([]bool, len(r.branches))
	for _, stage := range planStages(r.branches, entries) {
		err := r.inParallel(func(b *groupBranch) error {
			steps := stage[b.index]
			switch {
			case len(steps) == 0:
				return nil
			case !hasStarted[b.index]:
				steps = append(b.rewindSteps(), steps...)
				hasStarted[b.index], b.needsUndo = true, true
			case b.pgConn().TxStatus() != 'T':
				markUnreached(steps)
				return nil
			}
			if err := b.Barrier.Await(ctx); err != nil {
				return err
			}
			return b.sendWithWaitLimit(ctx, wait, steps)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
