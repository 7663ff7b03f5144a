package console

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

type transactionPage struct {
	txn.Details
	diagnosis.Diagnosis

	Timeline timeline
	Repair   diagnosis.Facts
	Sessions sessionTable
	// Shell and Curl show the same elsewhere.
	Shell, Curl string
	// What operators can do about it.
	CanRetry, CanResolve, CanRollback, CanForget bool
}

// Link is the page of the transaction.
func (t transactionPage) Link() string { return "/console/transactions/" + t.ID.String() }

// Waits reports whether the diagnosis only says what the transaction waits for.
func (t transactionPage) Waits() bool { return t.Why == diagnosis.WaitingFor(t.Result) }

// Took says what the age of the transaction is.
func (t transactionPage) Took() string {
	word := "age"
	if t.State == txn.StateCommitted || t.State == txn.StateRolledBack {
		word = "took"
	}
	if t.Recovered {
		word += " since recovery"
	}
	return word
}

func (c *Console) showTransaction(r *http.Request) (view, error) {
	d, err := c.fetchDetails(r)
	if err != nil {
		return view{}, err
	}
	id := d.ID.String()
	t := transactionPage{Details: d, Diagnosis: diagnosis.OfDetails(d), Timeline: layoutTimeline(d),
		Sessions: newSessionTable(d.Waiting), Shell: shellCommand("gavel", "tx", "show", id),
		Curl: c.curlCommand(r, "TransactionService/GetTransaction",
			fmt.Sprintf(`{"transactionId": %q, "details": true}`, id))}
	t.Repair = diagnosis.FactsOf(d)
	t.CanForget = d.State == txn.StateHeuristic
	undecided := d.State == txn.StateActive || d.State == txn.StatePreparing
	t.CanRollback = undecided
	t.CanRetry = !undecided && len(d.Pending()) > 0
	t.CanResolve = t.CanRetry
	return view{Title: cmp.Or(d.Label, "Transaction"), Section: "Transactions",
		Template: "transaction", Body: t}, nil
}

// fetchDetails asks for what is known about the transaction that the address names.
func (c *Console) fetchDetails(r *http.Request) (txn.Details, error) {
	id, err := parseID(r.PathValue("id"))
	if err != nil {
		return txn.Details{}, err
	}
	a, err := c.cfg.API.GetTransaction(r.Context(),
		&gavelv1.GetTransactionRequest{TransactionId: id.String(), Details: true})
	if err != nil {
		return txn.Details{}, err
	}
	d := wire.DecodeDetails(a)
	d.Result, err = wire.DecodeResult(a.GetTransaction())
	return d, err
}

// curlCommand is a command that calls a method at the address that the browser has used.
func (c *Console) curlCommand(r *http.Request, method, body string) string {
	scheme := "http://"
	if c.cfg.TLS {
		scheme = "https://"
	}
	return shellCommand("curl", "-H", "Content-Type: application/json", "-d", body,
		scheme+r.Host+"/gavel.v1."+method)
}

// sessionTable has the database sessions that wait for prepared branches.
type sessionTable struct {
	Rows []sessionRow
	// More says how many are not shown.
	More string
}

type sessionRow struct {
	txn.WaitingSession
	Resource string
}

func newSessionTable(all []txn.Waiting) sessionTable {
	var s sessionTable
	left := 0
	for _, w := range all {
		left += w.Total - len(w.Sessions)
		for _, one := range w.Sessions {
			s.Rows = append(s.Rows, sessionRow{one, w.Resource})
		}
	}
	if left > 0 {
		s.More = "And " + pluralize(left, "session", "sessions") + " more, which have waited less."
	}
	return s
}
