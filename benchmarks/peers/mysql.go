package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// product is a server that speaks the protocol of MySQL.
type product string

const (
	mariaDB product = "MariaDB"
	mySQL   product = "MySQL"
)

// scheme selects the JDBC driver. It also names the product's folder in the workers' directory.
func (p product) scheme() string { return strings.ToLower(string(p)) }

func (p product) listLoads() []load {
	return []load{{string(p) + ", two databases", busy.callers, 2},
		{string(p) + ", one database", busy.callers, 1}}
}

func (p product) findPrograms(workersDir string) (mariahost.Installation, error) {
	// The server's user may not be allowed to enter the directory of the link.
	bin, err := filepath.EvalSymlinks(filepath.Join(workersDir, p.scheme(), "bin"))
	if p == mySQL {
		return mariahost.Installation{Server: filepath.Join(bin, "mysqld")}, err
	}
	return mariahost.Installation{Server: filepath.Join(bin, "mariadbd"),
		Install: filepath.Join(bin, "mariadb-install-db")}, err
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

func (r *rig) measureMySQL(ctx context.Context) error {
	c := comparison{rig: r, samples: map[cell][]sample{}}
	for _, l := range r.selectLines() {
		w, err := r.startWorker(ctx, l)
		if err != nil {
			return err
		}
		c.workers = append(c.workers, w)
	}
	var servers []string
	for _, p := range []product{mariaDB, mySQL} {
		version, err := c.moveTo(ctx, p)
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

// moveTo starts two servers of a product with a new coordinator, and connects the workers.
func (c *comparison) moveTo(ctx context.Context, p product) (version string, err error) {
	programs, err := p.findPrograms(c.workersDir)
	if err != nil {
		return "", err
	}
	var pair mysqlBanks
	var setup child.Process
	for i, name := range []string{"bank_a", "bank_b"} {
		if pair[i], err = c.startMySQLBank(ctx, programs, name); err != nil {
			return "", err
		}
		setup.AddResource("--resource", name, pair[i].adminURL)
	}
	c.audit, c.sums = pair.audit, sums{}
	settings := filepath.Join(c.Dir, p.scheme(), "coordinator.yaml")
	if err := c.applyInit(ctx, settings, &setup); err != nil {
		return "", err
	}
	if c.coordinator != nil {
		c.coordinator.Kill()
	}
	c.coordinator = c.NewCoordinator(c.Gavel, p.scheme(), nil)
	c.coordinator.Args = append(c.coordinator.Args, "--config", settings)
	if err := c.coordinator.Launch(ctx); err != nil {
		return "", err
	}
	// The recovery of a peer needs one more connection.
	command := fmt.Sprintf("connect %s:%s %[1]s:%[3]s %s %s %d %s", p.scheme(), pair[0].workerURL,
		pair[1].workerURL, c.coordinator.GRPC, c.coordinator.HTTP, busy.callers+1, pair[1].name)
	for _, w := range c.workers {
		if _, err := w.call(ctx, command); err != nil {
			return "", err
		}
	}
	err = pair[0].admin.QueryRowContext(ctx, "SELECT SUBSTRING_INDEX(VERSION(), '-', 1)").
		Scan(&version)
	return version, err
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
	if err := c.writeVersions(ctx); err != nil {
		return err
	}
	fmt.Fprint(c.Report, "\n- servers: ", strings.Join(servers, ", "))
	return nil
}
