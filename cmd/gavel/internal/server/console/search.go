package console

import (
	"context"
	"net/http"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/txref"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// searchPage is the body of the page for a text that fits several transactions.
type searchPage struct {
	Text string
	Rows []transactionRow
	// Total counts the transactions whose id or prepared name has the text.
	Total int
	// Labelled is the list of transactions with the text in their label, if there are any.
	Labelled string
}

// showSearch leads from the field at the top of each page to a transaction, or to those with a
// label. If the text can mean several things, it shows the choice.
func (c *Console) showSearch(r *http.Request) (view, error) {
	s := searchPage{Text: strings.TrimSpace(r.FormValue("q"))}
	ref, err := txref.Parse(s.Text)
	if err == nil && ref.Part == "" {
		return view{Redirect: "/console/transactions/" + ref.ID.String()}, nil
	}
	var found []txn.Result
	if err == nil {
		if found, err = txref.Find(r.Context(), c.listPage, ref); err != nil {
			return view{}, err
		}
	}
	if s.Labelled, err = c.findLabelled(r, s.Text); err != nil {
		return view{}, err
	}
	s.Total = len(found)
	for _, t := range found[:min(len(found), pageSize)] {
		s.Rows = append(s.Rows, transactionRow{Result: t, Why: summarizeStatus(t)})
	}
	switch {
	case s.Total == 0 && s.Labelled == "":
		return view{Redirect: listFilter{Label: s.Text}.pageURL()}, nil
	case s.Total == 0:
		return view{Redirect: s.Labelled}, nil
	case s.Total == 1 && s.Labelled == "":
		return view{Redirect: s.Rows[0].Link()}, nil
	}
	// A refresh would read all transactions again.
	return view{Title: "Search", Section: "Transactions", Template: "search", Still: true,
		Body: s}, nil
}

// findLabelled returns the address of the list that has transactions with a text in their label:
// that of the running ones, else that of the ended ones, else nothing.
func (c *Console) findLabelled(r *http.Request, text string) (string, error) {
	for _, isFinished := range []bool{false, true} {
		l := listFilter{Label: text, Finished: isFinished, Size: 1}
		found, err := c.listTransactions(r, l)
		if err != nil || len(found.Rows) > 0 {
			return l.pageURL(), err
		}
	}
	return "", nil
}

// listPage is a [txref.ListFunc].
func (c *Console) listPage(ctx context.Context, r txn.ListRequest) (all []txn.Result, err error) {
	request := &gavelv1.ListTransactionsRequest{Finished: r.Finished}
	if !r.After.IsZero() {
		request.PageToken = r.After.String()
	}
	// An answer has a limit in bytes too, so it may be shorter than a page.
	for len(all) < r.Limit {
		request.PageSize = int32(r.Limit - len(all))
		resp, err := c.cfg.API.ListTransactions(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.GetTransactions() {
			one, err := wire.DecodeResult(t)
			if err != nil {
				return nil, err
			}
			all = append(all, one)
		}
		if request.PageToken = resp.GetNextPageToken(); request.PageToken == "" {
			break
		}
	}
	return all, nil
}
