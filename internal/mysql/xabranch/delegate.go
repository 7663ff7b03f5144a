package xabranch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/rowwatch"
	"github.com/gavel-tx/gavel/txn"
)

// Delegate is an ordinary transaction at a database that has opted in with [MarkerSchema]. It sends
// no XA statement, and must not be prepared:
//
//	alone                CheckGuard, CommitOnePhase
//	with other branches  Lock, CheckGuard, WriteRow, the coordinator's grant, Decide
//
// Rollback is possible until Decide.
type Delegate struct {
	*Branch
	cache *Cache
	// evidence is set by WriteRow.
	evidence txn.Evidence
	// hasCallGuard is set by WatchCall.
	hasCallGuard bool
	// mayBeRolledBackByCall is true once the check of a call has missed its savepoint.
	mayBeRolledBackByCall bool
}

// BeginDelegate begins a Delegate if conn can write markers and claim then returns true. Otherwise
// it begins nothing, and returns nil. o.Cache is required. The errors are as for [Begin].
func BeginDelegate(
	ctx context.Context, conn *sql.Conn, o BeginOptions, claim func() bool,
) (*Delegate, error) {
	place, canDelegate, err := identifyDelegate(ctx, conn, o.Cache)
	if err != nil {
		return nil, fmt.Errorf("xabranch: identify the server: %w", err)
	}
	if !canDelegate || !claim() {
		return nil, nil
	}
	b := &Branch{conn: conn, place: place, isOrdinary: true, isUnnamed: true}
	if _, err := start(ctx, b, o, beginOrdinary()...); err != nil {
		return nil, err
	}
	return &Delegate{Branch: b, cache: o.Cache}, nil
}

// identifyDelegate fills the cache, so a following [Begin] sends no further query.
func identifyDelegate(ctx context.Context, conn *sql.Conn, c *Cache) (Place, bool, error) {
	place, isCached := c.load(conn)
	canWrite, isChecked := c.loadMarkerCheck()
	if isCached && (isChecked || !place.IsDelegate) {
		return place, place.IsDelegate && canWrite, nil
	}
	readAt := time.Now()
	place, err := identifyOutsideTx(ctx, conn)
	if errors.Is(err, ErrNoSetup) {
		return place, false, nil // The XA branch reports the missing tables.
	}
	if err != nil {
		return place, false, err
	}
	c.store(conn, cachedPlace{place, readAt})
	if place.IsDelegate && !isChecked {
		if err := conn.QueryRowContext(ctx, branchsql.CanDelegate).Scan(&canWrite); err != nil {
			return place, false, err
		}
		c.markerCheck.Store(&markerCheck{canWrite, readAt})
		err = exec(ctx, conn, branchsql.Commit)
	}
	return place, place.IsDelegate && canWrite, err
}

// Lock gives the transaction its name, and the user lock by which the adapter finds its session.
// timeout is as in [BeginOptions]. Only the first successful call has an effect.
func (d *Delegate) Lock(ctx context.Context, name txn.Name, timeout time.Duration) error {
	if !d.isUnnamed {
		return nil
	}
	d.name = name
	err := d.lockSession(ctx, timeout)
	if Number(err) == branchsql.CheckFailed {
		d.cache.clear()
		if err = d.reloadSettings(ctx); err == nil {
			err = d.lockSession(ctx, timeout)
		}
	}
	if err != nil {
		return fmt.Errorf("xabranch: lock %s: %w", name, err)
	}
	d.isUnnamed = false
	return nil
}

// reloadSettings reads no table, so it neither takes a snapshot nor locks a row.
func (d *Delegate) reloadSettings(ctx context.Context) error {
	now, err := About(ctx, d.conn)
	if err == nil {
		err = now.checkSameSession(d.place)
	}
	if err != nil {
		return err
	}
	now.system, now.Position, now.autocommit = d.place.system, d.place.Position, d.place.autocommit
	now.Identity = identityOf(now.system, now.serverID, now.Database)
	d.place = now
	return nil
}

// CheckGuard reports whether the transaction that BeginDelegate has begun is still open. It drops
// all savepoints, so it must follow the application's last statement.
func (d *Delegate) CheckGuard(ctx context.Context) (isOpen bool, err error) {
	if d.hasPassedGuard {
		return true, nil
	}
	err = exec(ctx, d.conn, branchsql.CheckGuard)
	if Number(err) == numNoSavepoint {
		return false, nil
	}
	d.hasPassedGuard = err == nil
	return d.hasPassedGuard, err
}

// HasCallGuard reports whether the last WatchCall has set its savepoint. MariaDB refuses savepoints
// once the transaction has used an Aria table. The check then reads the session's counters, which
// replaces FOUND_ROWS().
func (d *Delegate) HasCallGuard() bool { return d.hasCallGuard }

// ExplainsLostGuard reports whether a rollback by the server explains that CheckGuard has found no
// guard. statementErr is the error of the application's last statement, or nil. Without such an
// explanation, any statement may have committed.
func (d *Delegate) ExplainsLostGuard(statementErr error) bool {
	n := Number(statementErr)
	return d.mayBeRolledBackByCall || slices.Contains(branchsql.Fatal, n) ||
		slices.Contains(branchsql.Conflicts, n)
}

