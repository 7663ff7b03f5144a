// Command overhead measures what gavel costs a framework's transactions that use one database.
//
//	make bench-overhead
//
// It starts a worker for each transaction manager of a framework, and measures the workers in turn.
// A worker's last argument is "gavel", "own" or "narayana". For each input line, "write" or "read",
// a worker runs a batch of transactions. It prints the CPU time of one transaction in microseconds,
// first its own and then its database session's. The program needs Linux.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// framework has a command line that is relative to the folder of the workers.
type framework struct {
	name, command string
	// isAtMariaDB is true if the database that the framework uses is a MariaDB with markers.
	isAtMariaDB bool
}

const spring = "Spring with JPA"

var frameworks = []framework{
	{"Django", "python django", false},
	{"Django, held cursor", "python django-cursor", false},
	{"Django on psycopg2", "python django psycopg2", false},
	{"SQLAlchemy", "python sqlalchemy", false},
	{"SQLAlchemy, two binds", "python sqlalchemy-binds", false},
	{"SQLAlchemy on psycopg2", "python sqlalchemy psycopg2", false},
	{spring, "spring/run", false},
	{"MariaDB, Django on mysqlclient", "python django mysqldb", true},
	{"MariaDB, Django on PyMySQL", "python django pymysql", true},
	{"MariaDB, SQLAlchemy on mysqlclient", "python sqlalchemy mysqldb", true},
	{"MariaDB, SQLAlchemy on PyMySQL", "python sqlalchemy pymysql", true},
}

// manager has the last argument of a worker, and the title of the row that compares gavel with it.
type manager struct{ argument, title string }

// listManagers returns gavel first.
func (f framework) listManagers() []manager {
	managers := []manager{{"gavel", ""}, {"own", f.name}}
	if f.name == spring {
		managers = append(managers, manager{"narayana", f.name + ", against Narayana"})
	}
	return managers
}

func main() { section.Main(run) }

type benchmark struct {
	section.Section
	workers string
	only    regexp.Regexp
	// atMariaDB starts with the first framework that needs it.
	atMariaDB *rig.Rig
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var b benchmark
	fs := b.NewFlagSet("overhead", time.Second, out)
	fs.StringVar(&b.workers, "workers", "benchmarks/overhead", "the folder of the workers")
	fs.TextVar(&b.only, "only", regexp.MustCompile(""), "measure only the frameworks that match")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if b.Rounds <= 0 {
		return errors.New("-rounds must be positive")
	}
	return b.Run(ctx, b.measureAll, newConfig())
}

func newConfig() rig.Config {
	config := section.NewConfig(rig.BankA, rig.BankB)
	for i := range config.Databases {
		config.Databases[i].Socket = false
	}
	config.Coordinators = 1
	config.Schema = []string{"CREATE TABLE acct (id int PRIMARY KEY, bal bigint)",
		"INSERT INTO acct VALUES (1, 0)", "GRANT ALL ON acct TO " + rig.AppRole}
	return config
}

func (b *benchmark) getRig(ctx context.Context, f framework) (_ *rig.Rig, err error) {
	if !f.isAtMariaDB {
		return b.Rigs[0], nil
	}
	if b.atMariaDB == nil {
		config := newConfig()
		config.Databases[0] = rig.DatabaseConfig{Name: rig.BankA, Markers: true,
			Schema: config.Schema}
		b.atMariaDB, err = b.StartRig(ctx, config)
	}
	return b.atMariaDB, err
}

const introduction = `
## One database under a framework

The table has the CPU time of one transaction with gavel, as a multiple of the time with the
framework's own engine, session class or JpaTransactionManager. **Above 1, gavel costs more.** The
time without gavel follows each ratio. One caller uses one PostgreSQL, or one MariaDB with markers,
for %d rounds. Python's default driver is psycopg 3. With "held cursor", the program keeps a
reference to a closed cursor. Narayana runs the same Spring application, with Agroal.

`

func (b *benchmark) measureAll(ctx context.Context) error {
	fmt.Fprintf(b.Report, introduction, b.Rounds)
	b.AddRow("one database", "write: application", "write: server", "read: application",
		"read: server")
	b.AddRow("---", "---", "---", "---", "---")
	for _, f := range frameworks {
		if !b.only.MatchString(f.name) {
			continue
		}
		if err := b.measureFramework(ctx, f); err != nil {
			return fmt.Errorf("measure %s: %w", f.name, err)
		}
	}
	return nil
}

func (b *benchmark) measureFramework(ctx context.Context, f framework) error {
	r, err := b.getRig(ctx, f)
	if err != nil {
		return err
	}
	managers := f.listManagers()
	workers, rows := make([]worker, len(managers)), make([][]string, len(managers))
	for i, m := range managers {
		if workers[i], err = b.startWorker(ctx, r, f.command+" "+m.argument); err != nil {
			return err
		}
		rows[i] = []string{m.title}
	}
	for _, workload := range []string{"write", "read"} {
		times, err := b.measureWorkload(workers, workload)
		if err != nil {
			return err
		}
		for i, base := range times {
			rows[i] = append(rows[i], formatCost(times[0].application, base.application),
				formatCost(times[0].server, base.server))
		}
	}
	for _, row := range rows[1:] {
		b.AddRow(row...)
	}
	return nil
}

// cpuTimes has the microseconds of one transaction in each round.
type cpuTimes struct{ application, server []float64 }

const warmUpRounds = 2

func (b *benchmark) measureWorkload(workers []worker, workload string) ([]cpuTimes, error) {
	times := make([]cpuTimes, len(workers))
	for round := range warmUpRounds + b.Rounds {
		for i, w := range workers {
			application, server, err := w.runBatch(workload)
			if err != nil {
				return nil, err
			}
			if round >= warmUpRounds {
				times[i].application = append(times[i].application, application)
				times[i].server = append(times[i].server, server)
			}
		}
	}
	return times, nil
}

func formatCost(times, base []float64) string {
	return fmt.Sprintf("%s, %.0f µs", section.FormatRatio(times, base),
		bench.SpreadOf(base).Median)
}

type worker struct {
	in  io.Writer
	out *bufio.Reader
}

// startWorker starts a process that ends with the run.
func (b *benchmark) startWorker(ctx context.Context, r *rig.Rig, command string) (worker, error) {
	words := strings.Fields(command)
	cmd := exec.CommandContext(ctx, filepath.Join(b.workers, words[0]), words[1:]...)
	cmd.Env = append(os.Environ(), "BANK_A="+r.Databases[0].AppURL(),
		"BANK_B="+r.Databases[1].AppURL(), "GAVEL_URL=http://"+r.Coordinators[0].HTTP)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return worker{}, err
	}
	if err := cmd.Start(); err != nil {
		return worker{}, err
	}
	b.Defer(func(context.Context) error { return errors.Join(in.Close(), cmd.Wait()) })
	return worker{in, bufio.NewReader(out)}, nil
}

func (w worker) runBatch(workload string) (application, backend float64, err error) {
	if _, err = fmt.Fprintln(w.in, workload); err == nil {
		_, err = fmt.Fscanln(w.out, &application, &backend)
	}
	return application, backend, err
}
