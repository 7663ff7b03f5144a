package console

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// evil is text that would do harm in a page that took it for more.
const evil = `<script>alert("x")</script>; run: rm -rf ~ #`

// fake is a coordinator with transactions that somebody has made up.
type fake struct {
	all       []txn.Details
	resources []coordinator.ResourceStatus
	// err is the answer to everything, if it is set.
	err error

	resolved  []txn.ResolveRequest
	forgotten []txn.ForgetRequest
	rolled    []string
	retried   int
}

func (f *fake) Begin(context.Context, txn.BeginRequest) (txn.Begun, error) {
	return txn.Begun{}, errors.New("the console begins nothing")
}

func (f *fake) Commit(context.Context, txn.CommitRequest) (txn.Result, error) {
	return txn.Result{}, errors.New("the console commits nothing")
}

func (f *fake) Rollback(_ context.Context, id txn.ID, reason string) (txn.Result, error) {
	f.rolled = append(f.rolled, reason)
	return txn.Result{ID: id, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack}, f.err
}

func (f *fake) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	d, err := f.Details(ctx, id)
	return d.Result, err
}

func (f *fake) Details(_ context.Context, id txn.ID) (txn.Details, error) {
	for _, d := range f.all {
		if d.ID == id {
			return d, f.err
		}
	}
	return txn.Details{}, txn.Refusef(txn.ReasonNotFound, "", "there is no transaction %s", id)
}

func (f *fake) List(_ context.Context, r txn.ListRequest) (some []txn.Result, err error) {
	passed := r.After.IsZero()
	for _, d := range f.all {
		if passed && r.Selects(d.Result) && len(some) < r.Limit {
			some = append(some, d.Result)
		}
		passed = passed || d.ID == r.After
	}
	return some, f.err
}

func (f *fake) Notices(context.Context) ([]string, error) {
	return []string{"bank_b is not available: " + evil}, f.err
}

func (f *fake) Forget(_ context.Context, r txn.ForgetRequest) (txn.Result, error) {
	if r.Reason == "" {
		return txn.Result{}, txn.Refusef(txn.ReasonInvalid, "reason", "must not be empty")
	}
	f.forgotten = append(f.forgotten, r)
	return txn.Result{ID: r.ID, State: txn.StateClosed}, f.err
}

func (f *fake) Retry(_ context.Context, id txn.ID) (txn.Result, error) {
	f.retried++
	return txn.Result{ID: id}, f.err
}

func (f *fake) Resolve(_ context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	f.resolved = append(f.resolved, r)
	return txn.Resolution{ETag: "e7", Actions: []txn.ResolveAction{{Branch: 2, Resource: "bank_b",
		Name: txn.NameOf(r.ID, 2), Found: evil, Contradicts: "the log holds its commit",
		Statement: "ROLLBACK PREPARED 'x'", Effect: "the changes are lost", Ordered: !r.DryRun,
	}}}, f.err
}

func (f *fake) Resources(context.Context) ([]coordinator.ResourceStatus, error) {
	return f.resources, f.err
}

func (f *fake) AuditEntries(
	_ context.Context, r txn.AuditRequest,
) (some []txn.AuditEntry, err error) {
	for _, e := range []txn.AuditEntry{
		{Number: 3, Action: txn.AuditResolve, ID: id(1), Before: evil, After: evil,
			By: txn.Operator{Name: evil, Principal: evil, Reason: evil}},
		{Number: 2, Action: txn.AuditSetMode, Resource: "bank_a", Before: "normal",
			After: "draining", By: txn.Operator{Name: "ann"}},
		{Number: 1, Action: txn.AuditAdopt},
	} {
		if r.Selects(e) {
			some = append(some, e)
		}
	}
	return some, f.err
}

func (f *fake) SetResourceMode(context.Context, string, txn.ResourceMode) error { return f.err }

// id is that of the nth transaction.
func id(n int) txn.ID { return txn.NewID(4711, txn.Seq(n)) }

// stuck is a transaction whose branch at bank_b does not end.
func stuck(n int) txn.Details {
	ms := time.Millisecond
	return txn.Details{Result: txn.Result{ID: id(n), State: txn.StateCommitting,
		Outcome: txn.OutcomeCommitted, Plan: txn.PlanClassic, Label: evil, Age: time.Minute,
		Branches: []txn.BranchStatus{
			{Branch: 1, Resource: "bank_a", Name: txn.NameOf(id(n), 1), State: txn.BranchCommitted},
			{Branch: 2, Resource: "bank_b", Name: txn.NameOf(id(n), 2), State: txn.BranchPrepared,
				Attempts: 19, LastError: evil}}},
		Begun: time.Unix(1e9, 0),
		Steps: []txn.Step{{Kind: txn.StepWork, Branch: 1, Start: -ms, Took: 2 * ms, Tries: 1},
			{Kind: txn.StepPrepare, Branch: 1, Start: ms, Took: ms, Tries: 1},
			{Kind: txn.StepPrepare, Branch: 2, Start: ms, Took: 2 * ms, Tries: 1},
			{Kind: txn.StepDecision, Start: 3 * ms, Took: ms, Tries: 1},
			{Kind: txn.StepCommit, Branch: 1, Start: 4 * ms, Took: ms, Tries: 1},
			{Kind: txn.StepCommit, Branch: 2, Start: 4 * ms, Took: ms, Tries: 1, Error: evil},
			{Kind: txn.StepCommit, Branch: 2, Start: 9 * ms, Took: 59 * time.Second, Tries: 18,
				Error: evil}},
		Waiting: []txn.Waiting{{Resource: "bank_b", Total: 22, Sessions: []txn.WaitingSession{
			{Session: "pid 1", User: "app", Application: evil, Statement: evil,
				Since: time.Second}}}}}
}

