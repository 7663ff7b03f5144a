package mysql

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// endTimeout bounds the wait for the holder of the right to end, and for its crew.
	endTimeout = 5 * time.Second
	// crewPlaces are the places of a crew. No process has more connections.
	crewPlaces = sqlresource.MaxConns
)

// right is the sole right to finish the branches of one log in this database. Its mark is a user
// lock of the control connection whose name no other process knows.
type right struct{ *sqlresource.Right[*session] }

// lock and place name the user locks, which are the server's: other databases have their own.
func (t right) lock() string {
	return fmt.Sprintf("'gavel.right.%s.%08x'", t.Log, t.Control.number)
}

func (t right) place(n int) string {
	return fmt.Sprintf("'gavel.crew.%s.%08x.%d'", t.Log, t.Control.number, n)
}

// row selects the right's row in gavel.resolver.
func (t right) row() string {
	return fmt.Sprintf("log = %d AND db = %d", t.Log, t.Control.number)
}

// takeRight implements sqlresource.Dialect.
func (k *connector) takeRight(
	ctx context.Context, f txn.Fence, instance string,
) (*sqlresource.Right[*session], error) {
	control, err := k.connect(ctx)
	if err != nil {
		return nil, err
	}
	t := right{&sqlresource.Right[*session]{Log: f.Log, Epoch: f.Epoch, Control: control,
		Mark: "'gavel.own." + rand.Text() + "'"}}
	return t.Right, t.take(ctx, instance)
}

// take takes the right over from a lower epoch. The row of the log is locked meanwhile, so one
// process takes at a time. It is changed only after the old crew has ended.
func (t right) take(ctx context.Context, instance string) error {
	tx, err := t.Control.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("mysql: take the right: %w", err)
	}
	err = t.takeIn(ctx, tx, instance)
	if err == nil {
		err = tx.Commit()
	}
	// After the commit this does nothing.
	_ = tx.Rollback()
	if xabranch.Number(err) == numStatementLog {
		err = fmt.Errorf("%w (%w)", xabranch.ErrStatementLog, err)
	}
	if err != nil {
		return fmt.Errorf("mysql: take the right: %w", err)
	}
	return nil
}

func (t right) takeIn(ctx context.Context, tx *sql.Tx, instance string) error {
	// The row is inserted first: without one there would be nothing to lock.
	_, err := tx.ExecContext(ctx, fmt.Sprintf(`INSERT INTO gavel.resolver (log, db, epoch,
		instance) VALUES (%d, %d, 0, '') ON DUPLICATE KEY UPDATE epoch = epoch`, t.Log,
		t.Control.number))
	if err != nil {
		return err
	}
	var epoch txn.Epoch
	var holder uint64
	var last string
	err = tx.QueryRowContext(ctx, fmt.Sprintf(`SELECT epoch, instance,
		COALESCE(IS_USED_LOCK(%s), 0) FROM gavel.resolver WHERE %s FOR UPDATE`,
		t.lock(), t.row())).Scan(&epoch, &last, &holder)
	switch {
	case err != nil:
		return err
	case epoch > t.Epoch:
		return fmt.Errorf("epoch %d holds the right, not %d: %w", epoch, t.Epoch,
			participant.ErrFenced)
	case epoch == t.Epoch && holder != 0 && last != instance:
		return fmt.Errorf("session %d holds the right: %w", holder, participant.ErrNotResolver)
	}
	if err := endHolder(ctx, tx, t.lock(), holder); err != nil {
		return err
	}
	if err := endHolder(ctx, tx, t.Mark, 0); err != nil {
		return err
	}
	// From now on no session can join the old crew, because it would see who holds the right. Those
	// that joined before hold their places, and end here.
	if err := t.endCrew(ctx, tx); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, fmt.Sprintf("UPDATE gavel.resolver SET epoch = %d, "+
		"instance = '%s' WHERE %s", t.Epoch, instance, t.row()))
	return err
}

// endHolder ends the session that holds a lock, if any does, and takes the lock.
func endHolder(ctx context.Context, tx *sql.Tx, lock string, holder uint64) error {
	if err := kill(ctx, tx, holder); err != nil {
		return err
	}
	return inherit(ctx, tx, lock, holder, endTimeout)
}

