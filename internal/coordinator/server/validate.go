package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// MaxBodyLen limits the body that accompanies an idempotency key, in bytes. A client with a larger
// body sends its hash.
const MaxBodyLen = 4096

// invalidField returns the refusal for an invalid field. Its text states that nothing was changed.
func invalidField(field, format string, args ...any) error {
	return txn.Refusef(txn.ReasonInvalid, field, format, args...)
}

func (s *Server) beginRequest(r *gavelv1.BeginTransactionRequest) (txn.BeginRequest, error) {
	var none txn.BeginRequest
	if err := checkResources(r.GetResources()); err != nil {
		return none, err
	}
	if d := r.GetDelegate(); d != "" && !slices.Contains(r.GetResources(), d) {
		return none, invalidField("delegate",
			"must be one of the transaction's resources (got %.64q)", d)
	}
	timeout, err := parseDuration("timeout", r.GetTimeout(), s.options.MaxTimeout)
	if err != nil {
		return none, err
	}
	if err := checkClient(r.GetClient()); err != nil {
		return none, err
	}
	if err := checkLabel(r.GetLabel()); err != nil {
		return none, err
	}
	if n := len(r.GetIdempotencyKey()); n > txn.MaxKeyLen {
		return none, tooLong("idempotency_key", n, txn.MaxKeyLen)
	}
	if n := len(r.GetBody()); n > MaxBodyLen {
		return none, tooLong("body", n, MaxBodyLen)
	}
	if len(r.GetBody()) > 0 && r.GetIdempotencyKey() == "" {
		return none, invalidField("body", "must be empty without an idempotency_key")
	}
	return txn.BeginRequest{
		Resources: r.GetResources(), Timeout: timeout, Label: r.GetLabel(),
		Key: r.GetIdempotencyKey(), Body: r.GetBody(), Delegate: r.GetDelegate(),
		Ahead: r.GetAhead(),
	}, nil
}

func enlistRequest(r *gavelv1.EnlistBranchRequest) (txn.BeginRequest, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return txn.BeginRequest{}, err
	}
	if len(r.GetResources()) == 0 {
		return txn.BeginRequest{}, invalidField("resources", "must name at least one resource")
	}
	if err := checkResources(r.GetResources()); err != nil {
		return txn.BeginRequest{}, err
	}
	if n := len(r.GetPart()); n > txn.MaxPartLen {
		return txn.BeginRequest{}, tooLong("part", n, txn.MaxPartLen)
	}
	attached, err := parseAttached(r.GetAttached())
	if err != nil {
		return txn.BeginRequest{}, err
	}
	return txn.BeginRequest{
		ID: id, Resources: r.GetResources(), Delegate: r.GetDelegate(), Part: r.GetPart(),
		Preparing: r.GetPreparing(), Attached: attached,
	}, nil
}

func (s *Server) commitRequest(r *gavelv1.CommitTransactionRequest) (txn.CommitRequest, error) {
	var none txn.CommitRequest
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return none, err
	}
	if err := checkVotes(r.GetVotes()); err != nil {
		return none, err
	}
	votes, err := wire.DecodeBranchVotes(r.GetVotes())
	if err != nil {
		return none, invalidField("votes", "%v", err)
	}
	if _, known := gavelv1.AckLevel_name[int32(r.GetAckLevel())]; !known {
		return none, invalidField("ack_level", "must be one of the values of AckLevel (got %d)",
			r.GetAckLevel())
	}
	wait, err := parseDuration("wait", r.GetWait(), s.options.MaxWait)
	if err != nil {
		return none, err
	}
	if _, known := gavelv1.Plan_name[int32(r.GetPlan())]; !known {
		return none, invalidField("plan", "must be one of the values of Plan (got %d)", r.GetPlan())
	}
	attached, err := parseAttached(r.GetAttached())
	if err != nil {
		return none, err
	}
	if r.GetDelegate() > txn.MaxBranches {
		return none, invalidField("delegate", "must be at most %d (got %d)", txn.MaxBranches,
			r.GetDelegate())
	}
	return txn.CommitRequest{
		ID: id, Votes: votes, Ack: wire.DecodeAckLevel(r.GetAckLevel()), Wait: wait,
		Intent: r.GetIntent(), Plan: wire.DecodePlan(r.GetPlan()), Complete: r.GetComplete(),
		GroupSize: r.GetGroupSize(), Attached: attached, Delegate: txn.BranchNo(r.GetDelegate()),
	}, nil
}

func parseAttached(numbers []uint32) (branches []txn.BranchNo, err error) {
	if len(numbers) > txn.MaxBranches {
		return nil, invalidField("attached", "must have at most %d branches (got %d)",
			txn.MaxBranches, len(numbers))
	}
	for _, no := range numbers {
		if no < 1 || no > txn.MaxBranches {
			return nil, invalidField("attached", "a branch must be between 1 and %d (got %d)",
				txn.MaxBranches, no)
		}
		branches = append(branches, txn.BranchNo(no))
	}
	return branches, nil
}

