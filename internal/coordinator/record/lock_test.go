package record

import (
	"math"

	"pgregory.net/rapid"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// drawLock is a record about named locks.
func drawLock(t *rapid.T) protocol.Record {
	name, token := rapid.String().Draw(t, "name"), rapid.Uint64Max(math.MaxInt64).Draw(t, "token")
	switch rapid.IntRange(0, 2).Draw(t, "lock") {
	case 0:
		return protocol.UnlockRecord{Name: name, Token: token}
	case 1:
		return protocol.TokenRecord{Last: token}
	}
	l := protocol.LockRecord{Name: name, Token: token, Label: rapid.String().Draw(t, "label"),
		Principal: rapid.String().Draw(t, "principal"),
		TTL:       protocol.Instant(rapid.Int64Min(0).Draw(t, "ttl"))}
	if rapid.Bool().Draw(t, "transaction") {
		l.ID = drawID(t)
		return l
	}
	l.Session = txn.NewID(1, 1).String()
	return l
}
