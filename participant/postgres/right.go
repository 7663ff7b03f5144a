package postgres

import (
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
	// takeTries bounds how often a right is tried for in one call, while its holder is being ended.
	takeTries = 3
	// endTimeout bounds the wait for one session to end, in milliseconds, at the server.
	endTimeout = 5000
	// crewBit is set in the number of the crew's lock, and not in that of the right.
	crewBit = 1 << 60
)

// right is the sole right to finish the branches of one log in this database. Its mark is the
// application name of all sessions that act by it.
type right struct{ *sqlresource.Right[*session] }

func applicationName(log txn.LogID, epoch txn.Epoch, instance string) string {
	return fmt.Sprintf("gavel/%s/%d/%s", log, epoch, instance)
}

// epochOf reads the epoch of a holder's name; ok is false if it is no name of this log.
func epochOf(application string, log txn.LogID) (epoch txn.Epoch, ok bool) {
	rest, ok := strings.CutPrefix(application, "gavel/"+log.String()+"/")
	digits, _, _ := strings.Cut(rest, "/")
	v, err := strconv.ParseUint(digits, 10, 32)
	return txn.Epoch(v), ok && err == nil
}

// takeRight implements sqlresource.Dialect.
func (k *connector) takeRight(
	ctx context.Context, f txn.Fence, instance string,
) (*sqlresource.Right[*session], error) {
	application := applicationName(f.Log, f.Epoch, instance)
	control, err := k.connect(ctx, application)
	if err != nil {
		return nil, err
	}
	t := right{&sqlresource.Right[*session]{Log: f.Log, Epoch: f.Epoch, Control: control,
		Mark: application}}
	return t.Right, t.takeOver(ctx)
}

func (t right) takeOver(ctx context.Context) error {
	for range takeTries {
		got, err := ask(ctx, t.Control.PgConn,
			fmt.Sprintf("SELECT pg_try_advisory_lock(%d)", t.Log))
		if err != nil {
			return err
		}
		if got == "t" {
			if err := t.show(ctx); err != nil {
				return err
			}
			if _, err := query(ctx, t.Control.PgConn, "NOTIFY "+arrivalChannel); err != nil {
				return err
			}
			// From now on no session can join the old crew, because it would see who holds the
			// right. Those that joined before are on the list, and end here.
			return t.endHolders(ctx, uint64(t.Log)|crewBit)
		}
		if err := t.endHolders(ctx, uint64(t.Log)); err != nil {
			return err
		}
	}
	return fmt.Errorf("postgres: %w", participant.ErrNotResolver)
}

// endHolders ends all other sessions that hold the lock, and returns when none is left. A holder of
// a higher epoch, and of the same role as ours, fences this process. A holder of the right with the
// same epoch is another process with as much right to it: the first one keeps it.
func (t right) endHolders(ctx context.Context, lock uint64) error {
	for range takeTries {
		holders, err := query(ctx, t.Control.PgConn,
			holdersSQL(lock)+" AND l.pid <> pg_backend_pid()")
		if err != nil || len(holders) == 0 {
			return err
		}
		for _, h := range holders {
			if err := t.mayEnd(lock, readHolder(h)); err != nil {
				return err
			}
		}
		// All are told before one is waited for: PostgreSQL looks only every 100 ms whether a
		// session has ended, and a crew has many.
		for _, timeout := range []int{0, endTimeout} {
			for _, h := range holders {
				if err := t.end(ctx, readHolder(h), timeout); err != nil {
					return err
				}
			}
		}
	}
	return fmt.Errorf("postgres: sessions of an older epoch did not end: %w",
		participant.ErrNotResolver)
}

// holder is a session that holds one of our locks.
type holder struct {
	pid, application, role string
	// ours: the session has the same role as this one. Every role that may run SQL can take the
	// lock, with any name, so the name counts only for our own role.
	ours bool
}

// readHolder reads a row of holdersSQL.
func readHolder(row []string) holder {
	return holder{pid: row[0], application: row[1], role: row[2], ours: row[3] == "true"}
}

// mayEnd returns an error if a holder must not be ended by this process.
func (t right) mayEnd(lock uint64, h holder) error {
	epoch, known := epochOf(h.application, t.Log)
	known = known && h.ours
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

// end ends one holder, and waits for so many milliseconds until it is gone. The next look at the
// list shows whether it is: PostgreSQL reports a session that just ended like one that stays.
func (t right) end(ctx context.Context, h holder, timeout int) error {
	_, err := ask(ctx, t.Control.PgConn,
		fmt.Sprintf("SELECT pg_terminate_backend(%s, %d)", h.pid, timeout))
	if err != nil {
		return fmt.Errorf("postgres: end session %s of role %s, which is not of this epoch: %w: %w",
			h.pid, h.role, participant.ErrNotResolver, err)
	}
	return nil
}

// holdersSQL lists the sessions that hold one of our locks. A lock with one 64-bit key has objsubid
// 1.
func holdersSQL(lock uint64) string {
	return fmt.Sprintf(`SELECT l.pid::text, coalesce(a.application_name, ''),
		coalesce(a.usename, '')::text, coalesce(a.usename = session_user, false)::text
		FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
		AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND l.classid = %d::oid AND l.objid = %d::oid`, lock>>32, uint32(lock))
}

// coordinators lists the other processes that have the right to finish the branches of a log here.
func (r *Resource) coordinators(
	ctx context.Context, s *session,
) ([]participant.Coordinator, error) {
	rows, err := query(ctx, s.PgConn, `SELECT (l.classid::bigint << 32 | l.objid::bigint)::text,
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
		// The lock of a crew has another number than its log.
		lock, _ := strconv.ParseUint(row[0], 10, 64)
		log := txn.LogID(lock)
		if epoch, ok := epochOf(row[1], log); ok && !r.shared.Holds(log) {
			all = append(all, participant.Coordinator{Log: log, Epoch: epoch, Session: row[2]})
		}
	}
	return all, nil
}

// join implements sqlresource.Dialect.
func join(ctx context.Context, crew *sqlresource.Right[*session], s *session) error {
	if s.crew == crew {
		return nil
	}
	t := right{crew}
	s.crew = nil
	got, err := ask(ctx, s.PgConn, fmt.Sprintf(`SELECT pg_advisory_unlock_all();
		SET application_name = '%s'; SELECT pg_try_advisory_lock_shared(%d)`,
		t.Mark, uint64(t.Log)|crewBit))
	if err != nil {
		return err
	}
	holders, err := query(ctx, s.PgConn, holdersSQL(uint64(t.Log)))
	if err != nil {
		return err
	}
	want := strconv.FormatUint(uint64(t.Control.PID()), 10)
	if got != "t" || len(holders) != 1 || holders[0][0] != want ||
		holders[0][1] != t.Mark {
		return sqlresource.ErrRightLost
	}
	s.crew = crew
	return nil
}

// ask runs statements and returns the first column of the last one's only row.
func ask(ctx context.Context, conn *pgconn.PgConn, sql string) (string, error) {
	rows, err := query(ctx, conn, sql)
	if err != nil {
		return "", err
	}
	if len(rows) != 1 || len(rows[0]) == 0 {
		return "", fmt.Errorf("postgres: %d rows where there is always one", len(rows))
	}
	return rows[0][0], nil
}

// query runs statements and returns the rows of the last one.
func query(ctx context.Context, conn *pgconn.PgConn, sql string) ([][]string, error) {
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
