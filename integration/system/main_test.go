//go:build integration || soak

package system

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// root is the root of the repository.
const root = "../../"

func TestMain(m *testing.M) {
	apphost.RunIfChild(setUpApp)
	testmain.Run(m, rig.Share(), testdb.LongConnectTimeout())
}

var must = rig.Must

// newBanks sets up the resources a and b on the shared servers.
func newBanks(t *testing.T) (r *rig.Rig, a, b *rig.Database) {
	t.Helper()
	return newBanksAt(t, nil)
}

// newBanksAt sets up the resources a and b on one server.
func newBanksAt(t *testing.T, server *pghost.Server) (r *rig.Rig, a, b *rig.Database) {
	t.Helper()
	r = newRig(t, rig.DatabaseConfig{Name: "a", Server: server, Socket: true},
		rig.DatabaseConfig{Name: "b", Server: server, Socket: true})
	return r, r.Databases[0], r.Databases[1]
}

// newBanksOnOneServer is [newBanks] with databases that share roles, sessions and prepared slots.
func newBanksOnOneServer(t *testing.T) (r *rig.Rig, a, b *rig.Database) {
	t.Helper()
	r = rig.New(t, rig.Config{Template: true, OneServer: true,
		Databases: []rig.DatabaseConfig{{Name: "a", Socket: true}, {Name: "b", Socket: true}}})
	return r, r.Databases[0], r.Databases[1]
}

// newBank sets up only the resource a.
func newBank(t *testing.T) (*rig.Rig, *rig.Database) {
	t.Helper()
	r := newRig(t, rig.DatabaseConfig{Name: "a"})
	return r, r.Databases[0]
}

// newRig sets up an installation without a coordinator.
func newRig(t *testing.T, databases ...rig.DatabaseConfig) *rig.Rig {
	t.Helper()
	return rig.New(t, rig.Config{Template: true, Databases: databases})
}

func startPrivateServer(t *testing.T) *pghost.Server {
	t.Helper()
	return testdb.StartPostgres(t, pghost.Config{Name: "private"})
}

func closeOnCleanup(t *testing.T, c io.Closer) { t.Cleanup(func() { must(t, c.Close()) }) }

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func wantText(t *testing.T, where, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s does not say %q:\n%s", where, part, text)
		}
	}
}

var nameCount atomic.Int64

// newName returns a name that no other test uses.
func newName(prefix string) string { return fmt.Sprint(prefix, nameCount.Add(1)) }
