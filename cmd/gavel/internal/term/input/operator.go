package input

import (
	"context"
	"os"
	"os/user"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// OperatorName is the user of this command and the machine, as far as the system tells.
func OperatorName() string {
	name := "an unknown user"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return wire.Cut(name, maxOperatorLen)
}

// maxOperatorLen is what the API takes, in bytes.
const maxOperatorLen = 128

// WithOperator returns a context for acts of this user, with the reason for the audit record.
func WithOperator(ctx context.Context, reason string) context.Context {
	return txn.WithOperator(ctx, txn.Operator{Name: OperatorName(), Reason: reason})
}
