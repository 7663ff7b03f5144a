package wire

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// EncodeLock is the inverse of [DecodeLock].
func EncodeLock(l txn.Lock) *gavelv1.Lock {
	m := &gavelv1.Lock{Name: clean(l.Name), Token: l.Token, Label: clean(l.Label),
		Principal: clean(l.Principal), Waiting: uint32(l.Waiting)}
	if l.Log != 0 {
		m.LogId = l.Log.String()
	}
	if l.ID.IsZero() {
		m.Left = durationpb.New(l.Left)
	} else {
		m.TransactionId = l.ID.String()
	}
	return m
}

// DecodeLock returns an error for a lock that cannot be one: databases compare its token as a
// positive 64-bit integer.
func DecodeLock(m *gavelv1.Lock) (txn.Lock, error) {
	l := txn.Lock{Name: m.GetName(), Token: m.GetToken(), Left: m.GetLeft().AsDuration(),
		Label: m.GetLabel(), Principal: m.GetPrincipal(), Waiting: int(m.GetWaiting())}
	if l.Token == 0 || l.Token > math.MaxInt64 {
		return txn.Lock{}, fmt.Errorf("lock %.64q has the token %d", l.Name, l.Token)
	}
	// An older coordinator names no log.
	l.Log, _ = txn.ParseLogID(m.GetLogId())
	if m.GetTransactionId() != "" {
		id, err := txn.ParseID(m.GetTransactionId())
		if err != nil {
			return txn.Lock{}, fmt.Errorf("the holder of lock %.64q: %w", l.Name, err)
		}
		l.ID = id
	}
	return l, nil
}
