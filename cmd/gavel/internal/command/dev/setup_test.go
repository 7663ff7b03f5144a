//go:build integration || soak

package dev_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// withKeptBanks starts the servers in a --data directory while gavel dev is stopped.
func withKeptBanks(t *testing.T, data string, use func(*pghost.Server)) {
	t.Helper()
	for _, name := range []string{"bank_a", "bank_b"} {
		srv := testdb.StartPostgres(t, pghost.Config{Name: name, Dir: filepath.Join(data, name)})
		use(srv)
		if err := srv.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSampleDatabasesMatchInit(t *testing.T) {
	data := private(t)
	t.Chdir(t.TempDir())
	reference := testdb.StartPostgres(t, pghost.Config{}, "CREATE ROLE app LOGIN")
	testdb.CreateDatabase(t, reference, "bank",
		"GRANT CREATE ON SCHEMA public TO app; SET ROLE app;"+testdb.Accounts)
	runInit(t, "app", "--resource=a="+reference.DSN("bank"))
	dump := func(srv *pghost.Server) string {
		return regexp.MustCompile(` PASSWORD '.*'`).ReplaceAllString(testdb.DumpSchemas(t, srv), "")
	}
	wanted := dump(reference)

	start(t, "--data", data).stop()
	withKeptBanks(t, data, func(srv *pghost.Server) {
		if got := dump(srv); got != wanted {
			t.Errorf("gavel dev has set up\n%s\nand gavel init\n%s", got, wanted)
		}
		// This leaves the set-up of version 0.4.0.
		testdb.Exec(t, srv, "bank", `DROP SCHEMA gavel CASCADE; ALTER ROLE gavel NOREPLICATION;
			COMMENT ON ROLE gavel IS NULL; COMMENT ON ROLE gavel_owner IS NULL;
			CREATE PUBLICATION everything FOR ALL TABLES`)
	})
	start(t, "--data", data).stop() // Init refuses the publication, and the data still opens.
	withKeptBanks(t, data, func(srv *pghost.Server) {
		testdb.Exec(t, srv, "bank", "DROP PUBLICATION everything")
	})
	var received atomic.Value
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		received.Store(string(body))
	}))
	defer receiver.Close()
	d := start(t, "--data", data, "--publish", "orders="+receiver.URL)
	want(t, sh(t, d.pasted()+`psql "$BANK_A" -c "SELECT gavel.raise_fence('lock', 1);
		INSERT INTO gavel.message (topic, key, payload) VALUES ('orders', 'k', 'paid')"`),
		"alice | 940", "bob | 1060")
	testmain.Await(t, "the message arrives", func() bool { return received.Load() == "paid" })
	d.stop()
}
