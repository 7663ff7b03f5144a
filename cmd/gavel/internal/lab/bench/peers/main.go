// Command peers compares gavel's clients with Atomikos, Narayana and hand-written two-phase commit.
// It measures transfers between two PostgreSQL servers, or with -recovery how long rows stay locked
// after a crash. It needs Linux.
//
//	make bench-peers PEERS_ARGS='-only python -rounds 3'
//
// A line is one way to run a transfer. Each line has its own worker process; the folder workers has
// the programs that are not written in Go. A worker reads commands from its standard input:
//
//	connect URL_A URL_B GRPC HTTP POOL   opens new pools and a new client; answers "= ok"
//	run CALLERS SECONDS DATABASES        makes transfers; answers "= TRANSFERS SECONDS"
//
// Caller n picks an even account from 100n to 100n+98, and debits it by 1 in the first database. It
// credits the next account in the second database, or in the first if DATABASES is 1. Each caller
// makes at least one transfer. Any error terminates the worker.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/section"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child"
)

func main() { section.Main(run) }

// rig has the servers and the coordinator that all workers share.
type rig struct {
	section.Section
	workersDir string
	only       regexp.Regexp
	warmUp     time.Duration

	log         string
	banks       *banks
	coordinator *child.Process
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	if len(args) > 0 && args[0] == "worker" {
		return serveGoWorker(ctx, os.Stdin, out)
	}
	var r rig
	fs := r.NewFlagSet("peers", 700*time.Millisecond, out)
	fs.StringVar(&r.workersDir, "workers", "build/_peers", "the output of workers/build.sh")
	fs.TextVar(&r.only, "only", regexp.MustCompile(""), "measure only the lines that match")
	fs.DurationVar(&r.warmUp, "warm-up", 160*time.Second,
		"time limit for warming up all JVMs, and again for all other workers")
	isRecovery := fs.Bool("recovery", false, "measure recovery times instead of rates")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if r.Rounds <= 0 || r.Duration <= 0 {
		return errors.New("-rounds and -duration must be positive")
	}
	if len(r.selectLines()) == 0 {
		return fmt.Errorf("-only must match a line, such as %s", javaGavel)
	}
	if r.workersDir, err = filepath.Abs(r.workersDir); err != nil {
		return err
	}
	r.ExtraClients = len(listLines()) * busy.callers
	return r.Run(ctx, 2, func(ctx context.Context) (err error) {
		names := []string{"bank_a", "bank_b"}
		if r.log, err = child.Init(ctx, r.Gavel, r.Dir, r.Servers, names); err != nil {
			return err
		}
		if r.banks, err = r.createAccounts(ctx, names...); err != nil {
			return err
		}
		if *isRecovery {
			return r.measureRecovery(ctx)
		}
		return r.measureRates(ctx)
	})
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
