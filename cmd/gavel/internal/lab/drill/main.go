// Command drill stages an incident, to practise its repair before a night that needs it:
//
//	go run ./cmd/gavel/internal/lab/drill            lists the incidents
//	go run ./cmd/gavel/internal/lab/drill by-hand    stages one, and names the alert that it fires
//
// It starts two PostgreSQL servers and a coordinator, breaks something, and prints what to paste
// into another terminal. There you have what an operator has: the alert, the gavel command, psql,
// and docs/operations/runbooks.md. SIGUSR1 has it restart its servers, as a colleague would who can
// enter the machines. It says when everything works again, and removes all that it has started when
// it ends.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

func main() {
	runAsReplica()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) > 2 {
		// The coordinator is this program too.
		os.Exit(int(cli.Run(ctx, ui.ProcessIO(), os.Args[1:])))
	}
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "drill:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	if len(args) == 0 {
		return listIncidents(out)
	}
	i, ok := findIncident(args[0])
	if !ok {
		return errors.Join(fmt.Errorf("there is no incident %q", args[0]), listIncidents(out))
	}
	fmt.Fprintln(out, "starting two databases and a coordinator …")
	s, err := openSite(ctx, os.Args[0])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(context.WithoutCancel(ctx))) }()
	if err := i.stage(ctx, s); err != nil {
		return err
	}
	begun := time.Now()
	fmt.Fprintf(out, "\nALERT   %s\n        %s\n\nTo look, open %s, or paste this into another "+
		"terminal:\n\n%s  kill -USR1 %d   # restarts the databases and the coordinator\n\n"+
		"Ctrl-C ends this.\n",
		i.alert, i.summary, s.consoleURL(), s.shellExports(), os.Getpid())
	restart := make(chan os.Signal, 1)
	signal.Notify(restart, syscall.SIGUSR1)
	defer signal.Stop(restart)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-restart:
			if err := s.restart(ctx); err != nil {
				fmt.Fprintln(out, err)
			}
		case <-time.After(time.Second):
		}
		if s.checkHealth(ctx) == nil {
			fmt.Fprintf(out, "Repaired after %v.\n", time.Since(begun).Round(time.Second))
			return nil
		}
	}
}

func listIncidents(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, i := range incidents() {
		fmt.Fprintf(w, "%s\t%s\t%s\n", i.name, i.alert, i.summary)
	}
	return w.Flush()
}
