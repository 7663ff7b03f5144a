//go:build integration || soak

package doctor_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is a server whose set-up has no fault.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "doctor", Settings: map[string]string{
			"max_connections": "20", "max_prepared_transactions": "20"}}, schema))
}

// schema has a fake of pg_cron, which the test servers lack.
const schema = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN;
	GRANT gavel_owner TO app, gavel; CREATE TABLE acct (id int); INSERT INTO acct VALUES (1);
	CREATE SCHEMA cron; CREATE TABLE cron.job (jobid bigint, command text, active bool);
	CREATE FUNCTION cron.unschedule(bigint) RETURNS void LANGUAGE sql AS
		'DELETE FROM cron.job WHERE jobid = $1';
	GRANT USAGE ON SCHEMA cron TO gavel; GRANT SELECT ON cron.job TO gavel`
