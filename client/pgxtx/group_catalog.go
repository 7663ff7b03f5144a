package pgxtx

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// PostgreSQL cannot reset the state of a transaction between two members. It has no command that
// returns constraints to their initial modes, and it does not list custom settings. So a group
// reads from the catalog what members can change, and restores exactly that.

// Objects with an OID of 16384 or above were created after initdb.
const (
	// summarySQL runs before each shared transaction.
	summarySQL = `SELECT pg_catalog.json_build_object(
		'FunctionsVersion', (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint)::text
			FROM pg_catalog.pg_proc WHERE oid >= 16384),
		'HasDeferrable', pg_catalog.count(*) > 0,
		'Immediate', pg_catalog.string_agg(
				pg_catalog.format('%s.%I', space::pg_catalog.regnamespace, name), ', ')
			FILTER (WHERE immediate AND pg_catalog.has_schema_privilege(space, 'USAGE')
				AND NOT pg_catalog.pg_is_other_temp_schema(space)),
		'Ambiguous', pg_catalog.min(name::text) FILTER (WHERE immediate AND deferred))
		FROM (SELECT connamespace, conname, pg_catalog.bool_or(condeferred),
				pg_catalog.bool_or(NOT condeferred)
			FROM pg_catalog.pg_constraint WHERE oid >= 16384 AND condeferrable GROUP BY 1, 2
		) AS c (space, name, deferred, immediate)`

	// functionsSQL runs when a function has changed. Deparsing an expression locks its tables. So
	// defaults are searched in their stored form, and the wait for a function's tables is limited.
	functionsSQL = `SELECT pg_catalog.json_build_object(
		'LockTimeout', pg_catalog.set_config('lock_timeout', '50', true),
		'Functions', (SELECT pg_catalog.json_agg(pg_catalog.json_build_object(
			'Name', proname, 'Language', lanname,
			'Source', coalesce(pg_catalog.pg_get_function_sqlbody(p.oid), prosrc),
			'IsImplicit', EXISTS (SELECT FROM pg_catalog.pg_depend
					WHERE refclassid = p.tableoid AND refobjid = p.oid AND classid <> p.tableoid)
					AND prorettype <> 'pg_catalog.event_trigger'::pg_catalog.regtype
				OR prorettype = 'pg_catalog.trigger'::pg_catalog.regtype))
			FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_language l ON l.oid = prolang
			WHERE p.oid >= 16384 AND lanname NOT IN ('c', 'internal')
				AND pronamespace::pg_catalog.regnamespace::text <> 'gavel'),
		'IsSettable', (SELECT pg_catalog.json_object_agg(pg_catalog.lower(name), context = 'user')
			FROM pg_catalog.pg_settings WHERE context IN ('user', 'superuser')),
		'XIDDefault', (SELECT pg_catalog.min(adrelid::pg_catalog.regclass::text)
			FROM pg_catalog.pg_attrdef, pg_catalog.pg_proc p
			WHERE proname = ANY (pg_catalog.string_to_array('` + xidFunctions + `', ' ')::name[])
				AND pg_catalog.strpos(adbin::text, ':funcid ' || p.oid || ' ') > 0))`

	// searchInterval is how often unchanged functions are rescanned, to find new uses of them.
	searchInterval = time.Minute
)

// catalogSummary is the result of summarySQL.
type catalogSummary struct {
	FunctionsVersion string
	HasDeferrable    bool
	// Immediate lists the deferrable constraints that are initially immediate, as SQL.
	Immediate string
	// Ambiguous is a name shared by an immediate and a deferred constraint in one schema.
	Ambiguous string
}

// catalog is what a group knows about one database.
type catalog struct {
	catalogSummary
	functions          *functionEffects
	readAt, searchedAt time.Time
	// cannotShare: every member at the database needs its own transaction.
	cannotShare bool
	warned      map[string]bool
}

func newCatalog() *catalog {
	return &catalog{functions: findEffects(nil, nil), warned: map[string]bool{}}
}

// refreshCatalog must be called before the branch begins.
func (b *groupBranch) refreshCatalog(ctx context.Context) error {
	return b.withConn(func() error {
		c := b.catalog
		err := b.readCatalog(ctx)
		var cause string
		switch {
		case pgbranch.SQLState(err) == codeNoPrivilege, isLockWait(err):
			cause, c.functions.catchesCancel = err.Error(), true
		case err != nil:
			b.closeAfterUse()
			return fmt.Errorf("pgxtx: %s: read the catalog: %w", b.db.resource, err)
		case c.Ambiguous != "":
			cause = "an immediate and a deferred constraint share the name " + c.Ambiguous
		case c.functions.implicit[leavesSetting] != "":
			cause = "function " + c.functions.implicit[leavesSetting] +
				" changes a setting that the group cannot restore"
		}
		c.cannotShare, c.readAt = cause != "", time.Now()
		b.warnOnce("gavel: each member of the group runs in its own transaction", cause)
		return nil
	})
}