// kill ends a session. Zero is none.
func kill(ctx context.Context, tx *sql.Tx, holder uint64) error {
	if holder == 0 {
		return nil
	}
	_, err := tx.ExecContext(ctx, fmt.Sprintf("KILL CONNECTION %d", holder))
	if err != nil && xabranch.Number(err) != numNoThread {
		return fmt.Errorf("%w: end session %d of an older epoch: %w",
			participant.ErrNotResolver, holder, err)
	}
	return nil
}

// inherit takes the lock of a session that was killed.
func inherit(
	ctx context.Context, tx *sql.Tx, lock string, holder uint64, wait time.Duration,
) error {
	var got sql.NullBool
	err := tx.QueryRowContext(ctx, fmt.Sprintf("SELECT GET_LOCK(%s, %.3f)", lock,
		wait.Seconds())).Scan(&got)
	if err == nil && !got.Bool {
		err = fmt.Errorf("%w: session %d of an older epoch did not end",
			participant.ErrNotResolver, holder)
	}
	return err
}

// numNoThread is the server's error for a session that is gone.
const numNoThread = 1094

// numStatementLog is the server's error for a write that binlog_format does not allow.
const numStatementLog = 1665

// endCrew ends all sessions that hold a place, and returns when they have ended. A killed session
// gives its place up when its statement has ended. All of them are killed first, so they end in
// parallel, and the wait for all is as long as for one.
func (t right) endCrew(ctx context.Context, tx *sql.Tx) error {
	columns := make([]string, crewPlaces)
	holders := make([]uint64, crewPlaces)
	into := make([]any, crewPlaces)
	for i := range columns {
		columns[i] = "COALESCE(IS_USED_LOCK(" + t.place(i) + "), 0)"
		into[i] = &holders[i]
	}
	err := tx.QueryRowContext(ctx, "SELECT "+strings.Join(columns, ", ")).Scan(into...)
	if err != nil {
		return err
	}
	for _, holder := range holders {
		if err := kill(ctx, tx, holder); err != nil {
			return err
		}
	}
	began := time.Now()
	for i, holder := range holders {
		if holder == 0 {
			continue
		}
		lock := t.place(i)
		rest := max(endTimeout-time.Since(began), 0)
		if err := inherit(ctx, tx, lock, holder, rest); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "DO RELEASE_LOCK("+lock+")"); err != nil {
			return err
		}
	}
	return nil
}

// join implements sqlresource.Dialect. The lock of the crew is a place in it.
func join(ctx context.Context, crew *sqlresource.Right[*session], s *session) error {
	if s.crew == crew {
		return nil
	}
	t := right{crew}
	if s.crew != nil {
		if _, err := s.ExecContext(ctx, "DO RELEASE_LOCK("+s.place+")"); err != nil {
			return s.note(err)
		}
		s.crew = nil
	}
	if err := t.takePlace(ctx, s); err != nil {
		return s.note(err)
	}
	// The number of a connection is not enough: the numbers start again with the server, so another
	// process may have the same one. The other lock has a secret name.
	var holder, own uint64
	err := s.QueryRowContext(ctx, "SELECT COALESCE(IS_USED_LOCK("+t.lock()+"), 0), "+
		"COALESCE(IS_USED_LOCK("+t.Mark+"), 0)").Scan(&holder, &own)
	if err != nil {
		return s.note(err)
	}
	if holder != t.Control.id || own != holder {
		s.broken = true // its place goes with it
		return sqlresource.ErrRightLost
	}
	s.crew = crew
	return nil
}

// takePlace takes a place that is free. Two sessions that try the same one at once try the next.
func (t right) takePlace(ctx context.Context, s *session) error {
	for i := range crewPlaces {
		var got sql.NullBool
		s.place = t.place((int(s.id) + i) % crewPlaces)
		err := s.QueryRowContext(ctx, "SELECT GET_LOCK("+s.place+", 0)").Scan(&got)
		if err != nil || got.Bool {
			return err
		}
	}
	s.broken = true
	return fmt.Errorf("mysql: all %d places of the crew are taken: %w", crewPlaces,
		participant.ErrNotResolver)
}
