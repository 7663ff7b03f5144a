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
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func main() { section.Main(run) }

// benchmark has an installation with a coordinator process. A second coordinator gets another,
// because consistent reads are refused if two logs share the databases.
type benchmark struct {
	section.Section
	before string
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var b benchmark
	fs := b.NewFlagSet("reads", 3*time.Second, out)
	fs.StringVar(&b.before, "before", "", "another build of gavel, to compare the writers with")
	isolation := fs.Bool("isolation", false, "measure the isolation levels of writers instead")
	if err := fs.Parse(args); err != nil {
		return err
	}
	first, second := section.NewConfig(rig.BankA, rig.BankB), section.NewConfig("bank_c", "bank_d")
	first.Coordinators = 1
	switch {
	case *isolation && b.before != "":
		return errors.New("-before cannot be combined with -isolation")
	case b.Rounds <= 0 || b.Duration <= 0:
		return errors.New("-rounds and -duration must be positive")
	case *isolation:
		return b.Run(ctx, b.measureIsolation, first, second)
	case b.before != "":
		second.Coordinators, second.Gavel = 1, b.before
		return b.Run(ctx, b.measureReads, first, second)
	}
	return b.Run(ctx, b.measureReads, first)
}
