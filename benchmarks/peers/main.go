// Command peers compares gavel's clients with Atomikos, Narayana and hand-written two-phase commit.
// It measures transfers between two servers of PostgreSQL, or with -mysql, of MariaDB and of MySQL.
// With -markers, it compares the rates and lock times of markers and XA, in transfers from those
// servers to PostgreSQL. With -cloud, it simulates a slow disk and several zones.
// With -recovery, it measures how long a fault blocks other work, and how many requests fail in a
// planned event; docs/internals/blocking.md has the method. It needs Linux.
//
//	make bench-peers PEERS_ARGS='-only python -rounds 3'
//	make bench-mysql PEERS_ARGS='-only gavel'
//	make bench-recovery PEERS_ARGS='-only owner/paused'
//
// A line that ends with -delegate has separate servers, and its first database is the delegate.
// This command compares only such lines with the default, on both disks, in a few minutes:
//
//	make bench-peers bench-cloud \
//		PEERS_ARGS='-only "(java|python)-gavel(-delegate)?\z" -warm-up 1m'
//
// A line is one way to run a transfer. Each line has its own worker process; the folder workers has
// the programs that are not written in Go. A worker reads commands from its standard input:
//
//	connect URL_A URL_B GRPC HTTP POOL NAME_B   opens new pools and a new client; answers "= ok"
//	run CALLERS SECONDS DATABASES [hot]         makes transfers; answers "= TRANSFERS SECONDS"
//	start ID ACCOUNT DATABASES                  starts a transfer; answers "= ID OUTCOME ERROR"
//
// GRPC and HTTP list the coordinators, with commas. NAME_B is the resource of the second database.
// Only the lines of [listClients] support a name other than bank_b. They also retry as often as the
// environment variable WORKER_RETRIES says.
//
// Caller n picks an even account from 100n to 100n+98, and debits it by 1 in the first database. It
// credits the next account in the second database, or in the first if DATABASES is 1. Each caller
// makes at least one transfer. Any error terminates the worker, except in a transfer of a start
// command. Such a transfer runs in the background, and answers with an [outcome] when it ends.
// With "hot", all callers pick account 0. Only the workers for Go and Java support that.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/benchmarks/internal/slowdisk"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func main() { section.Main(run) }

// benchmark has the flags of a run.
type benchmark struct {
	section.Section
	workersDir string
	only       regexp.Regexp
	warmUp     time.Duration

	isCloud, isMySQL, isMarkers, isRecovery bool
	observation, patience, overload         time.Duration
	parallel                                int
	etcd, journals                          string
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	if len(args) == 2 && args[0] == "worker" {
		return serveGoWorker(ctx, "go-"+args[1], os.Stdin, out)
	}
	var b benchmark
	if err := b.parseFlags(args, out); err != nil {
		return err
	}
	clients := section.Clients + len(listLines())*(busy.callers+moderate.callers)
	database := rig.DatabaseConfig{Settings: bench.ServerSettings(clients)}
	measure := b.measureRates
	switch {
	case b.overload > 0:
		measure = b.measureOverload
	case b.isRecovery:
		measure = b.measureRecovery
	case b.isMySQL:
		measure = b.measureMySQL
	case b.isMarkers:
		measure = b.measureMarkers
	case b.isCloud:
		// Only processes that start later inherit the delay.
		disk, err := slowdisk.Start(syncDelay)
		if err != nil {
			return err
		}
		database.Settings["track_wal_io_timing"] = "on"
		measure = func(ctx context.Context) error { return b.measureCloud(ctx, disk) }
	}
	configs := []rig.Config{{Schema: formatPostgresSchema(),
		Databases: []rig.DatabaseConfig{database, database}}}
	if b.overload == 0 && !b.isRecovery && slices.ContainsFunc(b.selectLines(), line.hasDelegate) {
		configs = append(configs, configs[0])
		configs[1].InitFlags = []string{"--delegate", rig.BankA}
	}
	return b.Run(ctx, measure, configs...)
}

// maxObservation keeps the streams from running out of accounts.
const maxObservation = 3 * time.Minute

func (b *benchmark) parseFlags(args []string, out io.Writer) (err error) {
	fs := b.NewFlagSet("peers", 2*time.Second, out)
	fs.StringVar(&b.workersDir, "workers", "build/_peers", "the output of workers/build.sh")
	fs.TextVar(&b.only, "only", regexp.MustCompile(""),
		"measure only the lines that match; with -recovery, PART/FAULT/LINE or planned/EVENT; "+
			"with -markers, also "+lockTimesName)
	fs.DurationVar(&b.warmUp, "warm-up", 12*time.Minute,
		"time limit for warming up the workers that are compared with each other")
	fs.BoolVar(&b.isCloud, "cloud", false, "measure rates with a slow disk and several zones")
	fs.BoolVar(&b.isMySQL, "mysql", false, "measure rates at MariaDB and MySQL")
	fs.BoolVar(&b.isMarkers, "markers", false, "compare markers with XA at MariaDB and MySQL")
	fs.BoolVar(&b.isRecovery, "recovery", false, "measure recovery times instead of rates")
	fs.DurationVar(&b.observation, "observe", 40*time.Second, "the longest outage of a part")
	fs.DurationVar(&b.patience, "patience", 6*time.Minute,
		"time limit for the recovery after a part has returned")
	fs.IntVar(&b.parallel, "parallel", 3*runtime.NumCPU(), "rows that are under load at a time")
	fs.StringVar(&b.etcd, "etcd", "etcd", "the etcd program")
	fs.StringVar(&b.journals, "journals", "", "a directory that keeps the journals of each row")
	fs.DurationVar(&b.overload, "overload", 0,
		"only count failures on an overloaded machine without faults, for this time")
	switch err := fs.Parse(args); {
	case err != nil:
		return err
	case b.Rounds <= 0 || b.Duration <= 0 || b.patience <= 0 || b.parallel <= 0:
		return errors.New("-rounds, -duration, -patience and -parallel must be positive")
	case b.observation < shortestOutage || b.observation > maxObservation:
		return fmt.Errorf("-observe must be between %v and %v (got %v)", shortestOutage,
			maxObservation, b.observation)
	case b.isRecovery && len(b.selectScenarios())+len(b.selectEvents()) == 0:
		return fmt.Errorf("-only must match a row, such as %s", listScenarios()[0])
	case !b.isRecovery && !b.hasLockTimes() && len(b.selectLines()) == 0:
		return fmt.Errorf("-only must match a line, such as %s", javaGavel)
	}
	b.workersDir, err = filepath.Abs(b.workersDir)
	return err
}
