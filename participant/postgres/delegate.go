package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// ErrMarkers is returned for a call with more than participant.MaxMarkers ids. Nothing was done.
var ErrMarkers = fmt.Errorf("postgres: more than %d markers in one call", participant.MaxMarkers)

// Decide returns the outcomes of transactions that were delegated to this database, and aborts the
// undecided transactions:
//
//	(foreign)   the branch belongs to another log: Foreign
//	(held)      the database differs from the evidence, or its history went backwards: Held
//	(busy)      the client is inserting the marker: Unknown
//	(waiting)   the synchronous standby has not confirmed the marker: Unknown
//	(garbled)   the marker cannot be parsed, and may be from a newer version: Held
//	(committed) there is a commit marker: Committed
//	(never)     there is an abort marker: RolledBack
//
// A marker becomes visible before it is replicated if its wait for the standby is cancelled. So
// Decide commits a synchronous write after reading the markers, to prove that they are durable.
//
// If the marker table is missing or inaccessible, the error is participant.ErrNoMarkers. Decide
// requires the log's resolver lock, so a deposed process cannot write after its successor starts.
func (r *Resource) Decide(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := r.shared.Admit(f, len(b)); err != nil {
		return nil, err
	}
	findings := make([]participant.Finding, len(b))
	if len(b) == 0 {
		return findings, nil
	}
	err := r.shared.Act(ctx, f, func(s *session) error { return r.decide(ctx, s, f, b, findings) })
	if held, ok := errors.AsType[*HeldError](err); ok {
		for i := range findings {
			findings[i] = participant.Finding{Standing: txn.StandingHeld, Reason: held.Error(),
				Evidence: txn.Evidence{Identity: held.Found.Identity,
					Position: held.Found.Position}}
		}
		return findings, nil
	}
	if err != nil {
		return nil, err
	}
	return findings, nil
}

func (r *Resource) decide(
	ctx context.Context, s *session, f txn.Fence, b []participant.Branch,
	findings []participant.Finding,
) error {
	_, before := r.shared.Past.Known()
	place, err := r.inspectServer(ctx, s, before)
	if err != nil {
		return err
	}
	var ids []txn.ID
	for i := range b {
		if findings[i] = checkMarkerPlace(place, f, b[i]); !sqlresource.Answered(findings[i]) {
			ids = append(ids, b[i].Name.ID())
		}
	}
	if len(ids) > 0 {
		if place, err = r.readDecisions(ctx, s, place, ids, b, findings); err != nil {
			return err
		}
	}
	for i := range findings {
		if sqlresource.Answered(findings[i]) {
			findings[i].Evidence = txn.Evidence{Identity: place.Identity, Position: place.Position}
		}
	}
	return nil
}

// checkMarkerPlace returns the finding for the cases (foreign) and (held), or the zero Finding.
func checkMarkerPlace(place pgbranch.Place, f txn.Fence, b participant.Branch) participant.Finding {
	if b.Name.Log != f.Log || f.Log == 0 {
		return sqlresource.ForeignLog()
	}
	if reason := place.NotThatOf(b.Evidence); !b.Evidence.IsZero() && reason != "" {
		return participant.Finding{Standing: txn.StandingHeld, Reason: reason}
	}
	return participant.Finding{}
}

// readDecisions fills in the remaining findings from the markers. The returned position is after
// those markers.
func (r *Resource) readDecisions(
	ctx context.Context, s *session, before pgbranch.Place, ids []txn.ID,
	b []participant.Branch, findings []participant.Finding,
) (pgbranch.Place, error) {
	markers, err := pgbranch.EnsureMarkers(ctx, s.PgConn, ids)
	if err = wrapNoMarkers(err); err != nil {
		return before, fmt.Errorf("postgres: decide at %s: %w", r.config.Name, err)
	}
	barrierErr := pgbranch.Barrier(ctx, s.PgConn)
	if barrierErr != nil && !errors.Is(barrierErr, pgbranch.ErrNotReplicated) {
		return before, fmt.Errorf("postgres: make the markers of %s durable: %w", r.config.Name,
			barrierErr)
	}
	after, err := r.inspectServer(ctx, s, before.Position)
	if err != nil {
		return before, err
	}
	for i := range b {
		if !sqlresource.Answered(findings[i]) {
			marker, exists := markers[b[i].Name.ID()]
			findings[i] = classifyMarker(marker, exists, barrierErr)
		}
	}
	return after, nil
}

