package rig

import (
	"context"
	"database/sql"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

func (d *Database) createAtMariaDB(ctx context.Context) (err error) {
	if d.MariaDB = d.config.MariaDBServer; d.config.isPrivate() {
		d.MariaDB, err = d.rig.startMariaDB(ctx, d.config.Settings)
	} else if d.MariaDB == nil {
		d.MariaDB, err = d.rig.servers.mariaDB()
	}
	if err != nil {
		return err
	}
	err = d.MariaDB.Exec(ctx, "CREATE DATABASE IF NOT EXISTS "+d.Database,
		"CREATE USER IF NOT EXISTS "+AppRole, "GRANT ALL ON "+d.Database+".* TO "+AppRole)
	if err != nil {
		return err
	}
	for account, pool := range map[string]**sql.DB{"root": &d.AdminSQL, AppRole: &d.SQL} {
		if *pool, err = sql.Open("mysql", d.MariaDB.DSN(account, d.Database)); err != nil {
			return err
		}
		d.rig.addCloser(func() error {
			// Close would fail for an idle connection to a server that was killed.
			(*pool).SetMaxIdleConns(0)
			return (*pool).Close()
		})
	}
	d.SQLTx = sqltx.New(d.Name, d.SQL, sqltx.MariaDB)
	var port int
	err = d.AdminSQL.QueryRowContext(ctx, "SELECT @@socket, IF(@@skip_networking, 0, @@port)").
		Scan(&d.mariaDBSocket, &port)
	if err != nil {
		return err
	}
	if port != 0 && !d.config.Socket {
		d.addr = formatAddr(port)
	}
	if d.config.Schema == nil {
		return d.Exec(ctx, MariaDBSchema()...)
	}
	return d.Exec(ctx, d.config.Schema...)
}

// listXABranches finds the database of a branch in its row, because XA RECOVER does not show it.
func (d *Database) listXABranches(ctx context.Context) (names []string, err error) {
	conn, err := d.AdminSQL.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	listed, err := xabranch.Recover(ctx, conn)
	if err != nil {
		return nil, err
	}
	rows, err := xabranch.Rows(ctx, conn, slices.Collect(maps.Keys(listed.Names)), true)
	isShared := d.config.MariaDBServer == nil && !d.config.isPrivate()
	for name := range listed.Names {
		if row, hasRow := rows[name]; row.Database == d.Database || !hasRow && !isShared {
			names = append(names, name.String())
		}
	}
	return names, err
}
