package testdb

import (
	"maps"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// WithoutSlots returns the configuration of a server that can prepare no transaction.
func WithoutSlots(conf pghost.Config) pghost.Config {
	settings := map[string]string{}
	maps.Copy(settings, conf.Settings)
	settings[pgserver.SlotsSetting] = "0"
	conf.Settings = settings
	return conf
}

// ChooseDelegate stores the choice of `gavel init --delegate` in a database that has gavel.marker.
// A running coordinator notices the choice at its next listing.
func ChooseDelegate(t testing.TB, srv *pghost.Server, database string) {
	t.Helper()
	Exec(t, srv, database, pgserver.ChooseSQL)
}
