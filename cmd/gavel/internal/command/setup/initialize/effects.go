package initialize

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// effectFacts describe the user's objects that apply to every new table in a database.
type effectFacts struct {
	publications pgserver.Publications
	// eventTriggers is a list of names.
	eventTriggers string
	// readers and writers list the roles that default privileges give access, in SQL syntax.
	readers, writers string
}

// effectsSQL takes the coordinator's role.
const effectsSQL = `SELECT (SELECT string_agg(evtname, ', ' ORDER BY evtname) FROM pg_event_trigger
		WHERE evtenabled IN ('O', 'A') AND starts_with(evtevent, 'ddl_command')),
	string_agg(DISTINCT name, ', ') FILTER (WHERE privilege_type = 'SELECT'),
	string_agg(DISTINCT name, ', ')
		FILTER (WHERE privilege_type IN ('UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER'))
	FROM pg_default_acl, aclexplode(defaclacl),
		coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC') AS name
	WHERE defaclobjtype = 'r' AND pg_get_userbyid(defaclrole) = current_user
		AND defaclnamespace IN (0, to_regnamespace('gavel')::oid)
		AND grantee <> defaclrole AND name <> quote_ident($1)`

func surveyEffects(
	ctx context.Context, session *dbsetup.Session, d *database,
) (f effectFacts, err error) {
	row, err := session.QueryRow(ctx, effectsSQL, d.role)
	if err != nil {
		return f, err
	}
	f.eventTriggers, f.readers, f.writers = row[0], row[1], row[2]
	f.publications, err = pgserver.ReadPublications(ctx, session.Conn)
	return f, err
}

func describePublications(p pgserver.Publications) string {
	return "publication " + p.Names + " is FOR ALL TABLES, so it would include gavel's tables. " +
		"A subscriber that lacks them would stop.\n" + p.Fix
}

// mayCreateLoggedTables reports whether the plan may add a table that publications include.
func (d *database) mayCreateLoggedTables() bool {
	for i, t := range d.listTables() {
		if t.label != serializable && d.pg.states[i] <= dbsetup.Outdated {
			return true
		}
	}
	return false
}

// planEffects reports how new tables would affect the rest of the database.
func (s *setup) planEffects(sec *section, d *database) {
	if !d.mayCreateLoggedTables() {
		return
	}
	f := d.pg.effects
	if f.publications.Names != "" {
		s.plan.refuse(sec, describePublications(f.publications))
	}
	if f.eventTriggers != "" {
		sec.note("these event triggers will run for gavel's tables: " + f.eventTriggers)
	}
	if f.readers != "" {
		sec.note("default privileges will grant SELECT on gavel's tables, including messages, to " +
			f.readers)
	}
	if f.writers != "" {
		sec.note("default privileges will let other roles change decisions and locks; afterwards " +
			"run:\nREVOKE UPDATE, DELETE, TRUNCATE, TRIGGER ON ALL TABLES IN SCHEMA gavel FROM " +
			f.writers + ";")
	}
	if !d.isSetUp() && s.isFirst("tools") {
		sec.note("exclude the schema gavel from tools that drop unknown tables")
		sec.note("pg_dump by an ordinary role will need pg_read_all_data or --exclude-schema=gavel")
	}
}
