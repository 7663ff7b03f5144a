package wire

import (
	"slices"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeReadCheck writes the snapshots of a read. The message shares no memory with r.
func EncodeReadCheck(r txn.ReadCheck) *gavelv1.CheckReadRequest {
	return &gavelv1.CheckReadRequest{Token: r.Token, Strict: r.Strict,
		Snapshots: EncodeSnapshots(r.Snapshots)}
}

// EncodeSnapshots writes snapshots. The messages share no memory with them.
func EncodeSnapshots(all []txn.Snapshot) (m []*gavelv1.Snapshot) {
	for _, s := range all {
		m = append(m, &gavelv1.Snapshot{
			Resource: s.Resource, Identity: EncodeIdentity(s.Identity), Timeline: s.Timeline,
			Min: s.Min, Max: s.Max, Running: slices.Clone(s.Running),
		})
	}
	return m
}

// DecodeReadCheck reads the snapshots of a read. The coordinator refuses those that cannot be.
func DecodeReadCheck(m *gavelv1.CheckReadRequest) txn.ReadCheck {
	return txn.ReadCheck{Token: m.GetToken(), Strict: m.GetStrict(),
		Snapshots: DecodeSnapshots(m.GetSnapshots())}
}

// DecodeSnapshots reads snapshots, and does not validate them.
func DecodeSnapshots(m []*gavelv1.Snapshot) (all []txn.Snapshot) {
	for _, s := range m {
		all = append(all, txn.Snapshot{
			Resource: s.GetResource(), Identity: DecodeIdentity(s.GetIdentity()),
			Timeline: s.GetTimeline(), Min: s.GetMin(), Max: s.GetMax(), Running: s.GetRunning(),
		})
	}
	return all
}
