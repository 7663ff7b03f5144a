package dev

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/keys"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// singleNode is the usual set-up: a coordinator with its log in a directory.
type singleNode struct {
	base
	coordinator *child.Process
}

// open starts everything, and says so when transactions are taken.
func (s *singleNode) open(ctx context.Context) error {
	if err := s.openBanks(ctx); err != nil {
		return err
	}
	if err := s.openCoordinator(ctx); err != nil {
		return err
	}
	var err error
	if s.conn, err = remote.Dial(s.coordinator.GRPC); err != nil {
		return err
	}
	if s.opts.kv {
		if err := s.openAccounts(ctx); err != nil {
			return err
		}
	}
	return s.printStartScreen(ctx, s.opts.newScreen(s.coordinator.GRPC, s.coordinator.HTTP))
}

// segmentSize is that of the log's first segments, in bytes. Filling them is most of the work of
// making a log.
const segmentSize = 4 << 20

// logName is the directory of the log, below that of the data.
const logName = "log"

// openCoordinator makes a log, and starts the binary on it.
func (s *singleNode) openCoordinator(ctx context.Context) error {
	log := filepath.Join(s.dir(), logName)
	_, err := createLog(log, txn.NewLogID)
	s.reusedData = s.opts.data != "" && errors.Is(err, txlog.ErrExists)
	if err != nil && !s.reusedData {
		return exit.WrapLogError(log, err)
	}
	s.coordinator = s.newCoordinator("coordinator", "--data", log)
	s.coordinator.GRPC, s.coordinator.HTTP = s.opts.grpc.addr, s.opts.http.addr
	return s.coordinator.Launch(ctx)
}

// serve starts again what was killed, and does what the keys say, until ctx ends.
func (s *singleNode) serve(ctx context.Context) error {
	pressed, stop := keys.Read(s.io)
	defer stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case key := <-pressed:
			switch {
			case key == 'c' && !s.opts.kv:
				// The coordinator prepares a store's branch, so its client cannot stage the crash.
				err = s.demonstrateCrash(ctx)
			case key == 'q':
				return nil
			}
		case <-s.coordinator.Ended():
			err = s.restartCoordinator(ctx)
		case <-s.banks[0].Ended():
			err = s.restartAndReport(ctx, s.banks[0].Name(), s.banks[0].restart)
		case <-s.banks[1].Ended():
			err = s.restartAndReport(ctx, s.banks[1].Name(), s.banks[1].restart)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// restartCoordinator leaves one alone that has given up: a restart would not help it.
func (s *singleNode) restartCoordinator(ctx context.Context) error {
	if code := s.coordinator.ExitCode(); code > 0 {
		return fmt.Errorf("dev: the coordinator ended with code %d\n%s", code,
			s.coordinator.Tail())
	}
	return s.restartAndReport(ctx, "the coordinator", s.coordinator.Launch)
}

func (s *singleNode) stop(ctx context.Context) error {
	return s.stopAll(ctx, func(ctx context.Context) error {
		return stopProcess(ctx, s.coordinator)
	})
}
