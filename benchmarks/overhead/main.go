// Command overhead measures what gavel costs a framework's transactions that use one database.
//
//	make bench-overhead
//
// It starts two workers for each framework, with the last argument "own" or "gavel", and measures
// them in turn. For each input line, "write" or "read", a worker runs a batch of transactions. It
// prints the CPU time of one transaction in microseconds, first its own and then its database
// session's. The program needs Linux.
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

var frameworks = []framework{
	{"Django", "python django", false},
	{"SQLAlchemy", "python sqlalchemy", false},
	{"SQLAlchemy, two binds", "python sqlalchemy-binds", false},
	{"Spring with JPA", "spring/run", false},
	{"MariaDB, Django on mysqlclient", "python django mysqldb", true},
	{"MariaDB, Django on PyMySQL", "python django pymysql", true},
	{"MariaDB, SQLAlchemy on mysqlclient", "python sqlalchemy mysqldb", true},
	{"MariaDB, SQLAlchemy on PyMySQL", "python sqlalchemy pymysql", true},
}

func main() { section.Main(run) }

type benchmark struct {
	section.Section
	workers, only string
	// atMariaDB starts with the first framework that needs it.
	atMariaDB *rig.Rig
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var b benchmark
	fs := b.NewFlagSet("overhead", time.Second, out)
	fs.StringVar(&b.workers, "workers", "benchmarks/overhead", "the folder of the workers")
	fs.StringVar(&b.only, "only", "", "measure the frameworks whose names contain this text")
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
framework's own engine, session class or JpaTransactionManager. **Above 1, gavel costs more.** Plain
commit is on, and one caller uses one PostgreSQL, or one MariaDB with markers. Each figure is the
median of %d rounds in which both programs ran in turn, with minimum and maximum in brackets. At
PostgreSQL, Python uses psycopg 3; psycopg2 costs more, because gavel guards each transaction.

`

func (b *benchmark) measureAll(ctx context.Context) error {
	fmt.Fprintf(b.Report, introduction, b.Rounds)
	b.AddRow("one database", "application", "without gavel", "server", "without gavel")
	b.AddRow("---", "---", "---", "---", "---")
	for _, f := range frameworks {
		if !strings.Contains(f.name, b.only) {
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
	var workers [2]worker
	for i, engine := range []string{"own", "gavel"} {
		if workers[i], err = b.startWorker(ctx, r, f.command+" "+engine); err != nil {
			return err
		}
	}
	for _, workload := range []string{"write", "read"} {
		var application, backend [2][]float64
		for range 1 + b.Rounds { // The first round warms the workers up.
			for i, w := range workers {
				own, server, err := w.runBatch(workload)
				if err != nil {
					return err
				}
				application[i], backend[i] = append(application[i], own), append(backend[i], server)
			}
		}
		row := []string{f.name + ", " + workload}
		for _, times := range [][2][]float64{application, backend} {
			row = append(row, section.FormatRatio(times[1][1:], times[0][1:]),
				fmt.Sprintf("%.0f µs", bench.SpreadOf(times[0][1:]).Median))
		}
		b.AddRow(row...)
	}
	return nil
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
