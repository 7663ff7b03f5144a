//go:build integration || soak

package pghost_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// childEnv makes the test binary play a program that starts a server and then hangs, to be killed.
const childEnv = "PGHOST_TEST_CHILD"

// srv is shared by the tests that only look at a server.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "pghost test"}), testmain.Setup(hang))
}

// hang plays the program that is to be killed.
func hang(*testmain.Shared) error {
	if os.Getenv(childEnv) == "" {
		return nil
	}
	fmt.Println(srv.DSN("postgres"))
	_, _ = io.Copy(io.Discard, os.Stdin)
	return errors.New("the program was not killed")
}
