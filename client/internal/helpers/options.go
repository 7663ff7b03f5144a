package helpers

import (
	"database/sql"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/client"
)

// CheckOptions rejects the options of a Tx that its branch lacks, because a savepoint cannot set
// them.
func CheckOptions(o sql.TxOptions, level client.Level, isReadOnly bool) error {
	has := sql.LevelReadCommitted // at least
	switch level {
	case client.RepeatableRead:
		has = sql.LevelSnapshot
	case client.Serializable:
		has = sql.LevelSerializable
	}
	if o.Isolation > has {
		return fmt.Errorf("client: a Tx within the function of InTx has the isolation level of "+
			"the transaction: give InTx the option client.Isolation for %q, or a "+
			"client.GlobalIsolation with that level", o.Isolation)
	}
	if o.ReadOnly && !isReadOnly {
		return errors.New("client: a Tx within the function of InTx can write if the transaction " +
			"can: give InTx the option client.ReadOnly, or leave ReadOnly out")
	}
	return nil
}
