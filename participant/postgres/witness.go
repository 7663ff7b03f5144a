package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Witness = (*Resource)(nil)

// witnessIdleTimeout exceeds the one-second interval at which the log's owner updates a witness.
const witnessIdleTimeout = 1500 * time.Millisecond

// standbyIdleTimeout lets a takeover read and update the witness on one connection.
const standbyIdleTimeout = 250 * time.Millisecond

// ReadWitness implements participant.Witness, using the table that `gavel init witness` creates.
func (r *Resource) ReadWitness(ctx context.Context, log txn.LogID) (participant.Witnessed, error) {
	var seen participant.Witnessed
	read := func(s *session) (err error) {
		seen.Identity = s.identity
		seen.Fence, seen.HasLogs, err = pgbranch.ReadWitness(ctx, s.PgConn, log)
		return err
	}
	raised, isOwner := r.raised.Load(log)
	err := r.useWitness(ctx, isOwner, func(s *session) error {
		// Skip the table check if the log's owner reads back the fence that it last wrote.
		if isOwner {
			if err := read(s); s.Lost(err) || err == nil && seen.Fence == raised {
				return err
			}
			r.raised.Delete(log)
		}
		return callIfSetUp(ctx, s, read)
	})
	return seen, err
}

// RaiseWitness implements participant.Witness. Strict reads do not count its commit.
func (r *Resource) RaiseWitness(ctx context.Context, f txn.Fence) (participant.Witnessed, error) {
	seen := participant.Witnessed{HasLogs: true}
	raise := func(s *session) (err error) {
		seen.Identity = s.identity
		if seen.Fence, err = pgbranch.RaiseWitness(ctx, s.PgConn, f); err == nil {
			r.raised.Store(f.Log, f)
		}
		return err
	}
	err := r.useWitness(ctx, true, func(s *session) error { return callIfSetUp(ctx, s, raise) })
	return seen, err
}

// useWitness calls f on a pooled session. If the pool is empty or stays busy, it uses a dedicated
// session outside the budget, so phase two cannot delay the witness. f may be called repeatedly.
func (r *Resource) useWitness(ctx context.Context, isOwner bool, f func(*session) error) error {
	w := &r.witness
	if err := w.lock(ctx); err != nil {
		return fmt.Errorf("postgres: wait for the session of the witness: %w", err)
	}
	idleTimeout := standbyIdleTimeout
	if isOwner {
		idleTimeout = witnessIdleTimeout
	}
	defer w.unlock(idleTimeout)
	err := r.shared.Borrow(ctx, func(s *session) error {
		if r.verifyWitnessServer(s) != nil {
			return sqlresource.ErrNoSession // A new connection may reach the new primary.
		}
		return f(s)
	})
	if !errors.Is(err, sqlresource.ErrNoSession) {
		w.disconnect()
		return err
	}
	if w.session != nil && r.verifyWitnessServer(w.session) == nil {
		// Reconnect and retry if a database restart has broken the existing session.
		if err := f(w.session); !w.session.Lost(err) || ctx.Err() != nil {
			return err
		}
	}
	w.disconnect()
	if w.session, err = r.connectWitness(ctx); err != nil {
		return r.connector.spares.Borrow(ctx, err, func(s *session) error {
			if err := r.identifyWitness(ctx, s); err != nil {
				return err
			}
			return f(s)
		})
	}
	return f(w.session)
}

func callIfSetUp(ctx context.Context, s *session, f func(*session) error) error {
	switch setup, err := pgbranch.LookWitness(ctx, s.PgConn); {
	case err != nil:
		return err
	case !setup.Exists:
		return fmt.Errorf("postgres: the database has no table gavel.witness: %w",
			errors.ErrUnsupported)
	case setup.Fault != "":
		return fmt.Errorf("postgres: %s", setup.Fault)
	}
	return f(s)
}

// connectWitness connects without recording the server's identity or position. A standby
// coordinator connects long before it owns the log, and the database may be replaced in between.
func (r *Resource) connectWitness(ctx context.Context) (*session, error) {
	conn, err := r.connector.dial(ctx, "gavel witness")
	if err != nil {
		return nil, err
	}
	s := &session{PgConn: conn}
	if err := r.identifyWitness(ctx, s); err != nil {
		<-s.Discard()
		return nil, err
	}
	return s, nil
}

// identifyWitness sets the identity and the timeline of a session, and verifies them.
func (r *Resource) identifyWitness(ctx context.Context, s *session) error {
	place, err := pgbranch.Look(ctx, s.PgConn)
	if err != nil {
		return err
	}
	if place.Standby {
		return fmt.Errorf("%w: %s", ErrStandby, r.config.Name)
	}
	s.identity, s.timeline = place.Identity, place.Position.Timeline
	return r.verifyWitnessServer(s)
}

// verifyWitnessServer rejects an unregistered database or a deposed primary.
func (r *Resource) verifyWitnessServer(s *session) error {
	identity, position := r.Seen()
	if identity.IsZero() || s.identity == identity && s.timeline >= position.Timeline {
		return nil
	}
	held := &HeldError{Resource: r.config.Name}
	held.Expected.Identity, held.Expected.Position = identity, position
	held.Found.Identity, held.Found.Timeline = s.identity, s.timeline
	return held
}

// witnessWritersSQL lists roles that can write the table, except administrators and session_user.
const witnessWritersSQL = `SELECT coalesce(string_agg(quote_ident(rolname), ', '
		ORDER BY rolname), '') FROM (
	SELECT r.rolname FROM pg_roles r, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = 'gavel' AND c.relname = 'witness' AND r.rolcanlogin AND NOT r.rolsuper
		AND r.rolname <> session_user AND NOT pg_has_role(r.oid, c.relowner, 'MEMBER')
		AND has_table_privilege(r.oid, c.oid, 'INSERT, UPDATE, DELETE, TRUNCATE')
	ORDER BY r.rolname LIMIT 5) AS writers`

func checkWitness(ctx context.Context, conn *pgconn.PgConn, fix string) []participant.Check {
	setup, err := pgbranch.LookWitness(ctx, conn)
	var writers string
	if err == nil && setup.Exists {
		writers, err = queryValue(ctx, conn, witnessWritersSQL)
	}
	switch {
	case err != nil:
		return []participant.Check{check.Warn(fix, "cannot look for the witness: %v", err)}
	case !setup.Exists:
		return nil
	case setup.Fault != "":
		return []participant.Check{check.Warn(fix, "this database cannot be a witness: %s",
			setup.Fault)}
	case writers != "":
		return []participant.Check{check.Warn("REVOKE ALL ON gavel.witness FROM "+writers+
			"; -- except roles of coordinators", "other roles can write gavel.witness, and so "+
			"stop the coordinator: %s", writers)}
	}
	return []participant.Check{check.OK("this database can be a witness, in gavel.witness")}
}
