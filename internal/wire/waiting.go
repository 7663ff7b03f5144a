package wire

import (
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeWaiting writes what waits for branches at a resource.
func EncodeWaiting(w txn.Waiting) *gavelv1.Waiting {
	out := &gavelv1.Waiting{Resource: w.Resource, Total: uint32(w.Total), Unknown: clean(w.Unknown)}
	for _, s := range w.Sessions {
		out.Sessions = append(out.Sessions, &gavelv1.WaitingSession{
			Session: clean(s.Session), User: clean(s.User), Application: clean(s.Application),
			Statement: clean(s.Statement), Since: duration(s.Since),
		})
	}
	return out
}

// DecodeWaiting reads what waits for branches at a resource.
func DecodeWaiting(w *gavelv1.Waiting) txn.Waiting {
	out := txn.Waiting{Resource: w.GetResource(), Total: int(w.GetTotal()), Unknown: w.GetUnknown()}
	for _, s := range w.GetSessions() {
		out.Sessions = append(out.Sessions, txn.WaitingSession{
			Session: s.GetSession(), User: s.GetUser(), Application: s.GetApplication(),
			Statement: s.GetStatement(), Since: s.GetSince().AsDuration(),
		})
	}
	return out
}
