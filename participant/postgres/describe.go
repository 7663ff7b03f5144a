package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

// Describe connects, identifies the database, and checks for misconfigurations that would make
// commits fail. Each fault includes the command that fixes it. Describe prepares and rolls back a
// test transaction, and removes test transactions left by interrupted calls. It changes nothing
// else.
//
// If the database is not the registered database, the description includes a failed check.
func (r *Resource) Describe(ctx context.Context) (participant.Description, error) {
	conn, err := r.connector.dial(ctx, "gavel")
	if err != nil {
		var d participant.Description
		err = r.connector.spares.Borrow(ctx, err, func(s *session) (err error) {
			d, err = r.describe(ctx, s.PgConn)
			return err
		})
		return d, err
	}
	defer closeConn(conn)
	return r.describe(ctx, conn)
}

func (r *Resource) describe(
	ctx context.Context, conn *pgconn.PgConn,
) (participant.Description, error) {
	_, before := r.shared.Past.Known()
	place, placeErr := pgbranch.Look(ctx, conn)
	if placeErr == nil {
		placeErr = r.connector.verifyServer(place, before)
	} else if !errors.Is(placeErr, pgbranch.ErrNoPositions) {
		return participant.Description{}, placeErr
	}
	facts, err := readFacts(ctx, conn, r.config.OwnerRole)
	if err == nil && participant.IsQuickCheck(ctx) {
		checks := append(facts.runChecks(), checkPlace(place, placeErr))
		return participant.Description{Checks: checks}, nil
	}
	var setup pgbranch.MarkerSetup
	if err == nil {
		setup, err = pgbranch.LookMarkers(ctx, conn)
	}
	if err != nil {
		return participant.Description{}, fmt.Errorf(
			"postgres: describe %s: %w",
			r.config.Name,
			err,
		)
	}
	d := participant.Description{
		Kind:     "postgres",
		Version:  conn.ParameterStatus("server_version"),
		Identity: place.Identity,
		Position: place.Position,
		Evidence: true,
		Delegate: setup.Usable(),
		Owner:    txn.Owner{Role: r.config.OwnerRole, Finisher: cmp.Or(r.Finisher(), facts.role)},
		Used:     facts.slots.Used,
		Limit:    facts.slots.Max,
	}
	d.ShouldDelegate = facts.isChosen
	d.Checks = append(d.Checks, checkPlace(place, placeErr))
	d.Checks = append(d.Checks, facts.runChecks()...)
	d.Checks = append(d.Checks, facts.checkMarkers(setup, r.formatSetUpFix(conn, "markers"))...)
	d.Checks = append(d.Checks, checkFence(ctx, conn, r.formatSetUpFix(conn, "fence"))...)
	d.Checks = append(d.Checks, checkWitness(ctx, conn, r.formatSetUpFix(conn, "witness"))...)
	d.Checks = append(d.Checks, r.checkOutbox(ctx, conn)...)
	d.Checks = append(d.Checks, r.checkEnvironment(ctx, conn, facts)...)
	if place.Standby {
		return d, nil // A standby cannot prepare, so the probe would repeat the same fault.
	}
	if place.Position.Timeline != 0 {
		d.Checks = append(d.Checks, r.checkHistory(ctx, conn, place))
	} else if !errors.Is(placeErr, pgbranch.ErrNoPositions) {
		d.Checks = append(d.Checks, checkLossless(ctx, conn))
	}
	if facts.isDelegateWithoutSlots() {
		return d, nil
	}
	return r.addProbe(ctx, conn, d)
}

