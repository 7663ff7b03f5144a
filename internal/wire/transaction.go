package wire

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func states() words[txn.State, gavelv1.TransactionState] {
	return upTo[txn.State](0, gavelv1.TransactionState_TRANSACTION_STATE_CLOSED)
}

func outcomes() words[txn.Outcome, gavelv1.Outcome] {
	return upTo[txn.Outcome](gavelv1.Outcome_OUTCOME_UNKNOWN, gavelv1.Outcome_OUTCOME_FORGOTTEN)
}

func branchStates() words[txn.BranchState, gavelv1.BranchState] {
	return upTo[txn.BranchState](0, gavelv1.BranchState_BRANCH_STATE_HEURISTIC_HAZARD)
}

func plans() words[txn.Plan, gavelv1.Plan] {
	return upTo[txn.Plan](0, gavelv1.Plan_PLAN_DELEGATE)
}

func ackLevels() words[txn.AckLevel, gavelv1.AckLevel] {
	return upTo[txn.AckLevel](gavelv1.AckLevel_ACK_LEVEL_APPLIED,
		gavelv1.AckLevel_ACK_LEVEL_DECIDED)
}

// EncodePlan writes a plan.
func EncodePlan(p txn.Plan) gavelv1.Plan {
	return plans().toWire(p, gavelv1.Plan_PLAN_UNSPECIFIED)
}

// DecodePlan reads a plan; what it does not know is PlanUnset.
func DecodePlan(p gavelv1.Plan) txn.Plan { return plans().fromWire(p, txn.PlanUnset) }

// EncodeState writes a transaction's state.
func EncodeState(s txn.State) gavelv1.TransactionState {
	return states().toWire(s, gavelv1.TransactionState_TRANSACTION_STATE_UNSPECIFIED)
}

// DecodeState reads a transaction's state; what it does not know is StateUnknown.
func DecodeState(s gavelv1.TransactionState) txn.State {
	return states().fromWire(s, txn.StateUnknown)
}

// EncodeAckLevel writes an acknowledgement level.
func EncodeAckLevel(a txn.AckLevel) gavelv1.AckLevel {
	return ackLevels().toWire(a, gavelv1.AckLevel_ACK_LEVEL_APPLIED)
}

// DecodeAckLevel reads an acknowledgement level. What it does not know is the strongest of all,
// AckApplied.
func DecodeAckLevel(a gavelv1.AckLevel) txn.AckLevel {
	return ackLevels().fromWire(a, txn.AckApplied)
}

// MaxListResponse bounds the transactions on one page of a listing, in bytes, but for one that is
// larger by itself.
const MaxListResponse = 1 << 20

// EncodeResult writes what is known about a transaction.
func EncodeResult(r txn.Result) *gavelv1.Transaction {
	t := &gavelv1.Transaction{
		State:    EncodeState(r.State),
		Outcome:  outcomes().toWire(r.Outcome, gavelv1.Outcome_OUTCOME_UNKNOWN),
		Plan:     plans().toWire(r.Plan, gavelv1.Plan_PLAN_UNSPECIFIED),
		Label:    clean(r.Label),
		Age:      duration(r.Age),
		Branches: make([]*gavelv1.Branch, len(r.Branches)),
		Reason:   clean(r.Reason),
		Cause:    string(r.Cause),
		Sqlstate: r.SQLState,
		Resource: r.Resource,
		Closing:  encodeClosing(r.Closing),

		Principal:   clean(r.Principal),
		Delegate:    r.Delegate,
		LacksMarker: r.LacksMarker,
	}
	if !r.ID.IsZero() {
		t.TransactionId = r.ID.String()
	}
	for i, b := range r.Branches {
		t.Branches[i] = encodeStatus(b)
	}
	return t
}

// encodeClosing writes an operator's word. None is nil.
func encodeClosing(c txn.Closing) *gavelv1.Closing {
	if c == (txn.Closing{}) {
		return nil
	}
	return &gavelv1.Closing{Principal: clean(c.Principal), Reason: clean(c.Reason),
		Time: timestamppb.New(time.Unix(0, c.Wall))}
}

func decodeClosing(c *gavelv1.Closing) txn.Closing {
	if c == nil {
		return txn.Closing{}
	}
	return txn.Closing{Principal: c.GetPrincipal(), Reason: c.GetReason(),
		Wall: c.GetTime().AsTime().UnixNano()}
}

