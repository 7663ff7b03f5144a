// Package dev is `gavel dev`: everything that a first transaction needs, on one machine and for
// as long as the command runs.
//
// It starts two private PostgreSQL servers, sets them up with init, and starts the binary's
// own `gavel coordinator` over them. What it prints is to be pasted as it stands. Each of the three
// is a process that may be killed: it is started again, and the coordinator finishes what the crash
// left.
//
// Without PostgreSQL, or with --kv, the two databases are embedded key-value stores, each in a
// `gavel participant`. They run no SQL, so the Go program is the only transfer to paste.
//
// With --nodes 3 there are three coordinators, and their log is in three members of etcd. Small
// transfers run all the time, and show what each kill costs.
//
// With --resource, it sets up and serves the user's databases, and starts no database server.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dbserver"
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
	// These are the values of the flags with the same names.
	resources                      map[string]string
	applications, execute, publish []string
	watchStdin                     bool
	// newCoordinator returns `gavel coordinator`.
	newCoordinator func(ui.IO) *cobra.Command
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
prints their addresses, and an example transaction for the shell and for each language. If
PostgreSQL is not installed, or with --kv, the databases are embedded key-value stores, which do
not support SQL. Ctrl-C stops the servers and deletes their data, unless you set --data.

--resource serves your own development or test databases instead. The command sets them up as
gavel init does, and the coordinator connects with the URLs that you pass. PostgreSQL may run with
fsync = off. A database that another deployment has set up is refused. After a crash, run the same
command again to finish its transactions. Ctrl-C leaves your data and gavel's tables in place.

Do not use this command in production. Nothing is encrypted, and every user of this machine can
reach the coordinator. Use gavel init there.

--go prints the Go example. --go-dir writes it as a module that builds against your clone of
gavel. The example uses the key-value stores if you set --kv, or if $BANK_A is the address of a
store.

--nodes 3 starts three coordinators with a shared log in etcd. Press a key to kill a coordinator
while transfers run. This mode needs PostgreSQL, and etcd on the PATH.`

// Command is `gavel dev`. With --resource, it runs the command that newCoordinator returns.
func Command(io ui.IO, newCoordinator func(ui.IO) *cobra.Command) *cobra.Command {
	usual := settings.Defaults()
	o := options{grpc: address{flag: "--grpc", addr: usual.GRPC},
		http: address{flag: "--http", addr: usual.HTTP}, findPostgres: pghost.Find,
		resources: map[string]string{}, newCoordinator: newCoordinator}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Start a coordinator for development, with sample databases or yours",
		Long:  long,
		Example: "  gavel dev\n  gavel dev --data ./bank\n  gavel dev --nodes 3\n" +
			"  gavel dev --resource orders=env:ORDERS_ADMIN --resource stock=env:STOCK_ADMIN\n" +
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
	input.PathVar(fs, &o.data, "data", "", "keep the log and the sample databases in `DIR` for "+
		"the next run")
	fs.IntVar(&o.nodes, "nodes", 1, "`NUMBER` of coordinators: 1, or 3 with their log in etcd")
	fs.BoolVar(&o.printProgram, "go", false, "print a Go program that makes a transfer, and exit")
	input.PathVar(fs, &o.programDir, "go-dir", "", "write the Go example to `DIR`, with a go.mod "+
		"that uses your clone of gavel, and exit")
	fs.BoolVar(&o.kv, "kv", false, "use embedded key-value stores even if PostgreSQL is installed")
	settings.AddResources(fs, o.resources)
	fs.Lookup("resource").Usage = "your own database, with an administrator's URL; URL is " +
		"env:NAME, file:PATH, mysql://… or postgres://… (repeat the flag for more)"
	fs.StringArrayVar(&o.applications, "application", nil, "existing `ROLE` that your "+
		"application connects as, or NAME=ROLE for one resource, if it is not the administrator")
	fs.StringArrayVar(&o.execute, "execute", nil, "allow clients to run SQL at your own database "+
		"in one call (gavel exec), with the role in `NAME=URL`")
	fs.StringArrayVar(&o.publish, "publish", nil, "send the messages of a topic to a broker; "+
		"`TOPIC=URL` is as for gavel coordinator")
	fs.BoolVar(&o.watchStdin, "watch-stdin", false, "stop at the end of standard input, so the "+
		"command ends with the program that started it")
	return cmd
}

// run is the command from its start to its cleaning up, also after an interruption.
func (o options) run(ctx context.Context, io ui.IO) error {
	ctx, release := cancelOnHangUp(ctx)
	defer release()
	if o.watchStdin {
		ctx = cancelAtEOF(ctx, io.In)
	}
	// A reader that goes away, as head does, is an error of a write: the end is in order all the
	// same.
	signal.Ignore(syscall.SIGPIPE)
	if err := o.preflight(ctx); err != nil {
		return err
	}
	var s setup = &singleNode{base: newBase(io, o)}
	if o.nodes > 1 {
		s = &cluster{base: newBase(io, o)}
	} else if len(o.resources) > 0 {
		s = &ownDatabases{io: io, opts: o}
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

// listCoordinatorFlags returns the flags that every coordinator of this command gets.
func (o options) listCoordinatorFlags() []string {
	flags := []string{"--drain", drainTimeout.String()}
	for _, value := range o.execute {
		flags = append(flags, "--execute", value)
	}
	for _, value := range o.publish {
		flags = append(flags, "--publish", value)
	}
	return flags
}

// cancelAtEOF returns a context that ends with the input. A read of standard input cannot be
// interrupted, so the goroutine may last until the process exits.
func cancelAtEOF(ctx context.Context, in io.Reader) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		_, err := io.Copy(io.Discard, in)
		cancel(errors.Join(errors.New("standard input has ended, and --watch-stdin is set"), err))
	}()
	return ctx
}

// cancelOnHangUp ends also with the terminal, unless nohup has asked for the opposite.
func cancelOnHangUp(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}
