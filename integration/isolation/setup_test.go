//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const listSchema = `CREATE TABLE list (name text PRIMARY KEY, vals int[] NOT NULL);
	INSERT INTO list VALUES ('x', '{}'), ('y', '{}'), ('z', '{}');
	CREATE TABLE cell (id int PRIMARY KEY, n int)`

func newListConfig(a rig.DatabaseConfig, others ...string) rig.Config {
	a.Name, a.Socket = "a", true
	config := rig.Config{Schema: []string{listSchema}, Databases: []rig.DatabaseConfig{a}}
	for _, name := range others {
		config.Databases = append(config.Databases, rig.DatabaseConfig{Name: name, Socket: true})
	}
	return config
}

// installLists starts an installation with lists in the database a, and in further databases on
// the shared servers.
func installLists(t *testing.T, a rig.DatabaseConfig, others ...string) *rig.Rig {
	t.Helper()
	return rig.New(t, newListConfig(a, others...))
}

// idleRigs are reused, because gavel init takes more CPU time than most schedules. Their tests
// cannot run in parallel: a strict read notices the commits in all databases of a server.
var idleRigs []*rig.Rig

// resetSQL also ends the idle watchers of the test's clients.
const resetSQL = `SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name = 'gavel-watcher';
	DROP TABLE list, cell`

// borrowRig returns an installation with new lists at a and b. Functions of earlier tests remain.
func borrowRig(t *testing.T) *rig.Rig {
	t.Helper()
	if len(idleRigs) == 0 {
		r, err := rig.Start(t.Context(), newListConfig(rig.DatabaseConfig{}, "b"))
		rig.Must(t, err)
		idleRigs = append(idleRigs, r)
	}
	r := idleRigs[0]
	idleRigs = idleRigs[1:]
	t.Cleanup(func() { rig.Must(t, returnRig(r, t.Failed())) })
	return r
}

func returnRig(r *rig.Rig, hasFailed bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), testmain.Timeout)
	defer cancel()
	if prepared, err := r.ListPrepared(ctx); err != nil || len(prepared) > 0 || hasFailed {
		return errors.Join(err, r.Close(ctx))
	}
	for _, d := range r.Databases {
		if err := d.Exec(ctx, resetSQL, listSchema); err != nil {
			return errors.Join(err, r.Close(ctx))
		}
	}
	idleRigs = append(idleRigs, r)
	return nil
}

func closeIdleRigsAtEnd(s *testmain.Shared) error {
	s.Cleanup(func() (err error) {
		for _, r := range idleRigs {
			err = errors.Join(err, r.Close(s.Context()))
		}
		return err
	})
	return nil
}

// formatAppURL returns the application's URL for a server or database that is not a resource.
func formatAppURL(server *pghost.Server, database string) string {
	return child.URLsFor(server.DSN(database)).Application
}
