package postgres

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
)

const (
	// lockNumberBit distinguishes resolver lock numbers from the other lock keys of this package.
	lockNumberBit = 1 << 61
	// releasePollInterval is how often publishNumber checks whether older numbers are released.
	releasePollInterval = 5 * time.Millisecond
)

// publishNumber takes an advisory lock on a new random number. Sessions that prepare branches test
// that lock to see whether this resolver lock is still held. The caller holds the resolver lock.
//
// An exiting session releases its locks one at a time, so it may still hold its number after
// releasing the resolver lock. A branch prepared in that window relies on this process to find it.
// So this process must not list branches until the old number is released.
func (t resolverLock) publishNumber(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, terminateTimeoutMs*time.Millisecond,
		fmt.Errorf("postgres: a session still holds the number of an older right: %w",
			participant.ErrNotResolver))
	defer cancel()
	err := pause.Until(ctx, releasePollInterval, func() (released bool, err error) {
		older, err := queryValue(ctx, t.Control.PgConn, t.olderNumbersSQL())
		return older == "0", err
	})
	if err != nil {
		return err
	}
	var random [8]byte
	_, _ = rand.Read(random[:]) // It never fails.
	t.Number = binary.BigEndian.Uint64(random[:])&(lockNumberBit-1) | lockNumberBit
	_, err = queryValue(ctx, t.Control.PgConn, fmt.Sprintf("SELECT pg_advisory_lock(%d)", t.Number))
	return err
}

// olderNumbersSQL counts the other sessions of the log that hold the number of a resolver lock.
func (t resolverLock) olderNumbersSQL() string {
	return fmt.Sprintf(`SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
		AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND l.classid::bigint >= %d AND l.pid <> pg_backend_pid()
		AND a.application_name LIKE 'gavel/%s/%%'`, uint64(lockNumberBit)>>32, t.Log)
}
