//go:build soak

package deploy

import (
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestFullCompose: what deploy/compose describes starts with a PostgreSQL and a MariaDB, and its
// Prometheus sees each process and has gavel's alerts.
func TestFullCompose(t *testing.T) {
	all := services(t, "deploy/compose/compose.yaml")
	s := newSite(t, all)
	var err error
	if s.programs["prometheus"], err = exec.LookPath("prometheus"); err != nil {
		t.Fatal(err)
	}
	stock := mariaDB(t)
	for name, text := range map[string]string{"secret_a/dsn": postgres(t),
		"secret_b/dsn": stock("bank"), "secret_b/admin": stock("root")} {
		path := filepath.Join(s.dir, "volumes", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range of(all, box.runsOnce) {
		if err := s.finish(t.Context(), b); err != nil {
			t.Fatal(err)
		}
	}
	rest := slices.DeleteFunc(slices.Clone(all), box.runsOnce)
	for _, b := range rest {
		s.start(b)
	}
	for _, b := range rest {
		s.await(b)
	}
	s.client(of(all, box.isCoordinator))()
	s.watched(all)
}

// watched asks Prometheus for its targets and alerts, and promtool for its opinion.
func (s *site) watched(all []box) {
	s.t.Helper()
	watcher := of(all, func(b box) bool { return b.program == "prometheus" })[0]
	config := s.volume(watcher, "/etc/prometheus/prometheus.yaml")
	out, err := exec.CommandContext(s.t.Context(), "promtool", "check", "config",
		config).CombinedOutput()
	if err != nil {
		s.t.Errorf("%v\n%s", err, out)
	}
	testmain.Await(s.t, "Prometheus sees the coordinator and both participants", func() bool {
		var a struct {
			Data struct{ ActiveTargets []struct{ Health string } }
		}
		s.ask(watcher, "/api/v1/targets", &a)
		up := 0
		for _, target := range a.Data.ActiveTargets {
			if target.Health == "up" {
				up++
			}
		}
		return up == 3
	})
	var a struct {
		Data struct{ Groups []struct{ Rules []any } }
	}
	if s.ask(watcher, "/api/v1/rules", &a); len(a.Data.Groups) != 1 ||
		len(a.Data.Groups[0].Rules) == 0 {
		s.t.Errorf("Prometheus has the alerts %+v", a)
	}
}

// ask decodes a page of a box.
func (s *site) ask(b box, path string, answer any) {
	s.t.Helper()
	resp, err := http.Get("http://" + s.port(b.host+":9090") + path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(answer); err != nil {
		s.t.Fatal(err)
	}
}

// postgres starts a server, and returns the URL of a database.
func postgres(t *testing.T) string {
	t.Helper()
	server := testdb.StartPostgres(t, pghost.Config{Name: "full"})
	return server.DSN("postgres")
}

// mariaDB starts a server as its image does, with the database and the account bank. It returns the
// URLs of accounts.
func mariaDB(t *testing.T) (account func(name string) string) {
	t.Helper()
	server := testdb.StartMariaDB(t, mariahost.Config{Name: "full"})
	err := server.Exec(t.Context(), "CREATE DATABASE bank", "CREATE USER bank",
		"GRANT ALL ON bank.* TO bank")
	if err != nil {
		t.Fatal(err)
	}
	at, err := mysql.ParseDSN(server.DSN("", ""))
	if err != nil {
		t.Fatal(err)
	}
	return func(name string) string {
		return "mysql://" + name + "@/bank?socket=" + url.QueryEscape(at.Addr)
	}
}