func encodeStatus(b txn.BranchStatus) *gavelv1.Branch {
	return &gavelv1.Branch{
		Failing: duration(b.Failing), NextAttempt: duration(b.NextAttempt),
		Branch:       uint32(b.Branch),
		Resource:     b.Resource,
		PreparedName: b.Name.String(),
		State:        branchStates().toWire(b.State, gavelv1.BranchState_BRANCH_STATE_UNSPECIFIED),
		Attempts:     uint32(b.Attempts),
		LastError:    clean(b.LastError),

		NeedsOperator: b.NeedsOperator,
		Released:      b.Released,
	}
}

// DecodeResult reads what is known about a transaction. An outcome that it does not know is
// OutcomeUnknown; a nil transaction is an error, because silence is not an answer.
func DecodeResult(t *gavelv1.Transaction) (txn.Result, error) {
	if t == nil {
		return txn.Result{}, fmt.Errorf("wire: the answer has no transaction")
	}
	id, err := txn.ParseID(t.GetTransactionId())
	if err != nil {
		return txn.Result{}, fmt.Errorf("wire: transaction: %w", err)
	}
	r := txn.Result{
		ID:       id,
		State:    DecodeState(t.GetState()),
		Outcome:  outcomes().fromWire(t.GetOutcome(), txn.OutcomeUnknown),
		Plan:     plans().fromWire(t.GetPlan(), txn.PlanUnset),
		Label:    t.GetLabel(),
		Age:      t.GetAge().AsDuration(),
		Reason:   t.GetReason(),
		Cause:    txn.Cause(t.GetCause()),
		SQLState: t.GetSqlstate(),
		Resource: t.GetResource(),
		Closing:  decodeClosing(t.GetClosing()),

		Principal:   t.GetPrincipal(),
		Delegate:    t.GetDelegate(),
		LacksMarker: t.GetLacksMarker(),
	}
	for _, b := range t.GetBranches() {
		s, err := decodeStatus(b)
		if err != nil {
			return txn.Result{}, err
		}
		r.Branches = append(r.Branches, s)
	}
	return r, nil
}

func decodeStatus(b *gavelv1.Branch) (txn.BranchStatus, error) {
	e, err := decodeEnlisted(b)
	if err != nil {
		return txn.BranchStatus{}, err
	}
	return txn.BranchStatus{
		Branch:    e.Branch,
		Resource:  e.Resource,
		Name:      e.Name,
		State:     branchStates().fromWire(b.GetState(), txn.BranchUnknown),
		Attempts:  int(b.GetAttempts()),
		LastError: b.GetLastError(),

		NeedsOperator: b.GetNeedsOperator(),
		Released:      b.GetReleased(),
		Failing:       b.GetFailing().AsDuration(),
		NextAttempt:   b.GetNextAttempt().AsDuration(),
	}, nil
}

// EncodeEnlisted writes the branches of a transaction that nobody has prepared yet.
func EncodeEnlisted(branches []txn.Enlisted) []*gavelv1.Branch {
	out := make([]*gavelv1.Branch, len(branches))
	for i, b := range branches {
		out[i] = &gavelv1.Branch{
			Branch:       uint32(b.Branch),
			Resource:     b.Resource,
			PreparedName: b.Name.String(),
			State:        gavelv1.BranchState_BRANCH_STATE_ENLISTED,
			At:           EncodeEvidence(b.At),
			Owner:        encodeOwner(b.Owner),
			ReadOnly:     b.ReadOnly,
			Kind:         clean(b.Kind),

			MayStayAttached: b.MayStayAttached,
			MayDelegate:     b.MayDelegate,
			ShouldDelegate:  b.ShouldDelegate,
		}
	}
	return out
}

// DecodeEnlisted reads the branches of a transaction. Each must carry a prepared name that is
// its own: a client that prepared under another one would make a branch that nobody commits.
func DecodeEnlisted(branches []*gavelv1.Branch) ([]txn.Enlisted, error) {
	out := make([]txn.Enlisted, len(branches))
	for i, b := range branches {
		e, err := decodeEnlisted(b)
		if err != nil {
			return nil, err
		}
		out[i] = e
	}
	return out, nil
}