func (s *Server) listRequest(r *gavelv1.ListTransactionsRequest) (txn.ListRequest, error) {
	req, err := parseFilter(r)
	if err != nil {
		return req, err
	}
	req.Finished, req.Limit = r.GetFinished(), int(r.GetPageSize())
	if req.Limit < 0 || req.Limit > txn.MaxListLimit {
		return req, invalidField("page_size", "must be between 0 and %d (got %d)", txn.MaxListLimit,
			req.Limit)
	}
	req.Limit = cmp.Or(req.Limit, txn.DefaultListLimit)
	if token := r.GetPageToken(); token != "" {
		if req.After, err = txn.ParseID(token); err != nil {
			return req, invalidField("page_token",
				"must be the next_page_token of an earlier answer")
		}
	}
	return req, nil
}

// selector has the filter fields that list and watch requests share.
type selector interface {
	GetStates() []gavelv1.TransactionState
	GetOlderThan() *durationpb.Duration
	GetResource() string
	GetLabel() string
}

func parseFilter(r selector) (txn.ListRequest, error) {
	older, err := parseDuration("older_than", r.GetOlderThan(), 1<<63-1)
	if err != nil {
		return txn.ListRequest{}, err
	}
	req := txn.ListRequest{OlderThan: older, Resource: r.GetResource(), Label: r.GetLabel()}
	if req.Resource != "" {
		if err := checkResources([]string{req.Resource}); err != nil {
			return req, err
		}
	}
	if err := checkLabel(req.Label); err != nil {
		return req, err
	}
	if n := len(r.GetStates()); n > len(gavelv1.TransactionState_name) {
		return req, invalidField("states", "must name each state at most once (got %d states)", n)
	}
	for i, state := range r.GetStates() {
		known := wire.DecodeState(state)
		if known == txn.StateUnknown {
			return req, invalidField(fmt.Sprintf("states[%d]", i), "must be one of the values of "+
				"TransactionState (got %d)", state)
		}
		req.States = append(req.States, known)
	}
	return req, nil
}

func parseID(s string) (txn.ID, error) {
	id, err := txn.ParseID(s)
	if err != nil {
		return txn.ID{}, invalidField("transaction_id", "%v", err)
	}
	return id, nil
}

func tooLong(field string, n, limit int) error {
	return invalidField(field, "must be at most %d bytes (got %d)", limit, n)
}

// checkLabel keeps labels printable, since they reach terminals and server logs.
func checkLabel(label string) error {
	if len(label) > txn.MaxLabelLen {
		return tooLong("label", len(label), txn.MaxLabelLen)
	}
	for i, r := range label {
		if !txn.IsPrintable(r) {
			return invalidField("label",
				"must contain only printable characters (got %U at byte %d)", r, i)
		}
	}
	return nil
}

func checkResources(names []string) error {
	if len(names) > txn.MaxBranches {
		return txn.Refusef(txn.ReasonTooMany, "resources",
			"must name at most %d resources (got %d)", txn.MaxBranches, len(names))
	}
	for i, name := range names {
		if !wire.IsResourceName(name) {
			return invalidField(fmt.Sprintf("resources[%d]", i),
				"must be 1 to %d characters of [A-Za-z0-9_.-] (got %.64q)", txn.MaxResourceNameLen,
				name)
		}
	}
	return nil
}

// checkVotes rejects ambiguous input, such as a duplicate or unspecified vote. The coordinator
// checks whether the branch exists and whether it is the delegate.
func checkVotes(votes []*gavelv1.BranchVote) error {
	if len(votes) > txn.MaxBranches {
		return txn.Refusef(txn.ReasonTooMany, "votes",
			"must have at most %d votes (got %d)", txn.MaxBranches, len(votes))
	}
	seen := make(map[uint32]bool, len(votes))
	for i, v := range votes {
		field := func(name string) string { return fmt.Sprintf("votes[%d].%s", i, name) }
		_, known := gavelv1.Vote_name[int32(v.GetVote())]
		switch {
		case v.GetBranch() == 0 || v.GetBranch() > 1<<16-1:
			return invalidField(field("branch"), "must be between 1 and 65535 (got %d)",
				v.GetBranch())
		case seen[v.GetBranch()]:
			return invalidField(field("branch"), "must be different for each vote (got %d twice)",
				v.GetBranch())
		case v.GetVote() == gavelv1.Vote_VOTE_UNSPECIFIED || !known:
			return invalidField(field("vote"), "must be one of the values of Vote (got %d)",
				v.GetVote())
		case !validSQLState(v.GetSqlstate()):
			return invalidField(field("sqlstate"),
				"must be 5 characters of [0-9A-Z] (got %.16q)", v.GetSqlstate())
		}
		seen[v.GetBranch()] = true
	}
	return nil
}

func validSQLState(s string) bool {
	const letters = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	return s == "" || len(s) == 5 && strings.Trim(s, letters) == ""
}

// parseDuration returns 0, meaning the default, for a missing duration.
func parseDuration(
	field string, d *durationpb.Duration, limit time.Duration,
) (time.Duration, error) {
	if d == nil {
		return 0, nil
	}
	if err := d.CheckValid(); err != nil {
		return 0, invalidField(field, "must be a valid duration: %v", err)
	}
	v := d.AsDuration()
	if v < 0 || v > limit {
		return 0, invalidField(field, "must be between 0s and %v (got %v)", limit, v)
	}
	return v, nil
}
