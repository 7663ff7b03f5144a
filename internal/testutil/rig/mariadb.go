package rig

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"os/exec"
	"slices"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func (d *Database) createAtMariaDB(ctx context.Context) (err error) {
	if d.MariaDB = d.config.MariaDBServer; d.config.isPrivate() {
		settings := map[string]string{}
		if d.config.Markers {
			settings = map[string]string{"log-bin": "binlog", "sync-binlog": "1", "server-id": "7"}
		}
		maps.Copy(settings, d.config.Settings)
		d.MariaDB, err = d.rig.startMariaDB(ctx, settings)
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
	d.SQLTx = sqltx.NewMySQL(d.Name, d.SQL)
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

func (r *Rig) initMarkers(ctx context.Context) error {
	for _, d := range r.Databases {
		if d.config.Markers {
			if err := d.InitMarkers(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// InitMarkers runs gavel init markers for AppRole. It always uses the binary of this tree.
func (d *Database) InitMarkers(ctx context.Context) error {
	gavel, err := d.rig.servers.gavel()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, gavel, "init", "markers", "--apply",
		"--resource", d.Name+"="+d.AdminURL(), "--role", CoordinatorRole, "--application", AppRole,
		"--timeout", testmain.Timeout.String())
	cmd.Env = filterEnvironment()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("gavel init markers: %w\n%s", err, out)
	}
	return nil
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
