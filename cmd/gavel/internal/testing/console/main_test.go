//go:build integration || soak

// Package console tests the console of real coordinators and replicas, also in Chromium.
package console_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var srv *pghost.Server

func TestMain(m *testing.M) {
	clitest.RunAsGavel("coordinator")
	testmain.Run(m, testdb.LongConnectTimeout(), clitest.NoDefaultCoordinator(),
		testdb.Postgres(&srv, pghost.Config{Name: "bank"},
			strings.Join(pgbranch.OutboxSchema("postgres"), ";")),
		testdb.Databases(&srv, []string{"logs"}))
}
