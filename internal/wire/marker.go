package wire

import (
	"fmt"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// MaxMarkers bounds the markers in one message. A listing goes on in further messages, and a
// removal in further calls: each stays well below the 64 KiB that a server accepts.
const MaxMarkers = 2000

// encodeMarkerVotes writes what a marker holds. Reasons are not of it.
func encodeMarkerVotes(votes []txn.BranchVote) []*gavelv1.MarkerVote {
	out := make([]*gavelv1.MarkerVote, len(votes))
	for i, v := range votes {
		out[i] = &gavelv1.MarkerVote{
			Branch:   uint32(v.Branch),
			Vote:     EncodeVote(v.Vote),
			Evidence: EncodeEvidence(v.Evidence),
		}
	}
	return out
}

// decodeMarkerVotes reads what a marker holds. Whatever no marker can hold is an error: the votes
// say which branches must be committed, and each of them must be understood.
func decodeMarkerVotes(votes []*gavelv1.MarkerVote) ([]txn.BranchVote, error) {
	if len(votes) > txn.MaxBranches {
		return nil, fmt.Errorf("wire: a marker must have at most %d votes (got %d)",
			txn.MaxBranches, len(votes))
	}
	var out []txn.BranchVote
	var seen [txn.MaxBranches + 1]bool
	for _, v := range votes {
		no, vote := v.GetBranch(), DecodeVote(v.GetVote())
		switch {
		case no == 0 || no > txn.MaxBranches:
			return nil, fmt.Errorf("wire: branch numbers of a marker must be between 1 and %d "+
				"(got %d)", txn.MaxBranches, no)
		case seen[no]:
			return nil, fmt.Errorf("wire: the marker has two votes of branch %d", no)
		case vote != txn.VoteYes && vote != txn.VoteReadOnly:
			return nil, fmt.Errorf("wire: the marker has a vote of branch %d that is not Yes: %d",
				no,
				v.GetVote())
		}
		seen[no] = true
		out = append(out, txn.BranchVote{
			Branch: txn.BranchNo(no), Vote: vote, Evidence: DecodeEvidence(v.GetEvidence()),
		})
	}
	return out, nil
}

// EncodeMarkers writes the transactions that have a marker. The result shares nothing with ids.
func EncodeMarkers(ids []txn.ID) [][]byte {
	out := make([][]byte, len(ids))
	all := make([]byte, 0, len(ids)*len(txn.ID{}))
	for i, id := range ids {
		start := len(all)
		all = append(all, id[:]...)
		out[i] = all[start:len(all):len(all)]
	}
	return out
}

// DecodeMarkers reads the transactions that have a marker, all of them of log and at most
// [MaxMarkers]. An error names the first that cannot be one, and spoils them all. The result shares
// nothing with markers.
func DecodeMarkers(markers [][]byte, log txn.LogID) ([]txn.ID, error) {
	if len(markers) > MaxMarkers {
		return nil, fmt.Errorf("wire: a message must have at most %d markers (got %d)", MaxMarkers,
			len(markers))
	}
	out := make([]txn.ID, len(markers))
	for i, m := range markers {
		if len(m) != len(out[i]) {
			return nil, fmt.Errorf("wire: marker %d must be %d bytes (got %d)", i, len(out[i]),
				len(m))
		}
		out[i] = txn.ID(m)
		if !out[i].Valid() || out[i].Log() != log {
			return nil, fmt.Errorf("wire: marker %d, %s, does not belong to log %s", i,
				out[i], log)
		}
	}
	return out, nil
}
