//go:build integration || soak

package pghost_test

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// A copy has the template's data and its own identity. Its WAL must serve crash recovery and a
// standby, both of which compare the system identifier.
func TestCopiesOfATemplateAreSeparateServers(t *testing.T) {
	start := func(conf pghost.Config) *pghost.Server {
		t.Helper()
		s, err := pghost.Start(t.Context(), conf)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := s.Stop(t.Context()); err != nil {
				t.Error(err)
			}
		})
		return s
	}
	run := func(s *pghost.Server, sql string) {
		t.Helper()
		if err := s.Exec(t.Context(), "postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(pghost.TemplateVariable, "")
	template := start(pghost.Config{Dir: filepath.Join(srv.Dir(), "template")})
	run(template, "CREATE TABLE of_template ()")
	if err := template.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}

	t.Setenv(pghost.TemplateVariable, template.Dir())
	a, b := start(pghost.Config{}), start(pghost.Config{})
	if a.SystemID() == b.SystemID() || a.SystemID() == template.SystemID() {
		t.Errorf("system identifiers %d and %d, of the template %d", a.SystemID(), b.SystemID(),
			template.SystemID())
	}
	run(a, "TABLE of_template; CREATE TABLE of_copy ()")
	a.Kill()
	if err := a.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	run(start(pghost.Config{StandbyOf: a}), "TABLE of_copy")
}
