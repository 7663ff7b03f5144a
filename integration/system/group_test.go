//go:build integration || soak

package system

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const (
	// groupTimeout must not expire.
	groupTimeout = 5 * time.Minute

	groupAccounts, groupBalance = 6, 100
	// Few accounts with a limit make members contend and fail.
	groupSchema = `CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL CHECK (bal <= 150));
		INSERT INTO acct SELECT generate_series(0, 5), 100;
		CREATE TABLE ledger (member text PRIMARY KEY)`
)

// startGroupCoordinator starts a coordinator that runs SQL. The resources in private get their own
// servers. When the test ends, nothing may stay prepared.
func startGroupCoordinator(
	t *testing.T, private []string, flags ...string,
) (*rig.Rig, *rig.Process) {
	t.Helper()
	config := rig.Config{Template: true, Schema: []string{groupSchema}}
	for _, name := range bankNames {
		config.Databases = append(config.Databases, rig.DatabaseConfig{Execute: true, Socket: true,
			Private: slices.Contains(private, name)})
	}
	r := rig.New(t, config)
	p := startCoordinator(t, r, flags...)
	t.Cleanup(func() {
		awaitLedgerUnlocked(t, r)
		must(t, p.Stop(context.Background()))
	})
	return r, p
}

func dialPatiently(t *testing.T, p *rig.Process, options ...remote.Option) *remote.Client {
	t.Helper()
	return dialCoordinator(t, p, append(options, remote.WithPatience(time.Minute))...)
}

// openDBs opens further pools of the application.
func openDBs(t *testing.T, r *rig.Rig) (dbs []*pgxtx.DB) {
	t.Helper()
	for _, d := range r.Databases {
		dbs = append(dbs, pgxtx.New(d.Name, newPool(t, d.AppURL())))
	}
	return dbs
}
