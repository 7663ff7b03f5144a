// Command pgtemplate creates the PostgreSQL cluster that the servers of a test run copy instead of
// running initdb. Its argument is the directory that GAVEL_PG_TEMPLATE names afterwards.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func main() {
	srv, err := pghost.Start(context.Background(), pghost.Config{Dir: os.Args[1]})
	if err == nil {
		err = srv.Stop(context.Background())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