func checkPlace(place pgbranch.Place, admitErr error) participant.Check {
	held, isHeld := errors.AsType[*HeldError](admitErr)
	switch {
	case place.Version < pgserver.MinVersion:
		return check.Fail("upgrade to PostgreSQL 14 or newer", "PostgreSQL %d.%d is not supported",
			place.Version/10_000, place.Version%10_000)
	case place.Standby:
		return check.Fail("point the URL at the primary (target_session_attrs=read-write); or, if "+
			"transactions only read there, add gavel_read_only=true to it",
			"the server is a standby: it lists no prepared transactions and can finish none")
	case errors.Is(admitErr, pgbranch.ErrNoPositions):
		return check.Fail(pgbranch.LosslessAdvice, "the server refuses to show its WAL position, "+
			"and its failovers are not declared lossless")
	case isHeld && held.hasLostPositions():
		return check.Fail("DROP ROLE "+pgbranch.LosslessRole+"; -- or finish all transactions, "+
			"then start once with --accept-identity "+held.Resource, "%v", held)
	case isHeld:
		return check.Fail(check.IdentityFix(held.Resource), "%v", held)
	case place.Position.Timeline == 0:
		return check.OK("primary %s", place.Identity)
	}
	return check.OK("primary %s on timeline %d", place.Identity, place.Position.Timeline)
}

// serverFacts are the settings and roles that the checks use.
type serverFacts struct {
	role, owner string
	// members lists the first few other login roles whose branches the adapter can finish.
	members                  string
	fsync, fullPageWrites    bool
	superuser, isDisposable  bool
	ownerExists, canSetOwner bool
	timeoutSetting           string
	// grantSQL is the statement that lets role assume the owner role.
	grantSQL string
	slots    pgserver.Slots
	// isChosen is set if the operator has chosen the database as the delegate.
	isChosen bool
}

func (f serverFacts) isDelegateWithoutSlots() bool { return f.isChosen && f.slots.Max == 0 }

// factsSQL returns the serverFacts in one row. It searches by pattern for a setting that expires
// prepared transactions: no released version has such a setting, but several have been proposed.
const factsSQL = `SELECT session_user::text,
	current_setting('fsync'), current_setting('full_page_writes'),
	(SELECT rolsuper FROM pg_roles WHERE rolname = session_user)::text,
	EXISTS (SELECT FROM pg_roles WHERE rolname = %[1]s)::text,
	coalesce((SELECT pg_has_role(session_user, oid, kind)
		FROM pg_roles WHERE rolname = %[1]s), false)::text,
	coalesce((SELECT min(name) FROM pg_settings WHERE name LIKE '%%prepared%%timeout%%'
		AND setting NOT IN ('0', '-1', 'off')), ''),
	(SELECT coalesce(string_agg(name, ', ' ORDER BY n), '') FROM (
		SELECT row_number() OVER (ORDER BY r.rolname) AS n,
			CASE row_number() OVER (ORDER BY r.rolname) WHEN 6 THEN '...' ELSE r.rolname END AS name
		FROM pg_roles r LEFT JOIN pg_roles o ON o.rolname = %[1]s
		WHERE r.rolcanlogin AND NOT r.rolsuper AND r.rolname <> session_user
		AND (pg_has_role(session_user, r.oid, kind) OR pg_has_role(r.oid, o.oid, kind))
		ORDER BY n LIMIT 6) AS members),
	coalesce(current_setting('` + pgserver.DisposableSetting + `', true), ''),
	` + pgserver.IsChosenSQL + `::text
	FROM (SELECT ` + pgserver.SetRolePrivilege + ` AS kind) AS k`

func readFacts(ctx context.Context, conn *pgconn.PgConn, owner string) (serverFacts, error) {
	rows, err := queryRows(ctx, conn, fmt.Sprintf(factsSQL, quoteLiteral(owner)))
	if err != nil {
		return serverFacts{}, err
	}
	row := rows[0]
	f := serverFacts{role: row[0], owner: owner,
		fsync: row[1] == "on", fullPageWrites: row[2] == "on",
		superuser: row[3] == "true", ownerExists: row[4] == "true", canSetOwner: row[5] == "true",
		timeoutSetting: row[6], members: row[7], isDisposable: row[8] == "on",
		grantSQL: pgbranch.Grant(conn, owner, row[0]), isChosen: row[9] == "true"}
	f.slots, err = pgserver.ReadSlots(ctx, conn)
	return f, err
}

