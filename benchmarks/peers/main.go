// Command peers compares gavel's clients with Atomikos, Narayana and hand-written two-phase commit.
// It measures transfers between two servers of PostgreSQL, or with -mysql, of MariaDB and of MySQL.
// With -recovery, it measures how long a fault blocks other work; docs/internals/blocking.md has
// the method. It needs Linux.
//
//	make bench-peers PEERS_ARGS='-only python -rounds 3'
//	make bench-mysql PEERS_ARGS='-only gavel'
//	make bench-recovery PEERS_ARGS='-only owner/paused'
//
// A line is one way to run a transfer. Each line has its own worker process; the folder workers has
// the programs that are not written in Go. A worker reads commands from its standard input:
//
//	connect URL_A URL_B GRPC HTTP POOL NAME_B   opens new pools and a new client; answers "= ok"
//	run CALLERS SECONDS DATABASES [hot]         makes transfers; answers "= TRANSFERS SECONDS"
//	start ID ACCOUNT DATABASES                  starts a transfer; answers "= ID OUTCOME ERROR"
//
// GRPC and HTTP list the coordinators, with commas. NAME_B is the resource of the second database.
// Only the lines of [listClients] support a name other than bank_b.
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
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/child"
)

func main() { section.Main(run) }

// rig has the servers and the coordinator that all workers share.
type rig struct {
	section.Section
	workersDir string
	only       regexp.Regexp
	warmUp     time.Duration

	isMySQL, isRecovery             bool
	observation, patience, overload time.Duration
	parallel                        int
	etcd, journals                  string

	log         string
	banks       *banks
	coordinator *child.Process
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	if len(args) > 0 && args[0] == "worker" {
		return serveGoWorker(ctx, os.Stdin, out)
	}
	var r rig
	if err := r.parseFlags(args, out); err != nil {
		return err
	}
	if r.overload > 0 {
		return r.Run(ctx, 2, r.measureOverload)
	}
	if r.isRecovery {
		return r.Run(ctx, 2, r.measureRecovery)
	}
	if r.isMySQL {
		return r.Run(ctx, 2, r.measureMySQL)
	}
	r.ExtraClients = len(listLines()) * (busy.callers + moderate.callers)
	return r.Run(ctx, 2, func(ctx context.Context) (err error) {
		names := []string{"bank_a", "bank_b"}
		if r.log, err = child.Init(ctx, r.Gavel, r.Dir, r.Servers, names); err != nil {
			return err
		}
		if r.banks, err = r.createAccounts(ctx, names...); err != nil {
			return err
		}
		return r.measureRates(ctx)
	})
}

// maxObservation keeps the streams from running out of accounts.
const maxObservation = 3 * time.Minute

func (r *rig) parseFlags(args []string, out io.Writer) (err error) {
	fs := r.NewFlagSet("peers", 2*time.Second, out)
	fs.StringVar(&r.workersDir, "workers", "build/_peers", "the output of workers/build.sh")
	fs.TextVar(&r.only, "only", regexp.MustCompile(""),
		"measure only the lines that match; with -recovery, the rows PART/FAULT/LINE")
	fs.DurationVar(&r.warmUp, "warm-up", 12*time.Minute,
		"time limit for warming up the workers that are compared with each other")
	fs.BoolVar(&r.isMySQL, "mysql", false, "measure rates at MariaDB and MySQL")
	fs.BoolVar(&r.isRecovery, "recovery", false, "measure recovery times instead of rates")
	fs.DurationVar(&r.observation, "observe", 40*time.Second, "the longest outage of a part")
	fs.DurationVar(&r.patience, "patience", 6*time.Minute,
		"time limit for the recovery after a part has returned")
	fs.IntVar(&r.parallel, "parallel", 3*runtime.NumCPU(), "rows that are under load at a time")
	fs.StringVar(&r.etcd, "etcd", "etcd", "the etcd program")
	fs.StringVar(&r.journals, "journals", "", "a directory that keeps the journals of each row")
	fs.DurationVar(&r.overload, "overload", 0,
		"only count failures on an overloaded machine without faults, for this time")
	switch err := fs.Parse(args); {
	case err != nil:
		return err
	case r.Rounds <= 0 || r.Duration <= 0 || r.patience <= 0 || r.parallel <= 0:
		return errors.New("-rounds, -duration, -patience and -parallel must be positive")
	case r.observation < shortestOutage || r.observation > maxObservation:
		return fmt.Errorf("-observe must be between %v and %v (got %v)", shortestOutage,
			maxObservation, r.observation)
	case r.isRecovery && len(r.selectScenarios()) == 0:
		return fmt.Errorf("-only must match a row, such as %s", listScenarios()[0])
	case !r.isRecovery && len(r.selectLines()) == 0:
		return fmt.Errorf("-only must match a line, such as %s", javaGavel)
	}
	r.workersDir, err = filepath.Abs(r.workersDir)
	return err
}

// restartCoordinator starts a coordinator that reaches the databases through a route.
func (r *rig) restartCoordinator(ctx context.Context, via route) error {
	if r.coordinator != nil {
		r.coordinator.Kill()
	}
	r.coordinator = r.NewCoordinator(r.Gavel, "coordinator", nil)
	r.coordinator.Args = append(r.coordinator.Args, "--data", r.log)
	for _, b := range r.banks {
		at, err := b.routeURL(ctx, via)
		if err != nil {
			return err
		}
		urls := child.URLsFor(at.String())
		r.coordinator.AddResource("--resource", b.name, urls.Resource)
		r.coordinator.AddResource("--execute", b.name, urls.Application)
	}
	return r.coordinator.Launch(ctx)
}