func decodeEnlisted(b *gavelv1.Branch) (txn.Enlisted, error) {
	name, err := txn.ParseName(b.GetPreparedName())
	if err != nil {
		return txn.Enlisted{}, fmt.Errorf("wire: branch %d: %w", b.GetBranch(), err)
	}
	if uint32(name.Branch) != b.GetBranch() {
		return txn.Enlisted{}, fmt.Errorf("wire: branch %d has the name %s of another branch",
			b.GetBranch(), name)
	}
	return txn.Enlisted{Branch: name.Branch, Resource: b.GetResource(), Name: name,
		At: DecodeEvidence(b.GetAt()), Owner: decodeOwner(b.GetOwner()),
		ReadOnly: b.GetReadOnly(), MayStayAttached: b.GetMayStayAttached(), Kind: b.GetKind(),
		MayDelegate: b.GetMayDelegate(), ShouldDelegate: b.GetShouldDelegate()}, nil
}

// EncodeGrant writes a grant. The result is nil if g is nil.
func EncodeGrant(g *txn.Grant) *gavelv1.Grant {
	if g == nil {
		return nil
	}
	return &gavelv1.Grant{Decision: txn.AppendDecision(nil, g.Votes), At: EncodeEvidence(g.At)}
}

// DecodeGrant reads a grant. The result is nil if g is nil. An error wraps txn.ErrDecision.
func DecodeGrant(g *gavelv1.Grant) (*txn.Grant, error) {
	if g == nil {
		return nil, nil
	}
	votes, err := txn.ParseDecision(g.GetDecision())
	if err != nil {
		return nil, fmt.Errorf("wire: grant: %w", err)
	}
	return &txn.Grant{Votes: votes, At: DecodeEvidence(g.GetAt())}, nil
}

// DecodeDelegate reads which of the branches is the delegate; 0 is none. One that is none of them
// is an error: a client that took it for none would prepare the delegate, which nobody asks then.
func DecodeDelegate(no uint32, branches []txn.Enlisted) (txn.BranchNo, error) {
	is := func(b txn.Enlisted) bool { return uint32(b.Branch) == no }
	if no != 0 && !slices.ContainsFunc(branches, is) {
		return 0, fmt.Errorf("wire: the delegate is branch %d, which does not exist", no)
	}
	return txn.BranchNo(no), nil
}

// EncodeBranchVotes writes the votes of a commit.
func EncodeBranchVotes(votes []txn.BranchVote) []*gavelv1.BranchVote {
	out := make([]*gavelv1.BranchVote, len(votes))
	for i, v := range votes {
		out[i] = &gavelv1.BranchVote{
			Branch:   uint32(v.Branch),
			Vote:     EncodeVote(v.Vote),
			Evidence: EncodeEvidence(v.Evidence),
			Reason:   clean(Cut(v.Reason, txn.MaxReasonLen)),
			Sqlstate: v.SQLState,

			Working: duration(v.Working), Preparing: duration(v.Preparing),
			Right: v.Right, Mark: v.Mark,
		}
	}
	return out
}

// DecodeBranchVotes reads the votes of a commit. It checks nothing but that branch numbers fit;
// that is the server's work.
func DecodeBranchVotes(votes []*gavelv1.BranchVote) ([]txn.BranchVote, error) {
	out := make([]txn.BranchVote, len(votes))
	for i, v := range votes {
		no := txn.BranchNo(v.GetBranch())
		if uint32(no) != v.GetBranch() {
			return nil, fmt.Errorf("wire: branch numbers must be at most 65535 (got %d)",
				v.GetBranch())
		}
		out[i] = txn.BranchVote{
			Branch:   no,
			Vote:     DecodeVote(v.GetVote()),
			Evidence: DecodeEvidence(v.GetEvidence()),
			Reason:   Cut(v.GetReason(), txn.MaxReasonLen),
			SQLState: v.GetSqlstate(),
			Working:  v.GetWorking().AsDuration(), Preparing: v.GetPreparing().AsDuration(),
			Right: v.GetRight(), Mark: v.GetMark(),
		}
	}
	return out, nil
}

// clean makes a text safe for a protobuf string, which must be UTF-8: database errors in other
// encodings would otherwise make the whole answer impossible to send.
func clean(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
