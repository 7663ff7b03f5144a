package dev

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/lab/child"
)

// base is what both set-ups have: two databases, and a client of what decides over them. Its
// methods are for one goroutine, except where they say otherwise.
type base struct {
	io    ui.IO
	opts  options
	begun time.Time

	banks [2]bank
	// The banks are either servers, or stores in a workspace. The other fields are nil.
	servers   [2]*postgresBank
	stores    [2]*kvBank
	workspace *workspace

	conn *remote.Client
	// reusedData says that the data is that of an earlier run.
	reusedData bool
}

func newBase(io ui.IO, o options) base {
	s := base{io: io, opts: o, begun: io.Now()}
	for i, owner := range [...]string{"alice", "bob"} {
		if o.kv {
			s.stores[i] = &kvBank{binary: o.binary, name: bankNames[i], owner: owner}
			s.banks[i] = s.stores[i]
		} else {
			s.servers[i] = &postgresBank{inst: o.postgres, name: bankNames[i], owner: owner}
			s.banks[i] = s.servers[i]
		}
	}
	return s
}

func (s *base) openBanks(ctx context.Context) (err error) {
	dir := s.opts.data
	if s.opts.kv {
		if s.workspace, err = openWorkspace(ctx, dir); err != nil {
			return err
		}
		dir = s.workspace.dir
	}
	var starting errgroup.Group
	for _, b := range s.banks {
		starting.Go(func() error { return b.open(ctx, dir) })
	}
	// Where both fail, it is nearly always for the same reason.
	if err := starting.Wait(); err != nil || s.opts.kv {
		return err
	}
	return s.setUpServers(ctx)
}

// dir is for what is not a database's.
func (s *base) dir() string {
	if s.opts.data != "" {
		return s.opts.data
	}
	if s.workspace != nil {
		return s.workspace.dir
	}
	// What is beside a server's data is removed with it, also if this process is killed.
	return s.servers[0].Dir()
}

const (
	// drainTimeout is how long a coordinator waits at its end for transactions under way. Their
	// databases go next.
	drainTimeout = time.Second
	// stopTimeout bounds an orderly end.
	stopTimeout = 15 * time.Second
)

// newCoordinator is the binary as coordinator of both banks, by the command line of README.
func (s *base) newCoordinator(name string, flags ...string) *child.Process {
	p := child.Coordinator(s.opts.binary, s.dir(), name,
		append(flags, s.opts.listCoordinatorFlags()...)...)
	for _, b := range s.banks {
		b.registerWith(p)
	}
	return p
}

func (s *base) restartAndReport(
	ctx context.Context, what string, start func(context.Context) error,
) error {
	begun := s.io.Now()
	if err := start(ctx); err != nil {
		return err
	}
	_, err := fmt.Fprintf(s.io.Out, "%s was killed; it is back after %s\n", what,
		s.io.Now().Sub(begun).Round(time.Millisecond))
	return err
}

// stopAll stops everything, the coordinators first: without their databases they would wait.
func (s *base) stopAll(ctx context.Context, stopCoordinators func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	var errs []error
	if s.conn != nil {
		errs = append(errs, s.conn.Close())
	}
	errs = append(errs, stopCoordinators(ctx))
	for _, b := range s.banks {
		errs = append(errs, b.stop(ctx))
	}
	if s.workspace != nil {
		errs = append(errs, s.workspace.close())
	}
	return errors.Join(errs...)
}

// stopProcess ends a coordinator in order. It may never have been started.
func stopProcess(ctx context.Context, p *child.Process) error {
	if p == nil {
		return nil
	}
	select {
	case <-p.Ended():
		// It was killed, or its start was broken off, and there was no time to start it again.
		return nil
	default:
		return p.Stop(ctx)
	}
}
