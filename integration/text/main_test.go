package text_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testdb"
	"github.com/gavel-tx/gavel/internal/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// shared is a database server and the binary, for the whole package.
var shared struct {
	server *pghost.Server
	gavel  string
}

func TestMain(m *testing.M) {
	testmain.Run(m, testmain.Setup(build),
		testdb.Postgres(&shared.server, pghost.Config{Name: "text"}, roles))
}

const roles = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN;
	CREATE ROLE gavel LOGIN PASSWORD '` + planted + `'; GRANT gavel_owner TO app, gavel`

func build(s *testmain.Shared) error {
	dir, err := s.TempDir()
	if err != nil {
		return err
	}
	shared.gavel, err = testdb.BuildGavel(s.Context(), dir)
	return err
}
