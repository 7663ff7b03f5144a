package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// product is a server that speaks the protocol of MySQL.
type product string

const (
	mariaDB product = "MariaDB"
	mySQL   product = "MySQL"
)

// scheme selects the JDBC driver.
func (p product) scheme() string { return strings.ToLower(string(p)) }

func (p product) listLoads() []load {
	return []load{{string(p) + ", two databases", busy.callers, 2},
		{string(p) + ", one database", busy.callers, 1}}
}

// tool returns the product's name in scripts/install-tools.
func (p product) tool() string {
	return map[product]string{mariaDB: "mariadb-11.8", mySQL: "mysql-8.4"}[p]
}

func listMySQLLoads() []load { return slices.Concat(mariaDB.listLoads(), mySQL.listLoads()) }

func listMySQLLines() []line {
	loads := listMySQLLoads()
	return []line{{name: atomikos, loads: loads}, {name: javaGavel, loads: loads},
		{name: goGavel, loads: loads}}
}

func (b *benchmark) measureMySQL(ctx context.Context) error {
	c := comparison{benchmark: b, samples: map[cell][]sample{}}
	for _, l := range b.selectLines() {
		w, err := b.startWorker(ctx, l)
		if err != nil {
			return err
		}
		c.workers = append(c.workers, w)
	}
	var servers []string
	for _, p := range []product{mariaDB, mySQL} {
		database := rig.DatabaseConfig{MariaDB: true, Private: true, Schema: p.formatSchema()}
		version, err := c.moveTo(ctx, p, database, database)
		if err != nil {
			return fmt.Errorf("set up %s: %w", p, err)
		}
		servers = append(servers, string(p)+" "+version)
		if err := c.warmUpLoads(ctx, p.listLoads()...); err != nil {
			return err
		}
		if err := c.measureRounds(ctx, p.listLoads()...); err != nil {
			return err
		}
	}
	return c.writeMySQLReport(ctx, servers)
}

// moveTo starts two databases with a new coordinator, and connects the workers.
func (c *comparison) moveTo(
	ctx context.Context, p product, databases ...rig.DatabaseConfig,
) (version string, err error) {
	if c.coordinator != nil {
		c.coordinator.Kill()
	}
	c.rig, version, err = c.startProduct(ctx, p, rig.Config{Coordinators: 1, Databases: databases})
	if err != nil {
		return "", err
	}
	c.coordinator, c.sums = c.rig.Coordinators[0], sums{}
	command := "connect"
	for _, d := range c.rig.Databases {
		if d.MariaDB == nil {
			command += " " + formatPostgresURL(d, d.Addr())
			continue
		}
		command += fmt.Sprintf(" %s://%s/%s?user=%s&useSSL=false&useLocalSessionState=true",
			p.scheme(), d.Addr(), d.Database, rig.AppRole)
	}
	// The recovery of a peer needs one more connection.
	command += fmt.Sprintf(" %s %s %d %s", c.coordinator.GRPC, c.coordinator.HTTP, busy.callers+1,
		rig.BankB)
	for _, w := range c.workers {
		if _, err := w.call(ctx, command); err != nil {
			return "", err
		}
	}
	return version, nil
}

// startProduct starts an installation whose first database is a server of the product.
func (b *benchmark) startProduct(
	ctx context.Context, p product, config rig.Config,
) (r *rig.Rig, version string, err error) {
	if err := os.Setenv(testdb.MySQLEnv, p.tool()); err != nil {
		return nil, "", err
	}
	if r, err = b.StartRig(ctx, config); err != nil {
		return nil, "", err
	}
	version, err = rig.QueryValue[string](ctx, r.Databases[0],
		"SELECT SUBSTRING_INDEX(VERSION(), '-', 1)")
	return r, version, err
}

const mysqlHeading = `
## MariaDB and MySQL

These are the same transfers on the local disk, with XA at two servers of one product. Only MySQL
writes a binary log, as it does by default. With a binary log, MariaDB needs two phases for one
database. There were %d callers, and %d rounds of %v. Java uses each product's own driver, and Go
uses sqltx with interpolateParams.

`

func (c *comparison) writeMySQLReport(ctx context.Context, servers []string) error {
	loads := listMySQLLoads()
	fmt.Fprintf(c.Report, mysqlHeading, busy.callers, c.Rounds, c.Duration)
	c.addLoadHeader(loads)
	c.addRates(loads)
	c.addRatios(loads, [][2]string{{javaGavel, atomikos}, {goGavel, atomikos}})
	for _, w := range c.workers {
		c.addLoadRow("JIT of "+w.name, loads, func(ld load) string { return c.formatJIT(w, ld) })
	}
	return c.writeServers(ctx, servers)
}

func (c *comparison) writeServers(ctx context.Context, servers []string) error {
	if err := c.writeVersions(ctx); err != nil {
		return err
	}
	fmt.Fprint(c.Report, "\n- servers: ", strings.Join(servers, ", "))
	return nil
}