func (f serverFacts) runChecks() []participant.Check {
	return []participant.Check{
		f.checkSlots(),
		f.checkDurability(),
		f.checkOwner(),
		f.checkPreparedTimeout(),
	}
}

// turnOnAdvice is for a setting whose default is on. ALTER SYSTEM RESET would not override a value
// in postgresql.conf.
func (f serverFacts) turnOnAdvice(setting string) string {
	if f.slots.Provider != "" {
		return f.slots.Provider.SettingAdvice(setting, "")
	}
	return f.slots.Provider.SettingAdvice(setting, "on") + " SELECT pg_reload_conf();"
}

// checkDurability ignores synchronous_commit, because PREPARE and COMMIT PREPARED always flush.
func (f serverFacts) checkDurability() participant.Check {
	switch {
	case !f.fsync && f.isDisposable:
		return check.Warn(f.turnOnAdvice("fsync"),
			"fsync is off: a power failure can leave half of a transaction")
	case !f.fsync:
		return check.Fail(f.turnOnAdvice("fsync"),
			"fsync is off: a prepared branch can be lost by a power failure")
	case !f.fullPageWrites:
		return check.Warn(f.turnOnAdvice("full_page_writes"),
			"full_page_writes is off: a power failure can damage committed data, except on a file "+
				"system that never writes half a page, such as ZFS")
	}
	return check.OK("fsync and full_page_writes are on")
}

// formatSetUpFix returns the command that sets up a part of gavel's tables for the adapter's role.
func (r *Resource) formatSetUpFix(conn *pgconn.PgConn, part string) string {
	return shell.SetUp{Part: part, Resource: r.config.Name,
		Role: cmp.Or(r.Finisher(), conn.ParameterStatus("session_authorization"))}.String()
}

// checkOwner reports which roles' branches can be finished. pgbranch prepares no other branches.
func (f serverFacts) checkOwner() participant.Check {
	name := pgbranch.QuoteIdentifier(f.owner)
	role := pgbranch.QuoteIdentifier(f.role)
	const rest = "; transactions over several databases that use this one as another role roll back"
	switch {
	case f.owner != "" && !f.ownerExists:
		return check.Fail(fmt.Sprintf("CREATE ROLE %s NOLOGIN; GRANT %s TO %s; -- and to the "+
			"applications' roles", name, name, role), "the owner role %s does not exist", f.owner)
	case f.owner != "" && !f.canSetOwner:
		return check.Fail(f.grantSQL,
			"role %s may not take the owner role %s, and could finish no branch of it",
			f.role, f.owner)
	case f.superuser:
		return check.OK("role %s is a superuser and can finish every branch", f.role)
	case f.owner == "":
		return check.Warn("CREATE ROLE gavel_owner NOLOGIN; GRANT gavel_owner TO "+role+
			"; -- and to the applications' roles; then name it as the owner role",
			"no owner role: role %s can finish branches of %s"+rest, f.role,
			strings.TrimSuffix(f.role+", "+f.members, ", "))
	case f.members == "":
		return check.Warn(fmt.Sprintf("GRANT %s TO APP; -- APP: the role of an application", name),
			"only role %s may take the owner role %s"+rest, f.role, f.owner)
	}
	return check.OK("role %s can finish branches of %s"+rest, f.role, f.members)
}

func (f serverFacts) checkPreparedTimeout() participant.Check {
	if f.timeoutSetting != "" {
		return check.Fail(
			f.slots.Provider.SettingAdvice(f.timeoutSetting, ""),
			"setting %s rolls old prepared transactions back, even if they must commit",
			f.timeoutSetting,
		)
	}
	return check.OK("no setting ends prepared transactions")
}
