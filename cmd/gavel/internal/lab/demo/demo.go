// Package demo is `gavel demo`: the promise of gavel, kept in front of one's eyes.
//
// Clients move money between two databases. Their coordinator, the production binary as a process
// of its own, is killed (SIGKILL) at random moments, again and again, until it has died in the one
// moment that matters: a decision to commit is durable in the log, and a branch of it is still
// prepared in a database. Both facts are read from disk and from the databases while the
// coordinator is dead. Then it is started again, nobody helps, and the books are audited:
//
//   - the sum of all balances is what it was;
//   - every transfer is in both ledgers or in none;
//   - every answer that a client ever got is true;
//   - no branch is prepared any more.
//
// There is no failpoint and no test hook: the window is hit by trying, which takes a few kills.
package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// options are what the demo can be told.
type options struct {
	transfers, clients int
	seed               uint64
	keep               bool
	// kv says not to look for PostgreSQL.
	kv bool
	// binary is the program that is started as coordinator.
	binary string
	// findPostgres looks for the server programs.
	findPostgres func() (pghost.Installation, error)
}

// Limits of the options, and of the whole.
const (
	maxTransfers = 100_000
	maxClients   = 64
	// stallTimeout is how long the demo may go without a commit or a new step.
	stallTimeout = 50 * time.Second
)
const longHelp = `Transfer money between two real databases, and kill the coordinator repeatedly
until it dies between a decision and the commit of the branches. Then restart the coordinator and
check all balances.

The demo starts temporary PostgreSQL servers, or uses embedded key-value stores if PostgreSQL is
not installed. It installs nothing. It exits with 0 if no money is lost and every reported
outcome was correct, and with 1 otherwise.`

// Command is `gavel demo`.
func Command(io ui.IO) *cobra.Command {
	o := options{findPostgres: pghost.Find}
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Kill a coordinator at the worst moment, and see that no money is lost",
		Long:  longHelp,
		Example: `  gavel demo
  gavel demo --transfers 5000 --clients 32
  gavel demo --seed 7 --keep`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.binary, err = os.Executable(); err != nil {
				return fmt.Errorf("demo: find the program's own file: %w", err)
			}
			return o.run(cmd.Context(), io)
		},
	}
	fs := cmd.Flags()
	fs.IntVar(&o.transfers, "transfers", 1000, "number of transfers")
	fs.IntVar(&o.clients, "clients", 16, "number of concurrent clients")
	fs.Uint64Var(&o.seed, "seed", 0, "seed of accounts, amounts and times of the kills; 0 "+
		"chooses one at random")
	fs.BoolVar(&o.keep, "keep", false, "keep the log and the servers' directories")
	fs.BoolVar(&o.kv, "kv", false, "use the embedded key-value store even if PostgreSQL is "+
		"installed")
	return cmd
}

func (o options) validate() error {
	if o.transfers < 1 || o.transfers > maxTransfers {
		return exit.Usagef("", "--transfers must be between 1 and %d (got %d)", maxTransfers,
			o.transfers)
	}
	if o.clients < 1 || o.clients > maxClients {
		return exit.Usagef("", "--clients must be between 1 and %d (got %d)", maxClients, o.clients)
	}
	return nil
}

// run is the whole demo, with its cleaning up, also after an interruption.
func (o options) run(ctx context.Context, io ui.IO) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1_000_000) + 1
	}
	dir, err := os.MkdirTemp("", "gavel-demo-")
	if err != nil {
		return fmt.Errorf("demo: make a directory: %w", err)
	}
	defer func() {
		if o.keep {
			fmt.Fprintf(io.Out, "\nkept: %s\n", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	s := &scenario{io: io, o: o, dir: dir, start: io.Now()}
	s.printLine(
		"gavel demo: money moves between two databases while its coordinator is killed (seed %d)",
		o.seed)
	banks, err := s.openBanks(ctx)
	if err != nil {
		return err
	}
	// Cleaning up must not depend on a context that may be why it is needed.
	defer func() { err = errors.Join(err, banks.stop(context.WithoutCancel(ctx))) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.watchdog = time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer s.watchdog.Stop()
	if err := s.run(ctx, banks); err != nil {
		return s.toExitError(ctx, err)
	}
	return nil
}

// errStalled ends a demo without progress. A slow machine or many transfers may take any time.
var errStalled = fmt.Errorf("demo: the demonstration made no progress for %s", stallTimeout)

// toExitError is how a demo ends that could not prove its point.
func (s *scenario) toExitError(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); errors.Is(cause, context.Canceled) {
		return cause
	} else if cause != nil {
		err = errors.Join(cause, err)
	}
	return &exit.Error{Code: exit.Failure, What: err.Error(), Err: err,
		Data: "Only the demonstration's own databases are affected.",
		Do: fmt.Sprintf("Run it again with --seed %d --keep, and read the coordinator's server "+
			"log.",
			s.o.seed)}
}

// openBanks prepares the two databases, the real ones if there is a way.
func (s *scenario) openBanks(ctx context.Context) (banks, error) {
	if s.o.kv {
		return s.openKV(ctx)
	}
	inst, err := s.o.findPostgres()
	if errors.Is(err, pghost.ErrNoPostgres) {
		s.printLine("")
		s.printLine("!! NO POSTGRESQL of version %d or newer was found.", pghost.MinVersion)
		s.printLine("!! The embedded key-value store is used instead, so this run shows " +
			"nothing about")
		s.printLine("!! PostgreSQL. With PostgreSQL installed, it uses two real servers.")
		s.printLine("!! %s", pghost.HowToInstall())
		return s.openKV(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.openPostgres(ctx, inst)
}
