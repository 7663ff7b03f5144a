package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

func wantWarnings(t *testing.T, found []checkup.Finding, want ...string) {
	t.Helper()
	text := fmt.Sprint(found)
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("%q is missing in %s", w, text)
		}
	}
	if strings.Count(text, " warn ") != len(want) {
		t.Errorf("got %s, want %d warnings", text, len(want))
	}
}

func TestSettingsAreComparedWithProduction(t *testing.T) {
	set := settings.Defaults()
	set.Data, set.HTTP = "/log", ":1"
	wantWarnings(t, checkSettings(set), "silent-client", "standby", "witness", "TLS", "access")
	set.Data, set.SilentClient, set.Folder, set.Access = "postgres://db/log", time.Second, "c", "a"
	wantWarnings(t, checkSettings(set))

	o := options{set: set}
	owner := health.Facts{Role: health.RoleOwner}
	wantWarnings(t, o.checkStandbys(health.Evaluate(owner, health.Report{})), "no standby")
	owner.Standbys = 1
	wantWarnings(t, o.checkStandbys(health.Evaluate(owner, health.Report{})))
	wantWarnings(t, o.checkStandbys(health.Report{})) // A report may lack the count.
}

func TestRemoteDatabaseMustBeVerified(t *testing.T) {
	for url, want := range map[string][]string{"localhost/a": nil, "/a?host=/run": nil,
		"db/a?sslmode=verify-full": nil, "db/a?sslmode=require": {"verify-full"},
		"db/a?sslmode=disable": {"verify-full"}} {
		target := resource.Target{Kind: resource.KindPostgres}
		target.DSN = "postgres://" + url
		wantWarnings(t, checkDatabaseTLS("a", target), want...)
	}
}
