package xabranch

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// fillSQL supplies the name, the fingerprint, the session's own wait_timeout, and further numbers.
func (b *Branch) fillSQL(statement string, more ...uint64) string {
	literals := []string{quoteName(b.name)}
	for _, n := range append([]uint64{b.place.fingerprint, b.place.waitTimeout}, more...) {
		literals = append(literals, strconv.FormatUint(n, 10))
	}
	return branchsql.Fill(statement, literals...)
}

// lockSession takes the branch's user lock, and limits the session's idle time. The limit frees the
// branch of a paused process, even if the adapter may not kill sessions.
func (b *Branch) lockSession(ctx context.Context, timeout time.Duration) error {
	seconds := uint64(math.MaxInt32)
	if timeout > 0 {
		seconds = uint64(timeout/time.Second) + branchsql.IdleMarginSeconds
	}
	return exec(ctx, b.conn, b.fillSQL(branchsql.Lock, seconds))
}

// unlockSession undoes the changes of Begin, and checks that session and database are unchanged.
func (b *Branch) unlockSession(ctx context.Context) error {
	if err := b.restoreSettings(ctx); err != nil || b.isUnnamed {
		return err
	}
	err := b.releaseLock(ctx)
	if Number(err) != branchsql.CheckFailed {
		return err
	}
	now, err := About(ctx, b.conn)
	if err == nil {
		err = now.checkSameSession(b.place)
	}
	if err != nil {
		return err
	}
	// The application has released the lock.
	return exec(ctx, b.conn, b.fillSQL("SET SESSION wait_timeout = IF(RELEASE_LOCK($1), $3, $3), "+
		branchsql.RestoreSession))
}

// releaseLock undoes lockSession. Its success proves that the session has held the user lock.
func (b *Branch) releaseLock(ctx context.Context) error {
	return exec(ctx, b.conn, branchsql.Fill(branchsql.Unlock, quoteName(b.name),
		fmt.Sprint(databaseID(b.place.Database)), fmt.Sprint(b.place.waitTimeout)))
}

func (b *Branch) restoreSettings(ctx context.Context) error {
	if err := b.restoreChecks(ctx); err != nil || !b.isOrdinary || !b.place.autocommit {
		return err
	}
	return exec(ctx, b.conn, "SET autocommit = 1")
}

// checkSameSession returns ErrPooled or ErrMoved if the session or its database has changed.
func (p Place) checkSameSession(before Place) error {
	switch {
	case p.session != before.session:
		return fmt.Errorf("%w: session %d, then %d", ErrPooled, before.session, p.session)
	case p.Database != before.Database:
		return fmt.Errorf("%w (it was %q, and is %q): begin in the database that is meant, and "+
			"leave USE out", ErrMoved, before.Database, p.Database)
	}
	return nil
}
