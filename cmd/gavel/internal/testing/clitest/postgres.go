package clitest

import (
	"strings"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// URLAs is the address of a database for a role, over the server's socket, without a password.
func URLAs(srv *pghost.Server, role, database string) string {
	_, rest, _ := strings.Cut(srv.DSN(database), "@")
	return "postgres://" + role + "@" + rest
}
