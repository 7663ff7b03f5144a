package wire

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// words pairs the values of one of gavel's types with those of an enum of the wire. Both count in
// the same order, the type from 0 and the enum from first to last. A test compares their names.
type words[W ~uint8, P ~int32] struct{ first, last P }

func upTo[W ~uint8, P ~int32](first, last P) words[W, P] { return words[W, P]{first, last} }

func (t words[W, P]) toWire(w W, unknown P) P {
	if p := t.first + P(w); p <= t.last {
		return p
	}
	return unknown
}

func (t words[W, P]) fromWire(p P, unknown W) W {
	if t.first <= p && p <= t.last {
		return W(p - t.first)
	}
	return unknown
}

func votes() words[txn.Vote, gavelv1.Vote] {
	return upTo[txn.Vote](gavelv1.Vote_VOTE_UNKNOWN, gavelv1.Vote_VOTE_COMMITTED)
}

// EncodeVote writes a vote.
func EncodeVote(v txn.Vote) gavelv1.Vote {
	return votes().toWire(v, gavelv1.Vote_VOTE_UNKNOWN)
}

// DecodeVote reads a vote; what it does not know is VoteUnknown.
func DecodeVote(v gavelv1.Vote) txn.Vote { return votes().fromWire(v, txn.VoteUnknown) }

// EncodeIdentity writes an identity. The zero one is nil.
func EncodeIdentity(i txn.Identity) *gavelv1.Identity {
	if i.IsZero() {
		return nil
	}
	return &gavelv1.Identity{System: i.System, Database: i.Database}
}

// DecodeIdentity reads an identity.
func DecodeIdentity(i *gavelv1.Identity) txn.Identity {
	return txn.Identity{System: i.GetSystem(), Database: i.GetDatabase()}
}

// EncodePosition writes a position. The zero one is nil.
func EncodePosition(p txn.Position) *gavelv1.Position {
	if p == (txn.Position{}) {
		return nil
	}
	return &gavelv1.Position{Timeline: p.Timeline, Lsn: p.LSN}
}

// DecodePosition reads a position.
func DecodePosition(p *gavelv1.Position) txn.Position {
	return txn.Position{Timeline: p.GetTimeline(), LSN: p.GetLsn()}
}

// EncodeEvidence writes evidence. The zero Evidence, "none", is nil.
func EncodeEvidence(e txn.Evidence) *gavelv1.Evidence {
	if e.IsZero() {
		return nil
	}
	return &gavelv1.Evidence{
		Identity: EncodeIdentity(e.Identity),
		Position: EncodePosition(e.Position),
		Xid:      e.XID,
	}
}

// DecodeEvidence reads evidence.
func DecodeEvidence(e *gavelv1.Evidence) txn.Evidence {
	return txn.Evidence{
		Identity: DecodeIdentity(e.GetIdentity()),
		Position: DecodePosition(e.GetPosition()),
		XID:      e.GetXid(),
	}
}

// duration leaves zero out, so that "not given" and "the default" are one thing on the wire too.
func duration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// IsResourceName says whether a resource may have the name.
func IsResourceName(s string) bool {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"
	return s != "" && len(s) <= txn.MaxResourceNameLen && strings.Trim(s, letters) == ""
}

// Cut shortens s to at most limit bytes without splitting a character.
func Cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && s[limit]&0xc0 == 0x80 {
		limit--
	}
	return s[:limit]
}

// encodeOwner writes who must own a branch; one that asks nothing is left out.
func encodeOwner(o txn.Owner) *gavelv1.Owner {
	if o == (txn.Owner{}) {
		return nil
	}
	return &gavelv1.Owner{Role: clean(o.Role), Finisher: clean(o.Finisher), Right: o.Right}
}

// decodeOwner reads who must own a branch.
func decodeOwner(o *gavelv1.Owner) txn.Owner {
	return txn.Owner{Role: o.GetRole(), Finisher: o.GetFinisher(), Right: o.GetRight()}
}