// wrapNoMarkers translates pgbranch.ErrNoMarkers to participant.ErrNoMarkers.
func wrapNoMarkers(err error) error {
	if errors.Is(err, pgbranch.ErrNoMarkers) {
		return fmt.Errorf("%w: %w", participant.ErrNoMarkers, err)
	}
	return err
}

func classifyMarker(m pgbranch.Marker, exists bool, barrierErr error) participant.Finding {
	switch {
	case !exists:
		return participant.Finding{
			Reason: "its client is committing it at this moment"} // (busy)
	case barrierErr != nil:
		return participant.Finding{Reason: barrierErr.Error()} // (waiting)
	}
	return sqlresource.Decided(m.Never, m.Decision) // (garbled), (committed), (never)
}

// RemoveMarkers deletes commit markers. It keeps abort markers and the markers of other logs.
func (r *Resource) RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error {
	if len(ids) > participant.MaxMarkers {
		return ErrMarkers
	}
	if err := r.shared.Admit(f, 0); err != nil {
		return err
	}
	own := sqlresource.OfLog(ids, f.Log)
	return r.shared.Act(ctx, f, func(s *session) error {
		_, before := r.shared.Past.Known()
		if _, err := r.inspectServer(ctx, s, before); err != nil {
			return err
		}
		if err := wrapNoMarkers(pgbranch.RemoveMarkers(ctx, s.PgConn, own)); err != nil {
			return fmt.Errorf("postgres: remove markers of %s: %w", r.config.Name, err)
		}
		return nil
	})
}

var _ participant.MarkerFinder = (*Resource)(nil)

// FindMarkers implements participant.MarkerFinder.
func (r *Resource) FindMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) ([]txn.ID, error) {
	if err := r.shared.Admit(f, 0); err != nil {
		return nil, err
	}
	var markers map[txn.ID]pgbranch.Marker
	err := r.shared.Use(ctx, func(s *session) (err error) {
		// Verify the server first, because the wrong database would simply have no markers.
		_, before := r.shared.Past.Known()
		if _, err := r.inspectServer(ctx, s, before); err != nil {
			return err
		}
		markers, err = pgbranch.ReadMarkers(ctx, s.PgConn, ids)
		return wrapNoMarkers(err)
	})
	if err != nil {
		return nil, fmt.Errorf("postgres: find markers of %s: %w", r.config.Name, err)
	}
	var found []txn.ID
	for _, id := range ids {
		if m, exists := markers[id]; exists && !m.Never {
			found = append(found, id)
		}
	}
	return found, nil
}

// listMarkers lists the commit markers if the marker table is usable. A session caches only that
// the table is usable, because a missing table may be created at any time.
func (r *Resource) listMarkers(ctx context.Context, s *session, log txn.LogID) ([]txn.ID, error) {
	if log == 0 {
		return nil, nil
	}
	if !s.hasMarkers {
		setup, err := pgbranch.LookMarkers(ctx, s.PgConn)
		if err != nil {
			return nil, err
		}
		if s.hasMarkers = setup.Usable(); !s.hasMarkers {
			return nil, nil
		}
	}
	ids, err := pgbranch.ListMarkers(ctx, s.PgConn, log, r.markers.Start(log),
		participant.MaxMarkers)
	if errors.Is(err, pgbranch.ErrNoMarkers) {
		s.hasMarkers = false // The table or its grants were removed.
		return nil, nil
	}
	r.markers.Advance(ids)
	return ids, err
}

// checkMarkers checks that this database can be a delegate. A missing marker table is a fault only
// if the operator has chosen the database.
func (f serverFacts) checkMarkers(setup pgbranch.MarkerSetup, fix string) []participant.Check {
	switch {
	case f.isChosen && !setup.Usable():
		report := check.Warn
		if f.isDelegateWithoutSlots() {
			report = check.Fail // Clients would have to prepare every branch.
		}
		return []participant.Check{report(fix, "this database is the chosen delegate, but %s",
			cmp.Or(setup.Fault, "gavel.marker is missing"))}
	case f.isChosen:
		return []participant.Check{check.OK("this database is the chosen delegate: it commits " +
			"last, without PREPARE")}
	case !setup.There:
		return nil
	case setup.Fault != "":
		return []participant.Check{check.Warn(fix,
			"decisions cannot be left to this database: %s", setup.Fault)}
	}
	return []participant.Check{check.OK("decisions can be left to this database, in gavel.marker")}
}
