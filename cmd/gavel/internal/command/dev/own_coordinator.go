package dev

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/child"
)

// embeddedCoordinator is `gavel coordinator` inside this process. On macOS, a child process would
// survive a kill -9 of this process, and would keep the log locked.
type embeddedCoordinator struct {
	grpc, http string
	cancel     context.CancelFunc
	// ended is closed after err is set.
	ended chan struct{}
	err   error
}

// startCoordinator returns when the coordinator listens. Its warnings go to standard error.
func startCoordinator(
	ctx context.Context, streams ui.IO, o options, log string,
	databases []initialize.DevelopmentDatabase,
) (*embeddedCoordinator, error) {
	args := append(o.listCoordinatorFlags(), "--data", log, "--grpc", o.grpc.addr,
		"--http", o.http.addr, "--log-level", "warn", "--log-format", "text")
	for _, d := range databases {
		// Developers drop and recreate their databases between runs.
		args = append(args, "--resource", d.Name+"="+d.URL, "--accept-identity", d.Name)
	}
	banner, out := io.Pipe()
	defer banner.Close()
	streams.Out, streams.Suggest = out, nil
	cmd := o.newCoordinator(streams)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)

	ctx, cancel := context.WithCancel(ctx)
	c := &embeddedCoordinator{cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(c.ended)
		defer out.Close()
		c.err = cmd.ExecuteContext(ctx)
	}()
	if c.grpc, c.http = child.ScanAddresses(bufio.NewScanner(banner)); c.http == "" {
		return nil, cmp.Or(c.stop(), errors.New("the coordinator ended before it served"))
	}
	return c, nil
}

const (
	resourcePollInterval = 20 * time.Millisecond
	// maxProblemDuration gives recovery the time to free the prepared slots of a killed run.
	maxProblemDuration = 10 * time.Second
)

// awaitResources returns when transactions can use every database, or with a lasting problem. It
// also waits for the branches of a killed run, whose locks would block the first migration.
func (c *embeddedCoordinator) awaitResources(ctx context.Context) error {
	conn, err := remote.Dial(c.grpc)
	if err != nil {
		return err
	}
	defer conn.Close()
	begun := time.Now()
	return pause.Until(ctx, resourcePollInterval, func() (bool, error) {
		var problems []string
		if !child.Answers(ctx, c.http, "/readyz") {
			problems = append(problems, "the coordinator is not ready")
		}
		resources, err := conn.Resources(ctx)
		waited, isRecovering := time.Since(begun), false
		for _, r := range resources {
			isRecovering = isRecovering || r.InDoubt > 0 && r.Oldest > waited
			if !r.Up || r.Problem != "" {
				problems = append(problems,
					fmt.Sprintf("resource %s: %s", r.Name, cmp.Or(r.Problem, "no response")))
			}
		}
		if err != nil || waited < maxProblemDuration && (isRecovering || len(problems) > 0) {
			return false, err
		}
		if len(problems) > 0 {
			err = &exit.Error{Code: exit.Failure, What: strings.Join(problems, "\n"),
				Data: "gavel's roles and tables are set up.",
				Do:   "Correct this, then run this command again."}
		}
		return true, err
	})
}

func (c *embeddedCoordinator) stop() error {
	c.cancel()
	<-c.ended
	return c.err
}
