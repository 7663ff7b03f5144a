package wire

import (
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeResources writes a list of resources.
func EncodeResources(all []txn.ResourceInfo) *gavelv1.ListResourcesResponse {
	answer := &gavelv1.ListResourcesResponse{}
	for _, r := range all {
		out := &gavelv1.Resource{Name: r.Name, Kind: r.Kind, Mode: EncodeResourceMode(r.Mode),
			Up: r.Up, Problem: r.Problem, Prepared: uint32(r.Prepared),
			PreparedLimit: uint32(r.PreparedLimit), InDoubt: uint32(r.InDoubt),
			Pending: uint32(r.Pending), Foreign: uint32(r.Foreign),
			PreparedPeak: uint32(r.PreparedPeak), Watched: durationpb.New(r.Watched),
			OtherLogs: r.OtherLogs, Loss: r.Loss}
		if r.Oldest > 0 {
			out.OldestAge = durationpb.New(r.Oldest)
		}
		answer.Resources = append(answer.Resources, out)
	}
	return answer
}

// DecodeResources reads a list of resources.
func DecodeResources(m *gavelv1.ListResourcesResponse) ([]txn.ResourceInfo, error) {
	var all []txn.ResourceInfo
	for _, r := range m.GetResources() {
		mode, err := DecodeResourceMode(r.GetMode())
		if err != nil {
			return nil, err
		}
		all = append(all, txn.ResourceInfo{Name: r.GetName(), Kind: r.GetKind(), Mode: mode,
			Up: r.GetUp(), Problem: r.GetProblem(), Prepared: int(r.GetPrepared()),
			PreparedLimit: int(r.GetPreparedLimit()), InDoubt: int(r.GetInDoubt()),
			Oldest: r.GetOldestAge().AsDuration(), Pending: int(r.GetPending()),
			Foreign: int(r.GetForeign()), PreparedPeak: int(r.GetPreparedPeak()),
			Watched: r.GetWatched().AsDuration(), OtherLogs: r.GetOtherLogs(), Loss: r.GetLoss()})
	}
	return all, nil
}

// EncodeResourceMode writes a mode.
func EncodeResourceMode(m txn.ResourceMode) gavelv1.ResourceMode {
	return gavelv1.ResourceMode(m + 1)
}

// DecodeResourceMode reads a mode.
func DecodeResourceMode(m gavelv1.ResourceMode) (txn.ResourceMode, error) {
	if m < gavelv1.ResourceMode_RESOURCE_MODE_NORMAL ||
		m > gavelv1.ResourceMode_RESOURCE_MODE_PAUSED {
		return 0, fmt.Errorf("mode must be one of RESOURCE_MODE_NORMAL, RESOURCE_MODE_DRAINING, "+
			"RESOURCE_MODE_PAUSED (got %s)", m)
	}
	return txn.ResourceMode(m - 1), nil
}
