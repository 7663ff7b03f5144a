package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// actionPage is the body of the pages that show what an action would do, and what it has done.
type actionPage struct {
	txn.Details

	// Verb is the last part of the address: retry, resolve, rollback or forget.
	Verb string
	// Done: the action was carried out.
	Done bool
	// Command does the same in a terminal.
	Command string
	// Resolution is the answer of a resolve, or of its dry run.
	Resolution txn.Resolution
	// Commit and Branch are what a resolve was asked for. Chosen: it was asked for something.
	Commit, Chosen bool
	Branch         txn.BranchNo
}

// Link is the page of the transaction.
func (a actionPage) Link() string { return "/console/transactions/" + a.ID.String() }

// Contradicts reports whether an action contradicts the log.
func (a actionPage) Contradicts() bool {
	return slices.ContainsFunc(a.Resolution.Actions, func(x txn.ResolveAction) bool {
		return x.Contradicts != ""
	})
}

// Waits reports whether an action was not ordered yet.
func (a actionPage) Waits() bool {
	return slices.ContainsFunc(a.Resolution.Actions, func(x txn.ResolveAction) bool {
		return !x.Ordered
	})
}

// previewAction returns the page that shows an action before it is done. Of a transaction of a lost
// log only the branches are known, which a dry run shows.
func (c *Console) previewAction(r *http.Request, verb string) (actionPage, error) {
	d, err := c.fetchDetails(r)
	known := status.Code(err) != codes.FailedPrecondition && status.Code(err) != codes.NotFound
	if id, parseErr := parseID(r.PathValue("id")); parseErr == nil && verb == "resolve" && !known {
		d.ID, err = id, nil
	}
	words := []string{"gavel", "tx", verb, d.ID.String()}
	switch verb {
	case "retry", "rollback", "forget":
		words = append(words, "--reason", "why …")
	case "resolve":
		words = append(words, "--abort", "--dry-run")
	}
	return actionPage{Details: d, Verb: verb, Command: shellCommand(words...)}, err
}

// completedAction is the page about an action that was carried out. How the transaction stands now
// may not be known.
func (c *Console) completedAction(r *http.Request, verb string) actionPage {
	a, _ := c.previewAction(r, verb)
	a.ID, _ = parseID(r.PathValue("id"))
	a.Done = true
	return a
}

func (a actionPage) toView(title string) view {
	return view{Title: title, Section: "Transactions", Template: "act", Still: true, Body: a}
}

func (c *Console) previewRetry(r *http.Request) (view, error) {
	a, err := c.previewAction(r, "retry")
	return a.toView("Try again now"), err
}

const (
	// actionTimeout is how long a page waits for the effect of its action, and pollInterval the
	// pause between two polls.
	actionTimeout = 2 * time.Second
	pollInterval  = 50 * time.Millisecond
)

// submitRetry sends the messages of the waiting branches, and waits a moment for their answers.
func (c *Console) submitRetry(r *http.Request) (view, error) {
	id, err := parseID(r.PathValue("id"))
	if err != nil {
		return view{}, err
	}
	reason := r.PostFormValue("reason")
	if reason == "" {
		return view{}, missingReasonError()
	}
	resp, err := c.admin.RetryTransaction(r.Context(),
		&gavelv1.RetryTransactionRequest{TransactionId: id.String(),
			Operator: r.PostFormValue("operator"), Reason: reason})
	if err != nil {
		return view{}, err
	}
	before := map[uint32]uint32{}
	for _, b := range resp.GetTransaction().GetBranches() {
		before[b.GetBranch()] = b.GetAttempts()
	}
	a := actionPage{}
	pollUntil(r.Context(), func() bool {
		a, err = c.previewAction(r, "retry")
		return err != nil || !slices.ContainsFunc(a.Branches, func(b txn.BranchStatus) bool {
			return b.Pending() && b.Attempts <= int(before[uint32(b.Branch)])
		})
	})
	a.Done = true
	return a.toView("Tried again"), err
}

func pollUntil(ctx context.Context, isDone func() bool) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !isDone() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (c *Console) previewResolve(r *http.Request) (view, error) {
	a, err := c.previewAction(r, "resolve")
	if err != nil {
		return view{}, err
	}
	if r.FormValue("end") == "" {
		return a.toView("Force the end"), nil
	}
	return c.callResolve(r, a, &gavelv1.ResolveTransactionRequest{DryRun: true})
}