// WriteRow runs the checks of [Branch.Prepare] and writes the branch's row. After Yes the
// transaction is still open. After No it has been rolled back.
func (d *Delegate) WriteRow(ctx context.Context, o PrepareOptions) Verdict {
	v := d.writeRow(ctx, o)
	if d.evidence = v.Evidence; v.Vote != txn.VoteYes {
		d.cache.clear()
	}
	return v
}

// Decide commits the transaction with the marker of a grant, after WriteRow:
//
//	(elsewhere)  the grant is for another server or database: a retryable No
//	(unmarked)   the INSERT has not reported one row, so COMMIT is not sent: No
//	(committed)  COMMIT has succeeded, and the session still had the user lock: Committed
//	(refused)    a read-only server has refused COMMIT, and the session still had the user lock
//	             after ROLLBACK: a retryable No
//	(unproven)   anything else: Unknown
//
// The response to COMMIT alone proves nothing, because a proxy may have sent it to a new session.
// COMMIT ignores the end of ctx. Decide closes the connection unless it can be reused.
func (d *Delegate) Decide(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) Verdict {
	d.preparedAt = time.Now()
	if err := d.insertMarker(ctx, id, at, decision); err != nil {
		return d.refuseMarker(ctx, err) // (elsewhere), (unmarked)
	}
	d.ended = true
	ctx = context.WithoutCancel(ctx)
	commitErr := exec(ctx, d.conn, branchsql.Commit)
	err := commitErr
	if Number(commitErr) == branchsql.ReadOnly {
		err = exec(ctx, d.conn, branchsql.Rollback)
	}
	if err == nil {
		err = d.releaseLock(ctx)
	}
	if err != nil {
		Discard(d.conn)
		return Verdict{Err: err, SQLState: SQLState(err),
			Reason: "the COMMIT with the marker was not confirmed"} // (unproven)
	}
	if commitErr != nil {
		d.cache.clear()
		Discard(d.conn)
		return Verdict{Vote: txn.VoteNo, Err: commitErr, SQLState: txn.SerializationFailure,
			Reason: "the server became read-only before the COMMIT"} // (refused)
	}
	// The adapter kills a session that has kept a marker uncommitted for too long.
	if d.restoreSettings(ctx) != nil || time.Since(d.preparedAt) > lateCommit {
		Discard(d.conn)
	}
	return Verdict{Vote: txn.VoteCommitted, Evidence: d.evidence} // (committed)
}

func (d *Delegate) insertMarker(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) error {
	if at.Identity != d.evidence.Identity {
		return fmt.Errorf("%w (%s instead of %s)", ErrIdentity, d.evidence.Identity, at.Identity)
	}
	insert := branchsql.Fill(branchsql.InsertMarker, quoteName(d.name),
		strconv.FormatUint(d.place.fingerprint, 10), "'"+id.String()+"'",
		fmt.Sprintf("X'%x'", decision))
	return rowwatch.Run(ctx, func(ctx context.Context) error {
		r, err := d.conn.ExecContext(ctx, insert)
		if err != nil {
			return err
		}
		n, err := r.RowsAffected()
		if err == nil && n != 1 {
			err = fmt.Errorf("%w: the marker's INSERT affected %d rows", ErrProtocol, n)
		}
		return err
	})
}

// refuseMarker rolls back after the marker was not written. A retry identifies the server again.
func (d *Delegate) refuseMarker(ctx context.Context, err error) Verdict {
	d.cache.clear()
	v := d.rollbackAndVoteNo(ctx, err, "the marker was not written: "+err.Error())
	Discard(d.conn) // The adapter may be about to kill the session.
	switch n := Number(err); {
	case errors.Is(err, ErrIdentity):
		v.Reason = "the coordinator has granted the commit at another server or database"
	case n == numDuplicate:
		v.Reason = "the coordinator had stopped waiting for the marker"
	case n == branchsql.CheckFailed, n == numOption:
		v.Reason = "the session or a setting of the server changed before the marker was written"
	case !slices.Contains(branchsql.NoAccess, n):
		return v
	}
	v.SQLState = txn.SerializationFailure
	return v
}

// Kill ends the transaction's session from another connection. It needs no user lock, and fails if
// the session has ended, or other leads to another server or a later run of the server.
func (d *Delegate) Kill(ctx context.Context, other *sql.Conn) error {
	p := d.place
	return exec(ctx, other, branchsql.Fill(branchsql.KillSession, fmt.Sprint(p.serverID),
		fmt.Sprint(p.session), fmt.Sprint(p.runMark)))
}

// Inspect reports whether text shows a statement that ends the transaction, and whether it has a
// statement that can hide such an end, as CALL can.
func (d *Delegate) Inspect(text string) (ends, mayHideEnd bool) {
	effect := d.place.scanText(text).effect
	return effect >= branchsql.Ends, effect == branchsql.Hides || effect == branchsql.Calls
}
