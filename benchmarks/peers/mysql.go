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
	return []line{
		{atomikos, loads, "Atomikos with its own pool, and each product's own driver."},
		{javaGavel, loads, "gavel's client with `nativeMysql`, HikariCP and the same drivers."},
		{goGavel, loads, "`InTx` with `sqltx.NativeMySQL` and `interpolateParams=true`."},
	}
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
	if err := os.Setenv(testdb.MySQLEnv, p.tool()); err != nil {
		return "", err
	}
	c.rig, err = c.StartRig(ctx, rig.Config{Coordinators: 1, Databases: databases})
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
	return rig.QueryValue[string](ctx, c.rig.Databases[0],
		"SELECT SUBSTRING_INDEX(VERSION(), '-', 1)")
}

const mysqlHeading = `
## MariaDB and MySQL

The transfers and checks are the same as in the previous section, with %d callers. The databases
are on two servers of one product, and were set up by ` + "`gavel init`" + `. Only MySQL writes a
binary log, as it does by default. With a binary log, MariaDB needs two phases for one database.
` + "`make bench-mysql`" + ` repeats the run.

The table has transfers per second and their ratios, as the median of %d rounds of %v.
**Below 1, gavel is slower.** "JIT" is the share of one CPU that the JVM's compiler still used.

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
	c.describeLines()
	return c.writeServers(ctx, servers)
}

func (c *comparison) writeServers(ctx context.Context, servers []string) error {
	if err := c.writeVersions(ctx); err != nil {
		return err
	}
	fmt.Fprint(c.Report, "\n- servers: ", strings.Join(servers, ", "))
	return nil
}
