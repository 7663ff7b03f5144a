package reach

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestCommandsIgnoreACopiedOwner(t *testing.T) {
	production := testdb.StartPostgres(t, pghost.Config{Name: "production"})
	client, err := pglog.Dial(pglog.Config{DSN: production.DSN("postgres")})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	store, file := client.Store(), filepath.Join(t.TempDir(), "gavel.yaml")
	store.Address = testmain.RefusingAddr(t)
	_, initErr := client.Init(t.Context(), false)
	log, err := store.Open(t.Context(), txlog.Events{})
	if err := errors.Join(initErr, err, os.WriteFile(file, []byte("data: env:LOG\n"),
		0o600)); err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	staging := testdb.CopyPostgres(t, production)
	for flag, find := range map[string]func(*Coordinator) (string, error){
		"--config": func(c *Coordinator) (string, error) { return c.ReadOwner(t.Context()) },
		"--replicas": func(c *Coordinator) (string, error) {
			_, err := c.findOwner(t.Context())
			return c.owner, err
		},
	} {
		findAt := func(srv *pghost.Server) (string, error) {
			c := &Coordinator{replicas: "env:LOG"}
			c.File.Path = file
			c.getenv = func(name string) string {
				return map[string]string{"LOG": srv.DSN("postgres")}[name]
			}
			return find(c)
		}
		testmain.Await(t, flag+" finds the owner of the original", func() bool {
			address, err := findAt(production)
			return err == nil && address == store.Address
		})
		testdb.Exec(t, staging, "postgres", `UPDATE gavel.log_lease SET expires = now() + '2s'`)
		if address, err := findAt(staging); address != "" {
			t.Errorf("%s finds production's coordinator in a copy: %s, %v", flag, address, err)
		}
	}
}
