//go:build integration || soak

package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// delegateSchema has a role that may not write markers. Only that role can commit a row of visit.
const delegateSchema = `CREATE ROLE tenant; GRANT tenant TO app;
	CREATE TABLE visit (); GRANT ALL ON acct, visit TO tenant;
	CREATE FUNCTION visit() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN ASSERT current_user = 'tenant', current_user; RETURN NULL; END$$;
	CREATE CONSTRAINT TRIGGER visit AFTER INSERT ON visit INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION visit()`

// newDelegateWorld starts a world whose banks are at two PostgreSQL servers. The layout names the
// delegate, as in "bank_a". Its server has no slots without the suffix "+slots". The suffix
// "+standby" adds a synchronous standby.
func newDelegateWorld(t *testing.T, layout string, options ...func(*rig.Config)) *world {
	t.Helper()
	delegate, _, _ := strings.Cut(layout, "+")
	hasSlots, hasStandby := strings.Contains(layout, "+slots"), strings.Contains(layout, "+standby")
	config := newServerConfig(nil)
	if !hasSlots {
		config = testdb.WithoutSlots(config)
	}
	if hasStandby {
		config.Settings["synchronous_standby_names"] = "*"
		config.Settings["wal_keep_size"] = "64MB"
	}
	other := testdb.StartPostgres(t, newServerConfig(nil), "CREATE ROLE stranger")
	w := newWorldAt(t, testdb.StartPostgres(t, config), append(options, func(c *rig.Config) {
		c.InitFlags = append(c.InitFlags, "--delegate", delegate)
		for i := range c.Databases {
			if d := &c.Databases[i]; d.Database != delegate {
				d.Server = other
			} else if hasStandby {
				d.Standby, d.Settings = rig.SyncStandby, config.Settings
			}
		}
	})...)
	w.delegate, w.hasSlots, w.direct = delegate, hasSlots, w.Database(delegate).Addr()
	rig.Must(t, w.Database(delegate).Exec(t.Context(), delegateSchema))
	return w
}

// commitCall is the request or the response of a CommitTransaction.
type commitCall struct {
	// IsGrant is set if the client asks for the grant, and IsAfter for the response.
	IsGrant, IsAfter bool
	// HasCommitted is set if the client reports that its delegate has committed.
	HasCommitted bool
}

// watchCommitCalls is intercept for the commits of all clients, including Go. The function reports
// whether the message is lost.
func (c *trial) watchCommitCalls(isLost func(commitCall) bool) {
	c.intercept("CommitTransaction", func(x *exchange) {
		call := commitCall{IsGrant: x.request["delegate"] != nil,
			HasCommitted: strings.Contains(fmt.Sprint(x.request["votes"]), "VOTE_COMMITTED")}
		if x.lose = isLost(call); !x.lose {
			x.forward()
			call.IsAfter = true
			x.lose = isLost(call)
		}
	})
	if c.library != goLibrary {
		return
	}
	c.settings.CommitHook = c.startServer(func(out http.ResponseWriter, r *http.Request) {
		var call commitCall
		c.must(json.NewDecoder(r.Body).Decode(&call))
		if _, isWatched := c.front.handlers.Load("CommitTransaction"); isWatched && isLost(call) {
			out.WriteHeader(http.StatusBadGateway)
		}
	}).URL
}

// afterGrant runs a function when the client is about to receive a grant.
func (c *trial) afterGrant(f func()) {
	c.watchCommitCalls(func(call commitCall) bool {
		if call.IsGrant && call.IsAfter {
			f()
		}
		return false
	})
}
