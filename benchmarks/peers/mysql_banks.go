package main

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// mysqlBank is a database with accounts on a private server of MariaDB or MySQL.
type mysqlBank struct {
	name, adminURL string
	// workerURL has no scheme.
	workerURL string
	admin     *sql.Conn
}

type mysqlBanks [2]mysqlBank

func (r *rig) startMySQLBank(
	ctx context.Context, programs mariahost.Installation, name string,
) (b mysqlBank, err error) {
	port, err := dbserver.FreePort()
	if err != nil {
		return b, err
	}
	srv, err := programs.Start(ctx, mariahost.Config{Name: name, Settings: []string{
		"skip-networking=0", "bind-address=127.0.0.1", fmt.Sprint("port=", port)}})
	if err != nil {
		return b, err
	}
	r.Defer(srv.Stop)
	if err := srv.Exec(ctx, listMySQLSetup(name, srv.MySQL())...); err != nil {
		return b, fmt.Errorf("create the accounts in %s: %w", name, err)
	}
	at := formatAddr(port) + "/" + name
	b.name, b.adminURL = name, "mysql://admin@"+at
	b.workerURL = "//" + at + "?user=app&useSSL=false&useLocalSessionState=true"
	db, err := sql.Open("mysql", srv.DSN("root", name))
	if err != nil {
		return b, err
	}
	r.Defer(func(context.Context) error { return db.Close() })
	if b.admin, err = db.Conn(ctx); err == nil {
		r.Defer(func(context.Context) error { return b.admin.Close() })
	}
	return b, err
}

func listMySQLSetup(database string, isMySQL bool) []string {
	setup := []string{"CREATE DATABASE " + database, "USE " + database,
		"CREATE USER app, admin", "GRANT ALL ON " + database + ".* TO app",
		"GRANT ALL ON *.* TO admin WITH GRANT OPTION",
		"CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL)",
		"INSERT INTO acct VALUES (0, 0)"}
	for n := 1; n < busy.callers*accountsPerCaller; n *= 2 {
		setup = append(setup, fmt.Sprintf("INSERT INTO acct SELECT id + %d, 0 FROM acct", n))
	}
	if isMySQL {
		// Atomikos recovers with the application's account.
		setup = append(setup, "GRANT XA_RECOVER_ADMIN ON *.* TO app")
	}
	return setup
}

// audit checks the sums, and that no branch is prepared.
func (pair mysqlBanks) audit(ctx context.Context, want sums) error {
	var got sums
	var prepared int
	for i, b := range pair {
		listed, err := xabranch.Recover(ctx, b.admin)
		if err != nil {
			return err
		}
		prepared += len(listed.Names) + listed.Unknown
		err = b.admin.QueryRowContext(ctx, `SELECT sum(IF(id % 2 = 0, bal, 0)),
			sum(IF(id % 2 = 1, bal, 0)) FROM acct`).Scan(&got[i].debited, &got[i].credited)
		if err != nil {
			return fmt.Errorf("add up the balances in %s: %w", b.name, err)
		}
	}
	return got.check(want, prepared)
}
