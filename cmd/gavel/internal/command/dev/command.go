// Package dev is `gavel dev`: everything that a first transaction needs, on one machine and for
// as long as the command runs.
//
// It starts two private PostgreSQL servers, sets them up as README says, and starts the binary's
// own `gavel coordinator` over them. What it prints is to be pasted as it stands. Each of the three
// is a process that may be killed: it is started again, and the coordinator finishes what the crash
// left.
//
// Without PostgreSQL, or with --kv, the two databases are embedded key-value stores, each in a
// `gavel participant`. They run no SQL, so the Go program is the only transfer to paste.
//
// With --nodes 3 there are three coordinators, and their log is in three members of etcd. Small
// transfers run all the time, and show what each kill costs.
package dev

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/dbserver"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// options are what the command can be told.
type options struct {
	printProgram bool
	// programDir is where the program is written as a module, or empty.
	programDir string
	nodes      int
	grpc, http address
	// data is the directory of what is kept, or empty.
	data string
	// binary is the program that is started as coordinator, and etcd that of the log's cluster.
	binary, etcd string
	// kv selects the embedded stores. fallback reports whether they replace a missing PostgreSQL.
	kv, fallback bool
	// findPostgres looks for the server programs, and postgres is what it found.
	findPostgres func() (pghost.Installation, error)
	postgres     pghost.Installation
}

// setup is what runs.
type setup interface {
	// open starts everything, and prints where it is.
	open(ctx context.Context) error
	// serve starts again what was killed, and does what the keys say, until ctx ends.
	serve(ctx context.Context) error
	// stop ends what was started.
	stop(ctx context.Context) error
}

const long = `Start a coordinator and two PostgreSQL databases to try gavel out. The command
prints their addresses, and an example transaction for the shell and for Go.

It only uses servers that it starts itself. If PostgreSQL is not installed, or with --kv, the
databases are embedded key-value stores, which do not support SQL. Ctrl-C stops the servers and
deletes their data, unless you set --data.

Do not use this command in production. Nothing is encrypted, and every user of this machine can
reach the coordinator. Use gavel init to set up your own databases.

--go prints the Go example. --go-dir writes it as a module that builds against your clone of
gavel. The example uses the key-value stores if you set --kv, or if $BANK_A is the address of a
store.

--nodes 3 starts three coordinators with a shared log in etcd. Press a key to kill a coordinator
while transfers run. This mode needs PostgreSQL, and etcd on the PATH.`

// Command is `gavel dev`.
func Command(io ui.IO) *cobra.Command {
	usual := settings.Defaults()
	o := options{grpc: address{flag: "--grpc", addr: usual.GRPC},
		http: address{flag: "--http", addr: usual.HTTP}, findPostgres: pghost.Find}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Start a coordinator and two databases to try gavel out",
		Long:  long,
		Example: "  gavel dev\n  gavel dev --data ./bank\n  gavel dev --nodes 3\n" +
			"  gavel dev --kv\n  gavel dev --go > main.go\n  gavel dev --go-dir ./transfer",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("go-dir") && o.programDir == "" {
				return exit.Usagef("", "--go-dir must not be empty")
			}
			if o.printProgram || o.programDir != "" {
				return o.emitProgram(io)
			}
			o.grpc.explicit = cmd.Flags().Changed("grpc")
			o.http.explicit = cmd.Flags().Changed("http")
			return o.run(cmd.Context(), io)
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&o.grpc.addr, "grpc", o.grpc.addr, "gRPC `ADDR` of the coordinator; if the "+
		"default port is in use, a free port is chosen")
	fs.StringVar(&o.http.addr, "http", o.http.addr, "HTTP `ADDR` of the coordinator; if the "+
		"default port is in use, a free port is chosen")
	input.PathVar(fs, &o.data, "data", "", "keep databases and log in `DIR` for the next run")
	fs.IntVar(&o.nodes, "nodes", 1, "`NUMBER` of coordinators: 1, or 3 with their log in etcd")
	fs.BoolVar(&o.printProgram, "go", false, "print a Go program that makes a transfer, and exit")
	input.PathVar(fs, &o.programDir, "go-dir", "", "write the Go example to `DIR`, with a go.mod "+
		"that uses your clone of gavel, and exit")
	fs.BoolVar(&o.kv, "kv", false, "use embedded key-value stores even if PostgreSQL is installed")
	return cmd
}

// run is the command from its start to its cleaning up, also after an interruption.
func (o options) run(ctx context.Context, io ui.IO) error {
	ctx, release := cancelOnHangUp(ctx)
	defer release()
	// A reader that goes away, as head does, is an error of a write: the end is in order all the
	// same.
	signal.Ignore(syscall.SIGPIPE)
	if err := o.preflight(ctx); err != nil {
		return err
	}
	var s setup = &singleNode{base: newBase(io, o)}
	if o.nodes > 1 {
		s = &cluster{base: newBase(io, o)}
	}
	err := s.open(ctx)
	switch {
	case err == nil:
		// The screen says that it is ready, so even an interrupt in this moment is a normal end.
		err = s.serve(ctx)
	case ctx.Err() != nil:
		// The errors of an interrupted start would only distract.
		err = context.Cause(ctx)
	case errors.Is(err, dbserver.ErrInUse):
		err = &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed.",
			What: fmt.Sprintf("another gavel dev uses %s", o.data),
			Do:   "Stop it, or name another directory."}
	}
	// Cleaning up must not depend on a context that may be why it is needed.
	return errors.Join(err, s.stop(context.WithoutCancel(ctx)))
}

// cancelOnHangUp ends also with the terminal, unless nohup has asked for the opposite.
func cancelOnHangUp(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}
