// Command steps runs the Go code of the guides. Its argument names the step.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

const (
	debit  = `UPDATE acct SET bal = bal - 30 WHERE id = 'alice'`
	credit = `UPDATE acct SET bal = bal + 30 WHERE id = 'bob'`
)

// The function must is in store.go, which is the output of gavel dev --kv --go.
var (
	conn         = must(remote.Dial(os.Getenv("GAVEL_ADDR")))
	c            = client.New(conn)
	poolA, poolB = openPool("BANK_A"), openPool("BANK_B")
	bankA, bankB = pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	body         = []byte("paid")
)

func openPool(variable string) *pgxpool.Pool {
	return must(pgxpool.New(context.Background(), os.Getenv(variable)))
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	step := map[string]func(context.Context) error{
		"retry": retryTransfer, "delegate": delegateDecision,
		"orm": useORM, "mysql": useMySQL, "kv": useStore, "group": runGroup,
		"read-committed": useReadCommitted, "snapshot": useSnapshot, "serializable": useSerializable,
		"read": readTotal, "standby": readStandby, "lead": electLeader, "lock": lockTransaction,
		"http": callHandler, "echo": callEcho, "gin": callGin,
		"publish": publishMessage, "consume": consumeMessage, "notify": sendNotification,
	}[os.Args[1]]
	if err := step(ctx); err != nil {
		log.Fatal(err)
	}
}
