package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxLockAttempts limits the attempts to take the resolver lock or to terminate its holders.
	maxLockAttempts = 3
	// terminateTimeoutMs is the timeout of pg_terminate_backend, in milliseconds.
	terminateTimeoutMs = 5000
	// workerLockBit distinguishes the key of the worker lock from the key of the resolver lock.
	workerLockBit = 1 << 60
)

// resolverLock is the exclusive permission to finish one log's branches in this database. Mark is
// the application_name of all sessions that work under the lock.
type resolverLock struct{ *sqlresource.Right[*session] }

func applicationName(log txn.LogID, epoch txn.Epoch, instance string) string {
	return fmt.Sprintf("gavel/%s/%d/%s", log, epoch, instance)
}

// parseEpoch parses the epoch from an application_name. ok is false unless the name belongs to log.
func parseEpoch(application string, log txn.LogID) (epoch txn.Epoch, ok bool) {
	rest, ok := strings.CutPrefix(application, "gavel/"+log.String()+"/")
	digits, _, _ := strings.Cut(rest, "/")
	v, err := strconv.ParseUint(digits, 10, 32)
	return txn.Epoch(v), ok && err == nil
}

// acquireResolverLock implements sqlresource.Dialect.
func (r *Resource) acquireResolverLock(
	ctx context.Context, f txn.Fence, instance string,
) (*sqlresource.Right[*session], error) {
	application := applicationName(f.Log, f.Epoch, instance)
	control, err := r.connector.connectOrTakeSpare(ctx, application, sqlresource.ForControl)
	if err != nil {
		return nil, err
	}
	t := resolverLock{&sqlresource.Right[*session]{Log: f.Log, Epoch: f.Epoch, Control: control,
		Mark: application}}
	if err := t.acquire(ctx); err != nil {
		return t.Right, err
	}
	return t.Right, r.outbox.listen(ctx, control)
}

