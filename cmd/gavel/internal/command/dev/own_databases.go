package dev

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/nextstep"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dbserver"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ownDatabases is the set-up of --resource: one coordinator for the user's databases.
//
// The databases outlive the command, so the log must outlive every branch that it decides. Without
// --data, the log is deleted only after an orderly stop, and only if every database has confirmed
// that it has no prepared branch of the log.
type ownDatabases struct {
	io   ui.IO
	opts options

	databases *initialize.Development
	stateDir  string
	workspace *workspace
	// log is zero until the workspace is known to have a log.
	log         txn.LogID
	coordinator *embeddedCoordinator
}

func (s *ownDatabases) open(ctx context.Context) (err error) {
	begun := s.io.Now()
	s.databases, err = initialize.NewDevelopment(s.io, initialize.DevelopmentConfig{
		Resources:    convertLibraryURLs(dsn.Source{Getenv: s.io.Getenv}, s.opts.resources),
		Applications: s.opts.applications})
	if err != nil {
		return err
	}
	if s.stateDir, err = makeStateDir(s.io.Getenv); err != nil {
		return err
	}
	if err := s.setUp(ctx); err != nil {
		return err
	}
	s.coordinator, err = startCoordinator(ctx, s.io, s.opts, s.logDir(), s.databases.Databases)
	if err != nil {
		return err
	}
	if err := s.coordinator.awaitResources(ctx); err != nil {
		return err
	}
	v := s.opts.newScreen(s.coordinator.grpc, s.coordinator.http)
	for _, d := range s.databases.Databases {
		v.Databases = append(v.Databases, databaseRow{d.Name, d.Address})
	}
	v.Code, v.Took = nextstep.Guides, s.io.Now().Sub(begun).Round(100*time.Millisecond)
	return screenTemplate.ExecuteTemplate(s.io.Out, "own", v)
}

func (s *ownDatabases) logDir() string { return filepath.Join(s.workspace.dir, ownLogName) }

// setUp prepares the databases and the log.
func (s *ownDatabases) setUp(ctx context.Context) error {
	// Parallel test workers would create the roles of one server at the same time.
	turn, err := awaitLock(ctx, s.stateDir)
	if err != nil {
		return err
	}
	defer turn.Close()
	if err := s.databases.Survey(ctx); err != nil {
		return err
	}
	if err := s.databases.RefuseDeployments(ctx); err != nil {
		return err
	}
	if err := s.lockWorkspace(ctx); err != nil {
		return err
	}
	if s.opts.data == "" {
		defer os.Remove(s.workspace.dir) // This succeeds only if a failed start has left it empty.
	}
	if s.log, err = readLogID(s.logDir()); err != nil {
		return err
	}
	if err := s.refuseOtherRuns(ctx); err != nil {
		return err
	}
	if err := s.databases.Apply(ctx, s.workspace.dir); err != nil || s.log != 0 {
		return err
	}
	if s.opts.data == "" {
		file := filepath.Join(s.workspace.dir, databasesName)
		if err := os.WriteFile(file, formatDatabases(s.databases.Databases), 0o600); err != nil {
			return err
		}
	}
	s.log, err = createLog(s.logDir(), initialize.NewDevelopmentLogID)
	return exit.WrapLogError(s.logDir(), err)
}

func (s *ownDatabases) lockWorkspace(ctx context.Context) (err error) {
	sum := sha256.Sum256(formatDatabases(s.databases.Databases))
	dir := cmp.Or(s.opts.data, filepath.Join(s.stateDir, hex.EncodeToString(sum[:8])))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return exit.Usagef("Name another directory with --data.", "%v", err)
	}
	s.workspace, err = openWorkspace(ctx, dir)
	if errors.Is(err, dbserver.ErrInUse) && s.opts.data == "" {
		return otherRunError(s.databases.Databases[0].Name)
	}
	return err
}

func otherRunError(resource string) error {
	return &exit.Error{Code: exit.Refused, Data: "Nothing was changed.",
		What: "another gavel dev serves resource " + resource,
		Do: "Use its address, or stop it. Parallel test workers must share one coordinator, or " +
			"have separate databases."}
}

// A server ends the sessions of a stopped run a moment after the process has ended.
const (
	maxSessionPolls     = 20
	sessionPollInterval = 100 * time.Millisecond
)

// refuseOtherRuns refuses a database that has a coordinator or a prepared branch of another log.
func (s *ownDatabases) refuseOtherRuns(ctx context.Context) error {
	for polls := 1; ; polls++ {
		listings, err := s.databases.List(ctx)
		if err != nil {
			return err
		}
		for i, listing := range listings {
			err = cmp.Or(err, s.checkListing(s.databases.Databases[i].Name, listing))
		}
		if err == nil || polls == maxSessionPolls || !pause.For(ctx, sessionPollInterval) {
			return err
		}
	}
}

func (s *ownDatabases) checkListing(resource string, listing participant.Listing) error {
	for _, c := range listing.Coordinators {
		if c.Log != s.log {
			return otherRunError(resource)
		}
	}
	for _, b := range listing.Branches {
		if b.Name.Log != s.log {
			return &exit.Error{Code: exit.Refused,
				What: fmt.Sprintf("an earlier gavel dev left the prepared branch %s at resource %s",
					b.Name, resource),
				Data: "Nothing was changed. The rows of that branch are locked.",
				Do:   suggestRecovery(s.stateDir, b.Name.Log)}
		}
	}
	return nil
}

func (s *ownDatabases) serve(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-s.coordinator.ended: // stop returns the reason.
	}
	return nil
}

func (s *ownDatabases) stop(ctx context.Context) (err error) {
	if s.databases != nil {
		defer s.databases.Close()
	}
	if s.coordinator != nil {
		err = s.coordinator.stop()
	}
	if s.workspace == nil {
		return err
	}
	if s.opts.data == "" && s.coordinator != nil {
		if reason := s.deleteFinishedLog(ctx); reason != nil {
			fmt.Fprintf(s.io.Err, "The log stays in %s for the next run: %v\n", s.logDir(), reason)
		}
	}
	return errors.Join(err, s.workspace.close())
}

// deleteFinishedLog returns the reason if the log must stay.
func (s *ownDatabases) deleteFinishedLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	listings, err := s.databases.List(ctx)
	if err != nil {
		return err
	}
	for i, listing := range listings {
		if listing.Identity.IsZero() {
			return fmt.Errorf("resource %s has lost its set-up, so its branches are unknown",
				s.databases.Databases[i].Name)
		}
		if len(listing.Branches) > 0 {
			return fmt.Errorf("branch %s is still prepared", listing.Branches[0].Name)
		}
	}
	turn, err := awaitLock(ctx, s.stateDir)
	if err != nil {
		return err
	}
	defer turn.Close()
	return discardDir(s.workspace.dir)
}