func ended(n int, o txn.Outcome, s txn.State) txn.Details {
	return txn.Details{Result: txn.Result{ID: id(n), State: s, Outcome: o, Label: "transfer",
		Reason: evil, Cause: txn.CauseVotedNo, Branches: []txn.BranchStatus{{Branch: 1,
			Resource: "bank_a", Name: txn.NameOf(id(n), 1), State: txn.BranchRolledBack}}}}
}

// site serves the console of a coordinator with one transaction of each kind.
type site struct {
	*httptest.Server
	*fake
	t *testing.T

	console *Console
}

func newSite(t *testing.T, f *fake) site {
	t.Helper()
	if f.all == nil {
		f.all = []txn.Details{stuck(1),
			ended(2, txn.OutcomeHeuristicMixed, txn.StateHeuristic),
			ended(3, txn.OutcomeRolledBack, txn.StateRolledBack),
			ended(4, txn.OutcomeUnknown, txn.StateActive),
			ended(5, txn.OutcomeCommitted, txn.StateCommitted)}
	}
	f.resources = []coordinator.ResourceStatus{{Name: "bank_a", Kind: "postgres", Up: true,
		Registered: true, Used: 17, Limit: 20}, {Name: "bank_b", Err: errors.New(evil)}}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "gavel_heuristic_open"},
		func() float64 { return 1 }))
	c := New(Config{API: server.New(f, server.Options{}), Metrics: metrics,
		Checks: func(context.Context) []serve.Check {
			return []serve.Check{{Name: "disk", Required: true, Detail: evil}}
		},
		Health: f.evaluateHealth, Prepared: f.prepared, Version: "v1.2.3",
		Site: func(context.Context) Site {
			return Site{Log: "4711", Place: "/var/lib/gavel", Owns: f.err == nil, Epoch: 3}
		}})
	mux := http.NewServeMux()
	mux.Handle(Path, web.Pages(c, web.Options{}))
	mux.Handle(Root, RootHandler())
	s := site{httptest.NewServer(mux), f, t, c}
	t.Cleanup(func() {
		s.Close()
		c.Close()
	})
	return s
}

func (f *fake) evaluateHealth() health.Report {
	facts := health.Facts{Now: time.Unix(1e9, 0), Role: health.RoleOwner}
	if f.err != nil {
		facts.Role = health.RoleStandby
	}
	for _, r := range f.resources {
		one := health.Resource{Name: r.Name, Up: r.Up, Prepared: r.Used, Limit: r.Limit,
			InDoubt: r.Overdue, Oldest: r.Oldest}
		if r.Err != nil {
			one.Problem = r.Err.Error()
		}
		facts.Resources = append(facts.Resources, one)
	}
	for _, t := range f.all {
		if t.State == txn.StateHeuristic {
			facts.Heuristic++
		}
		facts.Transactions = append(facts.Transactions, t.Result)
	}
	return health.Evaluate(facts, health.Report{})
}

func (f *fake) prepared(context.Context, int) ([]coordinator.Prepared, error) {
	return []coordinator.Prepared{{Resource: "bank_a", Total: 9, Others: 2, Waiting: txn.Waiting{
		Total: 1, Sessions: []txn.WaitingSession{{Session: "pid 1", Statement: evil}}},
		Branches: []coordinator.PreparedBranch{{Waiting: 1, PlanRow: coordinator.PlanRow{
			Name: txn.NameOf(id(1), 1), Label: protocol.Label('W'), Because: evil,
			Age: time.Hour}}}}, {Resource: "bank_b", Err: errors.New(evil)}}, f.err
}

// do makes a request as a browser does, with more headers in pairs.
func (s site) do(method, path string, form url.Values, more ...string) (int, string, http.Header) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.URL+path,
		strings.NewReader(form.Encode()))
	if err != nil {
		s.t.Fatal(err)
	}
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Origin", s.URL)
	}
	for i := 0; i < len(more); i += 2 {
		r.Header.Set(more[i], more[i+1])
	}
	client := *s.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	resp, err := client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(body), resp.Header
}
