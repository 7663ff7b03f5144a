package wire

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func steps() words[txn.StepKind, gavelv1.StepKind] {
	return upTo[txn.StepKind](0, gavelv1.StepKind_STEP_KIND_INQUIRE)
}

// EncodeTimeline writes when the steps of a transaction happened. It is nil if that is not known.
func EncodeTimeline(d txn.Details) *gavelv1.Timeline {
	if d.Begun.IsZero() {
		return nil
	}
	t := &gavelv1.Timeline{Begun: timestamppb.New(d.Begun), TraceId: d.TraceID,
		Recovered: d.Recovered, GroupSize: d.GroupSize, Steps: make([]*gavelv1.Step, len(d.Steps))}
	if t.ClientAddress = clean(d.ClientAddress); !d.Deadline.IsZero() {
		t.Deadline = timestamppb.New(d.Deadline)
	}
	for i, s := range d.Steps {
		t.Steps[i] = &gavelv1.Step{
			Kind:   steps().toWire(s.Kind, gavelv1.StepKind_STEP_KIND_UNSPECIFIED),
			Branch: uint32(s.Branch), Start: durationpb.New(s.Start), Took: durationpb.New(s.Took),
			Running: s.Running, Tries: uint32(s.Tries), Error: clean(s.Error),
		}
	}
	return t
}

// DecodeTimeline reads when the steps of a transaction happened.
func DecodeTimeline(t *gavelv1.Timeline) (begun time.Time, all []txn.Step) {
	if t == nil {
		return begun, nil
	}
	for _, s := range t.GetSteps() {
		all = append(all, txn.Step{
			Kind:   steps().fromWire(s.GetKind(), txn.StepUnknown),
			Branch: txn.BranchNo(s.GetBranch()), Start: s.GetStart().AsDuration(),
			Took: s.GetTook().AsDuration(), Running: s.GetRunning(), Tries: int(s.GetTries()),
			Error: s.GetError(),
		})
	}
	return t.GetBegun().AsTime(), all
}
