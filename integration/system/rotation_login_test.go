//go:build integration || soak

package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// rotatingLogin is a role or account whose password is rotated.
type rotatingLogin struct {
	name, password string
	// at is a database at its server.
	at *rig.Database
	// files has what each file must hold, with %s for the password.
	files map[string]string
}

// newLogin creates a role at PostgreSQL.
func newLogin(t *testing.T, at *rig.Database, options string) *rotatingLogin {
	t.Helper()
	name := newName("login")
	execSQL(t, at, "CREATE ROLE "+name+" LOGIN "+options)
	return takeOverLogin(t, at, name)
}

// takeOverLogin changes the password of an existing role or account.
func takeOverLogin(t *testing.T, at *rig.Database, name string) *rotatingLogin {
	t.Helper()
	r := &rotatingLogin{name: name, at: at, files: map[string]string{}}
	r.changePassword(t)
	return r
}

// url leads to a database over TCP. password is empty or begins with a colon.
func (r *rotatingLogin) url(password string, d *rig.Database) string {
	return fmt.Sprintf("postgres://%s%s@127.0.0.1:%d/%s?sslmode=disable", r.name, password,
		d.Server().Port(), d.Database)
}

// addFile returns the path of a file that follows the password.
func (r *rotatingLogin) addFile(t *testing.T, format string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	r.files[path] = format
	r.writeFiles(t)
	return path
}

func (r *rotatingLogin) writeFiles(t *testing.T) {
	t.Helper()
	for path, format := range r.files {
		must(t, os.WriteFile(path, fmt.Appendf(nil, format+"\n", r.password), 0o600))
	}
}

// changePassword changes it at the server alone, and ends all sessions of the role.
func (r *rotatingLogin) changePassword(t *testing.T) {
	t.Helper()
	r.password = newName(planted)
	if r.at.MariaDB != nil {
		execSQL(t, r.at, "ALTER USER "+r.name+" IDENTIFIED BY '"+r.password+"'")
	} else {
		execSQL(t, r.at, "ALTER ROLE "+r.name+" PASSWORD '"+r.password+"'")
	}
	testmain.Await(t, "the sessions end", func() bool { return r.terminateSessions(t) == 0 })
}

// terminateSessions returns the number of sessions that it has found.
func (r *rotatingLogin) terminateSessions(t *testing.T) int {
	t.Helper()
	if r.at.MariaDB == nil {
		return rig.Value[int](t, r.at, `SELECT count(pg_terminate_backend(pid))
			FROM pg_stat_activity WHERE usename = $1`, r.name)
	}
	execSQL(t, r.at, "KILL USER "+r.name)
	return rig.Value[int](t, r.at,
		"SELECT count(*) FROM information_schema.processlist WHERE user = ?", r.name)
}

func wantNoSecret(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, planted) {
		t.Errorf("a password is shown: %s", text)
	}
}
