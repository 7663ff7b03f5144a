// Command reads measures what consistent reads of two databases cost the writers, or with
// -isolation what each level of client.GlobalIsolation costs a transfer.
//
//	go run ./benchmarks/reads -gavel bin/gavel -out build/bench/reads.md
//
// It starts PostgreSQL servers and a coordinator on this machine, and removes them at the end.
// With -before it compares writers with those of another build, such as the last release. Figures
// that are compared are measured in turn, round by round.
package main

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() { section.Main(run) }

// rig has a coordinator process for the first two databases. A second coordinator gets two more,
// because consistent reads are refused if two logs share the databases.
type rig struct {
	section.Section
	before string
	conn   *remote.Client
}

func run(ctx context.Context, args []string, out io.Writer) error {
	r := rig{Section: section.Section{UsesInit: true}}
	fs := r.NewFlagSet("reads", 3*time.Second, out)
	fs.StringVar(&r.before, "before", "", "another build of gavel, to compare the writers with")
	isolation := fs.Bool("isolation", false, "measure the isolation levels of writers instead")
	if err := fs.Parse(args); err != nil {
		return err
	}
	databases, measure := 4, r.measureReads
	switch {
	case *isolation && r.before != "":
		return errors.New("-before cannot be combined with -isolation")
	case r.Rounds <= 0 || r.Duration <= 0:
		return errors.New("-rounds and -duration must be positive")
	case *isolation:
		measure = r.measureIsolation
	case r.before == "":
		databases = 2
	}
	return r.Run(ctx, databases, func(ctx context.Context) (err error) {
		r.conn, err = r.Launch(ctx, r.NewCoordinator(r.Gavel, "coordinator", r.Resources[:2]))
		if err != nil {
			return err
		}
		return measure(ctx)
	})
}
