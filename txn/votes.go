package txn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// ErrVotes is wrapped by the error for bytes that hold no valid votes.
var ErrVotes = errors.New("txn: not votes")

// MaxVotesLen is the maximum number of bytes that [AppendVotes] writes. In base 64, the result
// stays below 8 KiB, a common limit for headers and trailers.
const MaxVotesLen = 6 << 10

const (
	// votesVersion is the first byte of all votes.
	votesVersion = 1
	// maxReasons bounds the reasons of all votes together, in bytes. Those that come too late are
	// left out.
	maxReasons = 4 * MaxReasonLen
	// maxStateLen is the length of an SQLSTATE.
	maxStateLen = 5
)

// AppendVotes appends a transaction's votes to b, with their evidence, reasons and error codes. A
// called process returns its votes to the committing process in this format. An empty list is
// valid. AppendVotes panics if there are more than [MaxBranches] votes.
func AppendVotes(b []byte, id ID, votes []BranchVote) []byte {
	if len(votes) > MaxBranches {
		panic(fmt.Sprintf("txn: %d votes exceed the limit of a transaction", len(votes)))
	}
	b = append(append(b, votesVersion), id[:]...)
	b = binary.AppendUvarint(b, uint64(len(votes)))
	room := maxReasons
	for _, v := range votes {
		b = appendVote(b, v)
		reason := cut(v.Reason, min(room, MaxReasonLen))
		room -= len(reason)
		b = appendText(b, reason)
		b = appendText(b, cut(v.SQLState, maxStateLen))
	}
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// cut is the beginning of s, in whole characters.
func cut(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit]
	}
	return strings.ToValidUTF8(s, "")
}

// ParseVotes is the inverse of [AppendVotes]. The result shares no memory with b, and has at most
// one vote for each branch. An error wraps [ErrVotes], and leaves the state of every branch
// unknown. Votes of another transaction, for example from a cached response, are an error too.
func ParseVotes(b []byte, id ID) ([]BranchVote, error) {
	if len(b) > MaxVotesLen {
		return nil, fmt.Errorf("%w: must be at most %d bytes (got %d)", ErrVotes, MaxVotesLen,
			len(b))
	}
	r := reader{rest: b, is: ErrVotes}
	if version := r.next(1<<8 - 1); r.err == nil && version != votesVersion {
		return nil, fmt.Errorf("%w: version %d", ErrVotes, version)
	}
	if r.err == nil && !bytes.HasPrefix(r.rest, id[:]) {
		return nil, fmt.Errorf("%w: the votes belong to another transaction than %s", ErrVotes, id)
	}
	r.rest = r.rest[min(len(id), len(r.rest)):]
	n := r.next(MaxBranches)
	votes := make([]BranchVote, 0, n)
	var seen [MaxBranches + 1]bool
	for range n {
		v := r.vote()
		v.Reason, v.SQLState = r.text(MaxReasonLen), r.text(maxStateLen)
		if r.err != nil {
			return nil, r.err
		}
		if v.Branch == 0 || v.Vote > VoteReadOnly || seen[v.Branch] {
			return nil, fmt.Errorf("%w: a vote of %s by branch %d", ErrVotes, v.Vote, v.Branch)
		}
		seen[v.Branch] = true
		votes = append(votes, v)
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	return votes, nil
}

// text reads a text. What is no character in it is left out.
func (r *reader) text(limit uint64) string {
	n := r.next(limit)
	if r.err == nil && n > uint64(len(r.rest)) {
		r.err = fmt.Errorf("%w: %d bytes remain for a text of %d", r.is, len(r.rest), n)
	}
	if r.err != nil {
		return ""
	}
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return strings.ToValidUTF8(s, "")
}
