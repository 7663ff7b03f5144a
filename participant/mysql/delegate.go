package mysql

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

var (
	_ participant.Delegate     = (*Resource)(nil)
	_ participant.MarkerFinder = (*Resource)(nil)
)

// numDeadlock is the server's error for the victim of a deadlock.
const numDeadlock = 1213

// Decide returns the outcomes of transactions that were delegated to this database, and aborts the
// undecided transactions:
//
//	(foreign)   the branch belongs to another log: Foreign
//	(held)      there is no marker, and the server has another identity or was restored: Held
//	(unsynced)  the server does not sync each commit, or its binary log: Unknown
//	(busy)      the client has inserted its marker, and has not committed: Unknown
//	(blocked)   a backup's lock blocks the adapter's writes: Unknown
//	(garbled)   the marker cannot be parsed, and may be from a newer version: Held
//	(committed) there is a commit marker: Committed
//	(never)     there is an abort marker: RolledBack
//
// A commit is visible before it is synced or replicated, so Decide commits a write after it has
// read the markers. Decide also kills the session of a client that has been idle for over a second
// without a commit. It works after the opt-in was undone. Without the table gavel.marker, the error
// is participant.ErrNoMarkers.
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
	err := r.shared.Act(ctx, f, func(s *session) error {
		clear(findings)
		return r.decide(ctx, s, f, b, findings)
	})
	if held, ok := errors.AsType[*HeldError](err); ok {
		for i := range findings {
			findings[i] = participant.Finding{Standing: txn.StandingHeld, Reason: held.Error(),
				Evidence: txn.Evidence{Identity: held.Found.Identity,
					Position: held.Found.Position}}
		}
		return findings, nil
	}
	if err != nil {
		return nil, fmt.Errorf("mysql: decide at %s: %w", r.config.Name, err)
	}
	return findings, nil
}

func (r *Resource) decide(
	ctx context.Context, s *session, f txn.Fence, b []participant.Branch,
	findings []participant.Finding,
) error {
	place, err := r.connector.identifyServer(ctx, s)
	if err != nil {
		return err
	}
	var own, abortable []txn.ID
	for i := range b {
		if b[i].Name.Log != f.Log || f.Log == 0 {
			findings[i] = sqlresource.ForeignLog() // (foreign)
			continue
		}
		own = append(own, b[i].Name.ID())
		if reason := place.NotThatOf(b[i].Evidence); reason != "" && !b[i].Evidence.IsZero() {
			findings[i] = participant.Finding{Standing: txn.StandingHeld, Reason: reason} // (held)
		} else {
			abortable = append(abortable, b[i].Name.ID())
			findings[i].Reason = "its client is committing it at this moment" // (busy)
		}
	}
	markers, obstacle, err := settleMarkers(ctx, s, place, own, abortable)
	if err != nil {
		return err
	}
	for i := range b {
		found := &findings[i]
		decision, exists := markers[b[i].Name.ID()]
		mayKill := !sqlresource.Answered(*found) && decision == nil
		switch {
		case exists: // (garbled), (committed), (never)
			*found = sqlresource.Decided(decision == nil, decision)
		case obstacle != "" && found.Standing != txn.StandingForeign:
			*found = participant.Finding{Reason: obstacle} // (unsynced), (blocked)
		}
		if mayKill {
			if err := killIdleHolder(ctx, s, b[i].Name); err != nil {
				found.Reason += "; its session was not killed: " + err.Error()
			}
		}
		if sqlresource.Answered(*found) {
			found.Evidence = txn.Evidence{Identity: place.Identity, Position: place.Position}
		}
	}
	return nil
}

// settleMarkers writes an abort marker for each abortable transaction without a marker, and returns
// the markers of all ids. These markers are durable. If obstacle is set, there is no result.
func settleMarkers(
	ctx context.Context, s *session, place xabranch.Place, ids, abortable []txn.ID,
) (markers markerSet, obstacle string, err error) {
	isSynced, err := syncsEachCommit(ctx, s, place)
	if err != nil || !isSynced {
		return nil, "innodb_flush_log_at_trx_commit or sync_binlog is not 1, so a marker could " +
			"be lost", err
	}
	err = s.withShortLockWait(ctx, func() (err error) {
		if err := insertAbortMarkers(ctx, s, abortable); err != nil {
			return err
		}
		if markers, err = readMarkers(ctx, s, readCommitted, ids); err != nil {
			return err
		}
		_, err = xabranch.Vouch(ctx, s.Conn, 0)
		return err
	})
	if n := xabranch.Number(err); n == numLockTimeout || n == numDeadlock {
		return nil, "a backup or a client holds a lock that the marker needs: " + err.Error(), nil
	}
	return markers, "", err
}

// insertAbortMarkers skips uncommitted markers, so one slow client does not delay the others. The
// primary key alone ensures that a transaction gets only one marker.
func insertAbortMarkers(ctx context.Context, s *session, ids []txn.ID) error {
	written, err := readMarkers(ctx, s, readUncommitted, ids)
	if err != nil {
		return err
	}
	var missing []txn.ID
	for _, id := range ids {
		if _, exists := written[id]; !exists {
			missing = append(missing, id)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	end := fmt.Sprintf(", %d)", s.databaseID)
	_, err = s.ExecContext(ctx, "INSERT IGNORE INTO gavel.marker (txid, db) VALUES ("+
		joinIDs(missing, end+", (")+end)
	return wrapNoMarkers(err)
}

// syncsEachCommit reports whether a commit is durable in InnoDB and in the binary log. After a
// crash, the server rolls back a commit that the binary log lacks.
func syncsEachCommit(ctx context.Context, s *session, place xabranch.Place) (bool, error) {
	if !place.BinaryLog || place.BinaryLogSynced {
		return place.Flush == 1, nil
	}
	engine, err := readBinaryLogEngine(ctx, s)
	return place.Flush == 1 && engine != "", err
}
