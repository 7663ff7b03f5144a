package diagnosis

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Encode writes a transaction with its diagnosis, and with its details if there are any.
func Encode(r txn.Details) *gavelv1.GetTransactionResponse {
	d := OfDetails(r)
	answer := &gavelv1.GetTransactionResponse{Transaction: wire.EncodeResult(r.Result),
		Timeline: wire.EncodeTimeline(r)}
	if d != (Diagnosis{}) {
		answer.Diagnosis = &gavelv1.Diagnosis{Why: d.Why, Data: d.Data, Advice: d.Do}
		for _, w := range r.Waiting {
			answer.Diagnosis.Waiting = append(answer.Diagnosis.Waiting, wire.EncodeWaiting(w))
		}
		facts := FactsOf(r)
		for _, b := range facts.Branches {
			answer.Diagnosis.Facts = append(answer.Diagnosis.Facts, encodeFacts(b))
		}
		answer.Diagnosis.Unknown = facts.Unknown
	}
	return answer
}

func encodeFacts(b BranchFacts) *gavelv1.BranchFacts {
	return &gavelv1.BranchFacts{Branch: uint32(b.Branch), Resource: b.Resource,
		Kind: strings.ToValidUTF8(b.Kind, "?"), Evidence: wire.EncodeEvidence(b.Evidence),
		Prepared: encodeTime(b.Prepared), Ended: encodeTime(b.Ended), Query: b.Query,
		Notes: b.Notes}
}

func encodeTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}
