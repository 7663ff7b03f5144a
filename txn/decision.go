package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrDecision is wrapped by the error for a marker that holds no valid decision.
var ErrDecision = errors.New("txn: not a decision")

// decisionVersion is the first byte of every decision.
const decisionVersion = 1

// AppendDecision appends the content of a marker to b. A marker has the votes and evidence of all
// branches except the delegate. Each vote needs at most about 50 bytes. AppendDecision panics if a
// vote is neither Yes nor ReadOnly.
func AppendDecision(b []byte, votes []BranchVote) []byte {
	b = append(b, decisionVersion)
	b = binary.AppendUvarint(b, uint64(len(votes)))
	for _, v := range votes {
		if v.Vote != VoteYes && v.Vote != VoteReadOnly {
			panic(fmt.Sprintf("txn: a decision to commit must not hold a vote of %s", v.Vote))
		}
		b = appendVote(b, v)
	}
	return b
}

// appendVote appends a vote with its evidence to b.
func appendVote(b []byte, v BranchVote) []byte {
	e := v.Evidence
	for _, n := range []uint64{uint64(v.Branch), uint64(v.Vote), e.System,
		uint64(e.Database), uint64(e.Timeline), e.LSN, e.XID} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// ParseDecision is the inverse of [AppendDecision]. The votes share no memory with b. An error
// wraps [ErrDecision]; nothing is then known about the transaction.
func ParseDecision(b []byte) ([]BranchVote, error) {
	r := reader{rest: b, is: ErrDecision}
	if version := r.next(1<<8 - 1); r.err == nil && version != decisionVersion {
		return nil, fmt.Errorf("%w: version %d", ErrDecision, version)
	}
	n := r.next(MaxBranches)
	votes := make([]BranchVote, 0, n)
	for range n {
		v := r.vote()
		if r.err == nil && (v.Branch == 0 || v.Vote != VoteYes && v.Vote != VoteReadOnly) {
			return nil, fmt.Errorf("%w: a vote of %s by branch %d", ErrDecision, v.Vote, v.Branch)
		}
		votes = append(votes, v)
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	return votes, nil
}

// reader reads numbers until the first one that cannot be.
type reader struct {
	rest []byte
	err  error
	// is the error that err wraps.
	is error
}

func (r *reader) next(limit uint64) uint64 {
	n, size := binary.Uvarint(r.rest)
	switch {
	case r.err != nil:
		return 0
	case size <= 0 || n > limit:
		r.err = fmt.Errorf("%w: the %d bytes before its end are not a number of at most %d", r.is,
			len(r.rest), limit)
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

// vote reads a vote with its evidence.
func (r *reader) vote() BranchVote {
	v := BranchVote{Branch: BranchNo(r.next(MaxBranches)), Vote: Vote(r.next(1<<8 - 1))}
	v.Evidence.System = r.next(1<<64 - 1)
	v.Evidence.Database = uint32(r.next(1<<32 - 1))
	v.Evidence.Timeline = uint32(r.next(1<<32 - 1))
	v.Evidence.LSN = r.next(1<<64 - 1)
	v.Evidence.XID = r.next(1<<64 - 1)
	return v
}

// end returns the error so far, or one about bytes that are left.
func (r *reader) end() error {
	if r.err == nil && len(r.rest) > 0 {
		r.err = fmt.Errorf("%w: %d bytes follow the end", r.is, len(r.rest))
	}
	return r.err
}
