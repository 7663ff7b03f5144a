// Command findpostgres exits with 0 if this host has a PostgreSQL that gavel can start. Otherwise
// it prints how to install one, and exits with 1.
package main

import (
	"fmt"
	"os"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func main() {
	if _, err := pghost.Find(); err != nil {
		fmt.Println(pghost.HowToInstall())
		os.Exit(1)
	}
}