func (b *groupBranch) readCatalog(ctx context.Context) error {
	c := b.catalog
	var summary catalogSummary
	if err := b.queryJSON(ctx, summarySQL, &summary); err != nil {
		return err
	}
	if summary.FunctionsVersion != c.FunctionsVersion || time.Since(c.searchedAt) > searchInterval {
		var found struct {
			Functions  []function
			IsSettable map[string]bool
			XIDDefault string
		}
		err := b.queryJSON(ctx, functionsSQL, &found)
		if isLockWait(err) && summary == c.catalogSummary {
			c.searchedAt = time.Now() // The last search is still valid.
			return nil
		}
		if err != nil {
			return err
		}
		c.functions, c.searchedAt = findEffects(found.Functions, found.IsSettable), time.Now()
		const sharedXID = "gavel: a trigger or default reads the transaction's number, which the " +
			"members of a group share; use InTx where it must be unique"
		b.warnOnce(sharedXID, c.functions.implicit[readsXID])
		b.warnOnce(sharedXID, found.XIDDefault)
	}
	c.catalogSummary = summary
	return nil
}

// warnOnce logs each message once per database. It does nothing if cause is empty.
func (b *groupBranch) warnOnce(message, cause string) {
	if cause != "" && !b.catalog.warned[message] {
		b.catalog.warned[message] = true
		slog.Warn(message, "resource", b.db.resource, "cause", cause)
	}
}

// queryJSON decodes the one value of a query. The caller holds the connection.
func (b *groupBranch) queryJSON(ctx context.Context, sql string, dest any, args ...[]byte) error {
	s, err := b.newOwnStep(ctx, sql, args...)
	if err != nil {
		return err
	}
	var result *pgconn.Result
	if s.name != "" {
		result = b.pgConn().ExecPrepared(ctx, s.name, args, nil, nil).Read()
	} else {
		result = b.pgConn().ExecParams(ctx, sql, args, nil, nil, nil).Read()
	}
	if result.Err != nil {
		return result.Err
	}
	if len(result.Rows) != 1 {
		return fmt.Errorf("%w: %d rows in place of one", pgbranch.ErrProtocol, len(result.Rows))
	}
	return json.Unmarshal(result.Rows[0][0], dest)
}

// newOwnStep returns an internal statement, prepared if the connection allows it. The caller holds
// the connection.
func (b *groupBranch) newOwnStep(ctx context.Context, sql string, args ...[]byte) (step, error) {
	s := step{sql: sql, values: args}
	if !b.mode.usesPrepared {
		return s, nil
	}
	d, err := b.prepareCached(ctx, sql)
	if d != nil {
		s.name = d.Name
	}
	return s, err
}

const (
	readSettingsSQL = `SELECT pg_catalog.json_object_agg(n, pg_catalog.current_setting(n, true))
		FROM pg_catalog.json_array_elements_text($1) AS n`
	// A custom setting that was never set must stay undefined. NULL resets a setting.
	restoreSettingsSQL = `SELECT FROM pg_catalog.json_each_text($1)
		WHERE CASE WHEN pg_catalog.current_setting(key, true) <> coalesce(value, '')
			THEN pg_catalog.set_config(key, value, true) IS NULL END`
)

// planReset sets the steps that follow each member. It is called after Setup has run.
func (b *groupBranch) planReset(ctx context.Context, cfg GroupConfig) error {
	if names := b.catalog.functions.settings; len(names) > 0 {
		if err := b.withConn(func() error { return b.planRestore(ctx, names) }); err != nil {
			b.closeAfterUse()
			return err
		}
	}
	if b.catalog.HasDeferrable {
		b.reset = append(b.reset, step{sql: "SET CONSTRAINTS ALL DEFERRED"})
	}
	if names := b.catalog.Immediate; names != "" {
		b.reset = append(b.reset, step{sql: "SET CONSTRAINTS " + names + " IMMEDIATE"})
	}
	b.reset = append(b.reset, listConstraintModes(cfg.Setup[b.db.resource])...)
	if b.catalog.functions.opensCursor {
		b.reset = append(b.reset, step{sql: "CLOSE ALL"})
	}
	return nil
}

// listConstraintModes returns the SET CONSTRAINTS statements of a database's Setup.
func listConstraintModes(setup string) (steps []step) {
	for sql := range strings.SplitSeq(setup, ";") {
		first, rest := pgbranch.FirstWord(sql)
		if second, _ := pgbranch.FirstWord(rest); first == "SET" && second == "CONSTRAINTS" {
			steps = append(steps, step{sql: sql})
		}
	}
	return steps
}

func (b *groupBranch) planRestore(ctx context.Context, names []string) error {
	var values json.RawMessage
	list, err := json.Marshal(names)
	if err == nil {
		err = b.queryJSON(ctx, readSettingsSQL, &values, list)
	}
	if err != nil {
		return err
	}
	restore, err := b.newOwnStep(ctx, restoreSettingsSQL, values)
	b.reset = append(b.reset, restore)
	return err
}