// replaceEndedControl reacquires the resolver lock if its control session has ended while a worker
// session is still open. If a newer epoch has a session, the error is participant.ErrFenced.
func (r *Resource) replaceEndedControl(ctx context.Context, f txn.Fence) error {
	old := r.shared.HeldLock(f)
	if old == nil || !old.Control.hasEnded.Load() {
		return nil
	}
	err := r.shared.Poll(ctx, func(s *session) error {
		sessions, err := queryRows(ctx, s.PgConn, sessionsSQL)
		if err == nil {
			_, err = readLogs(f, sessions, nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.shared.ReplaceLock(ctx, f, old)
}

func (t resolverLock) acquire(ctx context.Context) error {
	for range maxLockAttempts {
		got, err := queryValue(ctx, t.Control.PgConn,
			fmt.Sprintf("SELECT pg_try_advisory_lock(%d)", t.Log))
		if err != nil {
			return err
		}
		if got == "t" {
			if err := t.publishNumber(ctx); err != nil {
				return err
			}
			if _, err := queryRows(ctx, t.Control.PgConn, "NOTIFY "+arrivalChannel); err != nil {
				return err
			}
			// The old process can start no new workers now, because they would see the new holder
			// of the resolver lock. Terminate its existing workers.
			return t.terminateHolders(ctx, uint64(t.Log)|workerLockBit)
		}
		if err := t.terminateHolders(ctx, uint64(t.Log)); err != nil {
			return err
		}
	}
	return fmt.Errorf("postgres: %w", participant.ErrNotResolver)
}

// terminateHolders terminates all other sessions that hold the lock, and waits until they are gone.
// A holder with a higher epoch and the same role fences this process. If another process with the
// same epoch holds the resolver lock, that process keeps it.
func (t resolverLock) terminateHolders(ctx context.Context, lock uint64) error {
	for range maxLockAttempts {
		holders, err := queryRows(ctx, t.Control.PgConn,
			holdersSQL(lock)+" AND l.pid <> pg_backend_pid()")
		if err != nil || len(holders) == 0 {
			return err
		}
		for _, h := range holders {
			// The server reads its locks and its sessions at different moments. A holder without a
			// role has ended or started in between, so acquire must try again.
			if lock == uint64(t.Log) && readHolder(h).role == "" {
				return nil
			}
			if err := t.checkCanTerminate(lock, readHolder(h)); err != nil {
				return err
			}
		}
		// Signal all holders before waiting for any. PostgreSQL polls for termination only every
		// 100 ms, and there are many workers.
		for _, timeout := range []int{0, terminateTimeoutMs} {
			for _, h := range holders {
				// Continue after an error. With two names, each role can end only its own sessions.
				err = cmp.Or(err, t.terminateHolder(ctx, readHolder(h), timeout))
			}
			if err != nil {
				return err
			}
		}
	}
	return fmt.Errorf("postgres: sessions of an older epoch did not end: %w",
		participant.ErrNotResolver)
}

// lockHolder is a session that holds the resolver lock or the worker lock.
type lockHolder struct {
	pid, application, role string
	// sameRole is set if the holder has the adapter's role. Any role can take the lock and set any
	// application_name, so the name is trusted only if sameRole is set.
	sameRole bool
}

// readHolder reads a row of holdersSQL.
func readHolder(row []string) lockHolder {
	return lockHolder{pid: row[0], application: row[1], role: row[2], sameRole: row[3] == "true"}
}

// checkCanTerminate returns an error if this process must not terminate the holder.
func (t resolverLock) checkCanTerminate(lock uint64, h lockHolder) error {
	epoch, known := parseEpoch(h.application, t.Log)
	known = known && h.sameRole
	switch {
	case known && epoch > t.Epoch:
		return fmt.Errorf("postgres: epoch %d holds the right, not %d: %w", epoch, t.Epoch,
			participant.ErrFenced)
	case known && h.application == t.Mark: // a former session of this process
	case lock == uint64(t.Log) && (!known || epoch == t.Epoch):
		return fmt.Errorf("postgres: process %s (%s) of role %s holds the right, so nothing is "+
			"finished here; end it if it is not a resolver: %w", h.pid, h.application, h.role,
			participant.ErrNotResolver)
	}
	return nil
}

// terminateHolder terminates a holder, and waits up to timeout milliseconds. The caller must list
// the holders again, because PostgreSQL returns false both on timeout and for an exited session.
func (t resolverLock) terminateHolder(ctx context.Context, h lockHolder, timeout int) error {
	_, err := queryValue(ctx, t.Control.PgConn,
		fmt.Sprintf("SELECT pg_terminate_backend(%s, %d)", h.pid, timeout))
	if err != nil {
		return fmt.Errorf("postgres: end session %s of role %s, which is not of this epoch: %w: %w",
			h.pid, h.role, participant.ErrNotResolver, err)
	}
	return nil
}

// holdersSQL lists the sessions that hold an advisory lock. A 64-bit key has objsubid 1.
func holdersSQL(lock uint64) string {
	return fmt.Sprintf(`SELECT l.pid::text, coalesce(a.application_name, ''),
		coalesce(a.usename, '')::text, coalesce(a.usename = session_user, false)::text
		FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
		AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND l.classid = %d::oid AND l.objid = %d::oid`, lock>>32, uint32(lock))
}

// listResolvers lists the other processes that hold the resolver lock of a log here.
func (r *Resource) listResolvers(
	ctx context.Context, s *session,
) ([]participant.Coordinator, error) {
	rows, err := queryRows(ctx, s.PgConn, `SELECT (l.classid::bigint << 32 | l.objid::bigint)::text,
		a.application_name, 'session ' || l.pid || ' of role ' || coalesce(a.usename, '') ||
			coalesce(' from ' || host(a.client_addr), '')
		FROM pg_locks l JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
		AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND starts_with(a.application_name, 'gavel/') ORDER BY 1, 2, 3`)
	if err != nil {
		return nil, fmt.Errorf("postgres: look for coordinators at %s: %w", r.config.Name, err)
	}
	var all []participant.Coordinator
	for _, row := range rows {
		lock, _ := strconv.ParseUint(row[0], 10, 64)
		log := txn.LogID(lock)
		if log > txn.MaxLogID {
			continue // This is a worker lock. Its key prints like the log's id.
		}
		if epoch, ok := parseEpoch(row[1], log); ok && !r.shared.Holds(log) {
			all = append(all, participant.Coordinator{Log: log, Epoch: epoch, Session: row[2]})
		}
	}
	return all, nil
}

// acquireWorkerLock implements sqlresource.Dialect.
func acquireWorkerLock(
	ctx context.Context, resolver *sqlresource.Right[*session], s *session,
) error {
	if s.workerOf == resolver {
		return nil
	}
	t := resolverLock{resolver}
	s.workerOf = nil
	if err := resetRole(ctx, s); err != nil {
		return err
	}
	got, err := queryValue(ctx, s.PgConn, fmt.Sprintf(`SELECT pg_advisory_unlock_all();
		SET application_name = '%s'; SELECT pg_try_advisory_lock_shared(%d)`,
		t.Mark, uint64(t.Log)|workerLockBit))
	if err != nil {
		return err
	}
	holders, err := queryRows(ctx, s.PgConn, holdersSQL(uint64(t.Log)))
	if err != nil {
		return err
	}
	want := strconv.FormatUint(uint64(t.Control.PID()), 10)
	if got != "t" || len(holders) != 1 || holders[0][0] != want ||
		holders[0][1] != t.Mark {
		return sqlresource.ErrRightLost
	}
	s.workerOf = resolver
	return nil
}

// queryValue runs sql and returns the first column of the last statement's only row.
func queryValue(ctx context.Context, conn *pgconn.PgConn, sql string) (string, error) {
	rows, err := queryRows(ctx, conn, sql)
	if err != nil {
		return "", err
	}
	if len(rows) != 1 || len(rows[0]) == 0 {
		return "", fmt.Errorf("postgres: %d rows where there is always one", len(rows))
	}
	return rows[0][0], nil
}

// queryRows runs statements and returns the rows of the last one.
func queryRows(ctx context.Context, conn *pgconn.PgConn, sql string) ([][]string, error) {
	results, err := queryAll(ctx, conn, sql)
	if err != nil || len(results) == 0 {
		return nil, err
	}
	return results[len(results)-1], nil
}

// queryAll runs statements, in one message, and returns the rows of each, with NULL as "".
func queryAll(ctx context.Context, conn *pgconn.PgConn, sql string) ([][][]string, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	all := make([][][]string, len(results))
	for i, result := range results {
		for _, values := range result.Rows {
			row := make([]string, len(values))
			for j, v := range values {
				row[j] = string(v)
			}
			all[i] = append(all[i], row)
		}
	}
	return all, nil
}
