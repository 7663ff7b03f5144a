package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// pageSize is how many transactions a page lists.
const pageSize = 50

// listFilter selects transactions, as the fields of the filter do.
type listFilter struct {
	State, Older, Resource, Label string
	Finished                      bool
	// After continues after this transaction.
	After string
	// Size is how many are listed. Defaults to pageSize.
	Size int
}

func parseListFilter(q url.Values) listFilter {
	return listFilter{State: q.Get("state"), Older: strings.TrimSpace(q.Get("older")),
		Resource: q.Get("resource"), Label: q.Get("label"), Finished: q.Get("ended") != "",
		After: q.Get("after")}
}

// pageURL is the address of the page with this list.
func (l listFilter) pageURL() string {
	q := url.Values{}
	for name, value := range map[string]string{"state": l.State, "older": l.Older,
		"resource": l.Resource, "label": l.Label, "after": l.After} {
		if value != "" {
			q.Set(name, value)
		}
	}
	if l.Finished {
		q.Set("ended", "1")
	}
	if len(q) == 0 {
		return "/console/transactions"
	}
	return "/console/transactions?" + q.Encode()
}

// Filtered reports whether some transactions are not selected.
func (l listFilter) Filtered() bool {
	return l.State != "" || l.Older != "" || l.Resource != "" || l.Label != ""
}

// Command lists the same in a terminal.
func (l listFilter) Command() string {
	words := []string{"gavel", "tx", "ls"}
	if l.Finished {
		words = append(words, "--finished")
	}
	for _, f := range [][2]string{{"--state", l.State}, {"--older-than", l.Older},
		{"--resource", l.Resource}, {"--label", l.Label}} {
		if f[1] != "" {
			words = append(words, f[0], f[1])
		}
	}
	return shellCommand(words...)
}

func (l listFilter) toRequest() (*gavelv1.ListTransactionsRequest, error) {
	r := &gavelv1.ListTransactionsRequest{Resource: l.Resource, Label: l.Label,
		Finished: l.Finished, PageToken: l.After, PageSize: int32(cmp.Or(l.Size, pageSize))}
	if l.State != "" {
		value, ok := gavelv1.TransactionState_value["TRANSACTION_STATE_"+strings.ToUpper(l.State)]
		if !ok {
			return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "state",
				"there is no state %q", l.State))
		}
		r.States = []gavelv1.TransactionState{gavelv1.TransactionState(value)}
	}
	if l.Older != "" {
		age, err := time.ParseDuration(l.Older)
		if err != nil || age < 0 {
			return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "older than",
				"must be a time such as 500ms, 30s or 5m (got %q)", l.Older))
		}
		r.OlderThan = durationpb.New(age)
	}
	return r, nil
}

type transactionRow struct {
	txn.Result
	// Why is what it waits for, or why it did not commit.
	Why string
	// At is when it ended, or zero if that is not known.
	At time.Time
}

// Link is the page of the transaction.
func (r transactionRow) Link() string { return "/console/transactions/" + r.ID.String() }

// Ended reports whether the transaction waits for nothing.
func (r transactionRow) Ended() bool {
	return r.State == txn.StateRolledBack || r.State == txn.StateCommitted ||
		r.State == txn.StateClosed
}

// listResult is a page of a list.
type listResult struct {
	Rows    []transactionRow
	Next    string
	Notices []string
}

// listTransactions asks for a page of transactions.
func (c *Console) listTransactions(r *http.Request, l listFilter) (listResult, error) {
	request, err := l.toRequest()
	if err != nil {
		return listResult{}, err
	}
	resp, err := c.cfg.API.ListTransactions(r.Context(), request)
	if err != nil {
		return listResult{}, err
	}
	f := listResult{Notices: resp.GetNotices()}
	for _, t := range resp.GetTransactions() {
		one, err := wire.DecodeResult(t)
		if err != nil {
			return listResult{}, err
		}
		f.Rows = append(f.Rows, transactionRow{Result: one, Why: summarizeStatus(one)})
	}
	if token := resp.GetNextPageToken(); token != "" {
		l.After = token
		f.Next = l.pageURL()
	}
	return f, nil
}

// summarizeStatus returns what a transaction waits for, or why it did not commit, in one line.
func summarizeStatus(r txn.Result) string {
	if r.State == txn.StateRolledBack {
		why, _, _ := strings.Cut(diagnosis.Of(r).Why, "\n")
		return why
	}
	return diagnosis.WaitingFor(r)
}

// transactionsPage is the body of the page with the list.
type transactionsPage struct {
	listFilter
	listResult

	States    []txn.State
	Resources []string
	// First is the list from its beginning, and Other has those that have ended instead of those
	// that run, or the other way round.
	First, Other string
	// Count says how many are shown, and what is left out.
	Count string
}

func (c *Console) showTransactions(r *http.Request) (view, error) {
	l := parseListFilter(r.URL.Query())
	f, err := c.listTransactions(r, l)
	if err != nil {
		return view{}, err
	}
	if l.Finished {
		c.fillEndTimes(r, f.Rows)
	}
	t := transactionsPage{listFilter: l, listResult: f, States: filterStates(l.Finished)}
	if all, err := c.listResources(r); err == nil {
		for _, one := range all {
			t.Resources = append(t.Resources, one.Name)
		}
	}
	first, other := l, l
	first.After, other.After = "", ""
	other.Finished, other.State = !l.Finished, ""
	t.First, t.Other = first.pageURL(), other.pageURL()
	t.Count = describeCount(l, f)
	return view{Title: "Transactions", Section: "Transactions", Template: "transactions",
		Body: t}, nil
}

// fillEndTimes finds out when transactions have ended, as far as the coordinator remembers their
// steps. It leaves out those with open branches, about which the coordinator would ask the
// databases.
func (c *Console) fillEndTimes(r *http.Request, rows []transactionRow) {
	for i := range rows {
		if !rows[i].Ended() || len(rows[i].Pending()) > 0 {
			continue
		}
		a, err := c.cfg.API.GetTransaction(r.Context(), &gavelv1.GetTransactionRequest{
			TransactionId: rows[i].ID.String(), Details: true})
		if err != nil {
			continue
		}
		if begun, _ := wire.DecodeTimeline(a.GetTimeline()); !begun.IsZero() {
			rows[i].At = begun.Add(rows[i].Age).UTC()
		}
	}
}

// filterStates are those that transactions of a list can have.
func filterStates(finished bool) []txn.State {
	if finished {
		return []txn.State{txn.StateCommitted, txn.StateRolledBack, txn.StateHeuristic,
			txn.StateClosed}
	}
	return []txn.State{txn.StateActive, txn.StatePreparing, txn.StateDeciding,
		txn.StateCommitting, txn.StateRollingBack, txn.StateInDoubt, txn.StateHeuristic}
}

// describeCount says how much of a list a page shows.
func describeCount(l listFilter, f listResult) string {
	n := pluralize(len(f.Rows), "transaction", "transactions")
	order := "oldest first"
	if l.Finished {
		order = "newest first"
	}
	switch {
	case f.Next != "" && l.After == "":
		return fmt.Sprintf("The first %s, %s. There are more.", n, order)
	case f.Next != "":
		return fmt.Sprintf("The next %s, %s. There are more.", n, order)
	case l.After != "":
		return fmt.Sprintf("The last %s of the list.", n)
	case l.Finished:
		return n + ", " + order + ". The coordinator remembers no others: it keeps the last " +
			"10,000, and as many older ones that were slow or failed."
	}
	return "All " + n + ", " + order + "."
}
