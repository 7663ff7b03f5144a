package main

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/internal/bench"
	"github.com/gavel-tx/gavel/internal/dbserver"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// mysqlBank is a database with accounts on a private server of MariaDB or MySQL.
type mysqlBank struct {
	resource bench.Resource
	// workerURL has no scheme.
	workerURL string
	admin     *sql.Conn
}

type mysqlBanks [2]mysqlBank

// measureMySQL comes last, because it moves the workers away from PostgreSQL.
func (c *comparison) measureMySQL(ctx context.Context) error {
	for _, ld := range listMySQLLoads() {
		// The copy adds its samples to the same map.
		moved := *c
		moved.sums = sums{}
		moved.workers = slices.DeleteFunc(slices.Clone(c.workers),
			func(w *worker) bool { return !w.hasLoad(ld) })
		if len(moved.workers) == 0 {
			continue
		}
		if err := moved.moveToMySQL(ctx, ld); err != nil {
			return fmt.Errorf("set up %s: %w", ld.title, err)
		}
		if err := moved.warmUpLoads(ctx, ld); err != nil {
			return err
		}
		if err := moved.measureRounds(ctx, ld); err != nil {
			return err
		}
	}
	return nil
}

// moveToMySQL starts the servers of a load with a new coordinator, and connects the workers.
func (c *comparison) moveToMySQL(ctx context.Context, ld load) (err error) {
	product := "mysql"
	programs := mariahost.Installation{Server: filepath.Join(c.workersDir, "mysqld")}
	if ld == atMariaDB {
		product = "mariadb"
		programs, err = mariahost.Find()
	} else {
		// The server's user may not be allowed to enter the directory of the link.
		programs.Server, err = filepath.EvalSymlinks(programs.Server)
	}
	if err != nil {
		return err
	}
	var pair mysqlBanks
	for i, b := range c.banks {
		if pair[i], err = c.startMySQLBank(ctx, programs, b.name); err != nil {
			return err
		}
	}
	c.audit = pair.audit
	c.coordinator.Kill()
	c.coordinator = c.NewCoordinator(c.Gavel, product,
		[]bench.Resource{pair[0].resource, pair[1].resource})
	if _, err := c.Launch(ctx, c.coordinator); err != nil {
		return err
	}
	// The recovery of a peer needs one more connection.
	command := fmt.Sprintf("connect %s:%s %[1]s:%[3]s - %s %d %s", product, pair[0].workerURL,
		pair[1].workerURL, c.coordinator.HTTP, ld.callers+1, pair[1].resource.Name)
	for _, w := range c.workers {
		if _, err := w.call(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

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
	b.resource = bench.Resource{Name: name, DSN: "mysql://gavel@" + at}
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
	setup := append(xabranch.Schema(), "CREATE DATABASE "+database, "USE "+database,
		"CREATE USER app, gavel", "GRANT ALL ON "+database+".* TO app, gavel",
		"CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL)",
		"INSERT INTO acct VALUES (0, 0)")
	for n := 1; n < busy.callers*accountsPerCaller; n *= 2 {
		setup = append(setup, fmt.Sprintf("INSERT INTO acct SELECT id + %d, 0 FROM acct", n))
	}
	if isMySQL {
		// Atomikos recovers with the application's account.
		setup = append(setup, "GRANT XA_RECOVER_ADMIN ON *.* TO app")
	}
	return append(setup, xabranch.Grants("app", "gavel")...)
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
			return fmt.Errorf("add up the balances in %s: %w", b.resource.Name, err)
		}
	}
	return got.check(want, prepared)
}
