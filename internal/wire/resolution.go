package wire

import (
	"fmt"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeResolution writes the answer to an operator who forces the end of branches.
func EncodeResolution(r txn.Resolution) *gavelv1.ResolveTransactionResponse {
	out := &gavelv1.ResolveTransactionResponse{Etag: r.ETag}
	for _, a := range r.Actions {
		end := gavelv1.BranchEnd_BRANCH_END_ROLLED_BACK
		if a.Commit {
			end = gavelv1.BranchEnd_BRANCH_END_COMMITTED
		}
		out.Actions = append(out.Actions, &gavelv1.ResolveAction{Branch: uint32(a.Branch),
			Resource: a.Resource, PreparedName: a.Name.String(), End: end, Found: a.Found,
			Contradicts: a.Contradicts, Ordered: a.Ordered, Statement: a.Statement,
			Effect: a.Effect})
	}
	return out
}

// DecodeResolution reads it.
func DecodeResolution(m *gavelv1.ResolveTransactionResponse) (txn.Resolution, error) {
	r := txn.Resolution{ETag: m.GetEtag()}
	for _, a := range m.GetActions() {
		name, err := txn.ParseName(a.GetPreparedName())
		if err != nil || a.GetBranch() != uint32(name.Branch) {
			return r, fmt.Errorf("wire: action about branch %d named %q", a.GetBranch(),
				a.GetPreparedName())
		}
		r.Actions = append(r.Actions, txn.ResolveAction{Branch: name.Branch, Name: name,
			Resource: a.GetResource(), Found: a.GetFound(), Contradicts: a.GetContradicts(),
			Commit:  a.GetEnd() == gavelv1.BranchEnd_BRANCH_END_COMMITTED,
			Ordered: a.GetOrdered(), Statement: a.GetStatement(), Effect: a.GetEffect()})
	}
	return r, nil
}
