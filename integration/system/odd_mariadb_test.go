//go:build integration || soak

package system

import (
	"context"
	"database/sql"
	"net/url"
	"strings"
	"testing"

	driver "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// TestOddMariaDB: gavel init schema sets the server up, and the adapter commits a branch, although
// the names are not ASCII and every session begins with other settings than the driver has asked
// for.
func TestOddMariaDB(t *testing.T) {
	t.Parallel()
	const database, account = "银行", "größe"
	srv := testdb.StartMariaDB(t, mariahost.Config{Name: "odd"})
	if err := srv.Exec(t.Context(), "CREATE DATABASE "+database,
		"CREATE TABLE "+database+".note (n int) ENGINE = InnoDB",
		"CREATE USER gavel@localhost, "+account+"@localhost",
		"GRANT ALL ON "+database+".* TO "+account+"@localhost",
		`SET GLOBAL autocommit = 0, sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', time_zone = '+09:00',
			sql_select_limit = 0, max_join_size = 1, sql_safe_updates = 1, sql_auto_is_null = 1,
			completion_type = 2`,
		"SET GLOBAL TRANSACTION READ ONLY"); err != nil {
		t.Fatal(err)
	}
	// These have the effect of init_connect, which accounts with CONNECTION ADMIN skip.
	const latin1 = "charset=latin1"
	at, err := driver.ParseDSN(srv.DSN("root", ""))
	must(t, err)
	runGavel(t, "init", "schema", "--resource", "db=mysql://root@/"+database+"?"+latin1+"&socket="+
		url.QueryEscape(at.Addr), "--role", "gavel@localhost", "--application",
		account+"@localhost", "--apply").wantOK(t)

	name := txn.Name{Log: 7, Seq: 1, Branch: 1}
	branch := prepareAtMariaDB(t, srv.DSN(account, database)+"?"+latin1, name)
	r, err := mysql.Open(t.Context(), mysql.Config{Name: "db",
		DSN: srv.DSN("gavel", database) + "?charset=cp1251"})
	must(t, err)
	defer r.Close()
	d, err := r.Describe(t.Context())
	if err != nil || d.Identity != branch.Evidence.Identity {
		t.Fatalf("identity %v, and %v in the vote: %v", d.Identity, branch.Evidence.Identity, err)
	}
	for _, c := range d.Checks {
		if c.Level == participant.LevelFail || strings.Contains(c.What, "began") {
			t.Errorf("%+v", c)
		}
	}
	testmain.Await(t, "the branch is committed", func() bool {
		got, err := r.Commit(t.Context(), txn.Fence{Log: 7, Epoch: 1, LSN: 1},
			[]participant.Branch{branch})
		must(t, err)
		return got[0].Standing == txn.StandingCommitted
	})
}

// prepareAtMariaDB prepares a branch as an application that has set what its own work needs.
func prepareAtMariaDB(t *testing.T, dsn string, name txn.Name) participant.Branch {
	t.Helper()
	ctx := context.Background()
	db, err := sql.Open("mysql", dsn+
		"&autocommit=1&completion_type=0&sql_select_limit=100&sql_big_selects=1")
	must(t, err)
	defer db.Close()
	conn, err := db.Conn(ctx)
	must(t, err)
	defer xabranch.Discard(conn)
	if _, err := conn.ExecContext(ctx, "SET SESSION TRANSACTION READ WRITE"); err != nil {
		t.Fatal(err)
	}
	b, err := xabranch.Begin(ctx, conn, name, xabranch.BeginOptions{})
	if err == nil {
		_, err = b.Exec(ctx, "INSERT INTO note VALUES (1)")
	}
	must(t, err)
	v := b.Prepare(ctx, xabranch.PrepareOptions{})
	if v.Vote != txn.VoteYes {
		t.Fatalf("vote %v: %s (%v)", v.Vote, v.Reason, v.Err)
	}
	return participant.Branch{Name: name, Evidence: v.Evidence}
}
