package recover

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// earlyPlanShare is the part of the time left that the look before recovery may take. A
// resource that hangs must not keep the others from being recovered.
const earlyPlanShare = 10

// planBeforeOpening looks at the resources while nothing is finished yet: a coordinator begins with
// that when it opens, before it can be asked for a plan. The rows serve only the report, and the
// coordinator meets and reports the same errors.
func planBeforeOpening(
	ctx context.Context, src logSource, resources []coordinator.Resource,
) []coordinator.PlanRow {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/earlyPlanShare)
		defer cancel()
	}
	log, err := src.read(ctx)
	if err != nil || log.running || log.Copy {
		return nil
	}
	rows, _ := coordinator.Plan(ctx, coordinator.PlanRequest{State: log.state,
		Fence: txn.Fence{Log: log.ID, Epoch: log.Epoch, LSN: log.Tail}, Resources: resources})
	return rows
}

type rowKey struct {
	resource string
	name     txn.Name
}

func keyOf(r coordinator.PlanRow) rowKey { return rowKey{r.Resource, r.Name} }

// restoreFinished puts back into plan the commits of the earlier plan that were made in between.
func restoreFinished(plan, early []coordinator.PlanRow) []coordinator.PlanRow {
	index := map[rowKey]int{}
	for i, r := range plan {
		index[keyOf(r)] = i
	}
	for _, r := range early {
		switch i, there := index[keyOf(r)]; {
		case r.Verdict != protocol.VerdictCommit:
		case !there:
			plan = append(plan, r)
		case plan[i].Verdict == protocol.VerdictAcknowledge:
			plan[i] = r
		}
	}
	return plan
}

// finishedRows are the rows that are no longer there. One that only remains to be acknowledged,
// because other branches of its transaction are not finished, is done as well.
func finishedRows(before, after []coordinator.PlanRow) []branchRow {
	left := map[rowKey]protocol.Verdict{}
	for _, r := range after {
		left[keyOf(r)] = r.Verdict
	}
	out := []branchRow{}
	for _, r := range before {
		now, there := left[keyOf(r)]
		if isActionable(r.Verdict) &&
			(!there || now != r.Verdict && now == protocol.VerdictAcknowledge) {
			out = append(out, newRow(r))
		}
	}
	return out
}
