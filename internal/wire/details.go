package wire

import (
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// DecodeDetails reads all of an answer but its Result, for which there is [DecodeResult].
func DecodeDetails(a *gavelv1.GetTransactionResponse) (d txn.Details) {
	d.Begun, d.Steps = DecodeTimeline(a.GetTimeline())
	d.TraceID, d.Recovered = a.GetTimeline().GetTraceId(), a.GetTimeline().GetRecovered()
	d.GroupSize = a.GetTimeline().GetGroupSize()
	d.ClientAddress = a.GetTimeline().GetClientAddress()
	if deadline := a.GetTimeline().GetDeadline(); deadline != nil {
		d.Deadline = deadline.AsTime()
	}
	for _, w := range a.GetDiagnosis().GetWaiting() {
		d.Waiting = append(d.Waiting, DecodeWaiting(w))
	}
	for _, f := range a.GetDiagnosis().GetFacts() {
		d.Facts = append(d.Facts, txn.BranchFacts{Branch: txn.BranchNo(f.GetBranch()),
			Kind: f.GetKind(), Evidence: DecodeEvidence(f.GetEvidence())})
	}
	return d
}