func (c *Console) submitResolve(r *http.Request) (view, error) {
	return c.callResolve(r, actionPage{}, &gavelv1.ResolveTransactionRequest{
		Etag: r.PostFormValue("etag"), ContradictLog: r.PostFormValue("contradict") != "",
		Reason: r.PostFormValue("reason"), Operator: r.PostFormValue("operator")})
}

// callResolve asks for the end of branches, or for what that would do. The form says which branches
// and which end.
func (c *Console) callResolve(
	r *http.Request, a actionPage, q *gavelv1.ResolveTransactionRequest,
) (view, error) {
	branch, err := strconv.ParseUint(r.FormValue("branch"), 10, 32)
	if err != nil && r.FormValue("branch") != "" {
		return view{}, wire.Status(txn.Refusef(txn.ReasonInvalid, "branch", "must be a number"))
	}
	q.TransactionId, q.Branch = r.PathValue("id"), uint32(branch)
	switch r.FormValue("end") {
	case "commit":
		q.End = gavelv1.BranchEnd_BRANCH_END_COMMITTED
	case "abort":
		q.End = gavelv1.BranchEnd_BRANCH_END_ROLLED_BACK
	}
	resp, err := c.admin.ResolveTransaction(r.Context(), q)
	if err != nil {
		return view{}, err
	}
	if !q.DryRun {
		a = c.completedAction(r, "resolve")
	}
	if a.Resolution, err = wire.DecodeResolution(resp); err != nil {
		return view{}, err
	}
	a.Chosen = true
	a.Commit, a.Branch = q.End == gavelv1.BranchEnd_BRANCH_END_COMMITTED, txn.BranchNo(branch)
	if a.Done {
		return a.toView("Ordered"), nil
	}
	a.Command = a.resolveCommand()
	return a.toView("Force the end"), nil
}

// resolveCommand is the command that does what a dry run has shown.
func (a actionPage) resolveCommand() string {
	words := []string{"gavel", "tx", "resolve", a.ID.String(), "--abort"}
	if a.Commit {
		words[4] = "--commit"
	}
	if a.Branch != 0 {
		words = append(words, "--branch", strconv.Itoa(int(a.Branch)))
	}
	words = append(words, "--etag", a.Resolution.ETag)
	if a.Contradicts() {
		words = append(words, "--contradict-log")
	}
	return shellCommand(append(words, "--reason", "why …")...)
}

func (c *Console) previewRollback(r *http.Request) (view, error) {
	a, err := c.previewAction(r, "rollback")
	return a.toView("Roll back"), err
}

func (c *Console) submitRollback(r *http.Request) (view, error) {
	reason := r.PostFormValue("reason")
	if reason == "" {
		return view{}, missingReasonError()
	}
	_, err := c.cfg.API.RollbackTransaction(r.Context(), &gavelv1.RollbackTransactionRequest{
		TransactionId: r.PathValue("id"), Operator: operatorName(r),
		Reason: reason + " (" + operatorName(r) + ", gavel console)"})
	if err != nil {
		return view{}, err
	}
	return c.completedAction(r, "rollback").toView("Rolled back"), nil
}

// operatorName is the name in the form, or else the client's address.
func operatorName(r *http.Request) string {
	return cmp.Or(r.PostFormValue("operator"), r.RemoteAddr)
}

func missingReasonError() error {
	return wire.Status(txn.Refusef(txn.ReasonInvalid, "reason", "must not be empty"))
}

func (c *Console) previewForget(r *http.Request) (view, error) {
	a, err := c.previewAction(r, "forget")
	return a.toView("Close"), err
}

func (c *Console) submitForget(r *http.Request) (view, error) {
	_, err := c.admin.ForgetTransaction(r.Context(), &gavelv1.ForgetTransactionRequest{
		TransactionId: r.PathValue("id"), Reason: r.PostFormValue("reason"),
		Operator: r.PostFormValue("operator")})
	if err != nil {
		return view{}, err
	}
	return c.completedAction(r, "forget").toView("Closed"), nil
}
