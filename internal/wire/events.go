package wire

import (
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeEvents writes what a watcher is sent.
func EncodeEvents(e txn.Events) *gavelv1.WatchTransactionsResponse {
	out := &gavelv1.WatchTransactionsResponse{Lost: uint64(e.Lost), Restarted: e.Restarted,
		ResumeToken: e.Token}
	for _, t := range e.Transactions {
		out.Transactions = append(out.Transactions, EncodeResult(t))
	}
	return out
}

// DecodeEvents reads what a watcher was sent.
func DecodeEvents(r *gavelv1.WatchTransactionsResponse) (txn.Events, error) {
	e := txn.Events{Lost: int(r.GetLost()), Restarted: r.GetRestarted(), Token: r.GetResumeToken()}
	for _, t := range r.GetTransactions() {
		one, err := DecodeResult(t)
		if err != nil {
			return e, err
		}
		e.Transactions = append(e.Transactions, one)
	}
	return e, nil
}
