package dbsetup

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// Inventory sorts the existing objects that have one of gavel's names by their origin. A name alone
// proves nothing, because the user may have a schema or database named gavel.
//
// An object can be in neither list. For example, gavel still uses a table to which the user has
// added a column, but must not drop it.
type Inventory struct {
	// Own has the tables and functions that a removal may drop, without the schema's name.
	// Functions have their argument types.
	Own []string
	// Namesakes has the user's objects, in the same form. A set-up must not change or use them.
	Namesakes []string
}

// NamesakeFix is the next step after [Inventory.DescribeNamesakes].
const NamesakeFix = "Rename them, or move them out of gavel's schema."

// DescribeNamesakes says why the set-up cannot run, or returns "".
func (v Inventory) DescribeNamesakes() string {
	if len(v.Namesakes) == 0 {
		return ""
	}
	return "these objects have names that gavel needs, but are not gavel's and cannot be used: " +
		"gavel." + strings.Join(v.Namesakes, ", gavel.")
}

func (v Inventory) checkNoNamesakes(subject string) error {
	if len(v.Namesakes) == 0 {
		return nil
	}
	return &exit.Error{Code: exit.Failure, What: subject + ": " + v.DescribeNamesakes(),
		Data: "Nothing was changed there.", Do: NamesakeFix}
}

// catalogSQL returns the name and the fields of each [catalogEntry]. Every role may run it. Types
// are spelled as in gavel's statements, and printed SQL may have been saved with CRLF line endings.
const catalogSQL = `SELECT relname::text, relkind::text, obj_description(c.oid, 'pg_class'),
		(SELECT string_agg(attname || ' ' || CASE typname WHEN 'int8' THEN 'bigint'
				WHEN 'int4' THEN 'int' ELSE typname END, '/')
			FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
			WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
	FROM pg_class c WHERE relnamespace = ` + schemaOID + `
	UNION ALL SELECT proname || '(' || oidvectortypes(proargtypes) || ')', '',
		replace(prosrc, chr(13), ''), ''
	FROM pg_proc WHERE pronamespace = ` + schemaOID

// catalogEntry is a relation or function in PostgreSQL's schema gavel.
type catalogEntry struct {
	// kind is pg_class.relkind. text is a relation's comment or a function's body.
	kind, text string
	columns    []string
}

func (e catalogEntry) canServeAs(shape tableShape) bool {
	return (e.kind == "r" || e.kind == "p") && shape.isWithin(e.columns)
}

func (e catalogEntry) hasComment(shape tableShape) bool {
	return e.text != "" && e.text == shape.comment
}

// catalog has the entries by name.
type catalog map[string]catalogEntry

// hasSignature reports whether one of the objects has gavel's comment or gavel's function body. The
// statements of a [Table] run together, so that is evidence for all of its objects.
func (c catalog) hasSignature(d definitions) bool {
	for name, shape := range d.tables {
		if c[name].hasComment(shape) {
			return true
		}
	}
	for name, body := range d.functions {
		if c[name].text == body {
			return true
		}
	}
	return false
}

// isComplete reports whether the database has the tables that each `gavel init` creates. That is
// evidence for tables without a signature, such as after a restore without comments.
func (c catalog) isComplete() bool {
	return !slices.ContainsFunc([]Table{Fence(), Markers(), Outbox(), Witness()},
		func(t Table) bool { return !c[t.Name].canServeAs(t.parseDefinitions().tables[t.Name]) })
}

func (t Table) parseDefinitions() definitions { return parseDefinitions(t.Schema("any")) }

// TakeInventory examines the objects that have the names of the objects of some tables.
func (s *Session) TakeInventory(ctx context.Context, tables ...Table) (v Inventory, _ error) {
	rows, err := s.Query(ctx, catalogSQL)
	if err != nil {
		return v, err
	}
	c := catalog{}
	for _, row := range rows {
		c[row[0]] = catalogEntry{row[1], row[2], splitColumns(row[3])}
	}
	for _, t := range tables {
		v.addObjects(c, t)
	}
	return v, nil
}

func splitColumns(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == '/' })
}

func (v *Inventory) addObjects(c catalog, t Table) {
	d := t.parseDefinitions()
	isProven := c.hasSignature(d) || c.isComplete()
	// A table that needs no functions also works if the user has written its definition.
	needsFunctions := len(d.functions) > 0 && t.Name != Watched().Name
	isInUse := isProven || !needsFunctions && c[t.Name].canServeAs(d.tables[t.Name])
	for _, name := range slices.Sorted(maps.Keys(c)) {
		e := c[name]
		shape, isTable := d.tables[name]
		_, isFunction := d.functions[name]
		switch {
		case !isTable && !isFunction && !slices.Contains(d.parts, name):
		case !isInUse, isTable && !e.canServeAs(shape) && !e.hasComment(shape):
			v.Namesakes = append(v.Namesakes, name)
		case !isProven:
		// Bodies differ between releases, but each body uses one of gavel's relations.
		case isTable && e.kind == "r" && shape.isEqual(e.columns),
			isFunction && strings.Contains(e.text, "gavel."):
			v.Own = append(v.Own, name)
		}
	}
}

// mysqlCatalogSQL lists tables and views. Some servers compare these names without regard to case.
const mysqlCatalogSQL = `SELECT table_name, table_type LIKE '%VIEW', COALESCE(
		(SELECT GROUP_CONCAT(column_name, ' ', data_type ORDER BY ordinal_position SEPARATOR '/')
			FROM information_schema.columns c
			WHERE c.table_schema = 'gavel' AND HEX(c.table_name) = HEX(t.table_name)), '')
	FROM information_schema.tables t WHERE table_schema = 'gavel' ORDER BY 1`

// TakeMySQLInventory examines the tables of the database gavel that the session's account can see.
// A set-up creates gavel.identity first, so no table is gavel's without that table.
func TakeMySQLInventory(ctx context.Context, conn *sql.Conn) (v Inventory, _ error) {
	rows, err := conn.QueryContext(ctx, mysqlCatalogSQL)
	if err != nil {
		return v, err
	}
	defer rows.Close()
	shapes := parseDefinitions(append(xabranch.Schema(), xabranch.MarkerSchema("")...)).tables
	isProven := false
	for rows.Next() {
		var name, list string
		var isView bool
		if err := rows.Scan(&name, &isView, &list); err != nil {
			return v, err
		}
		switch shape, isKnown := shapes[name]; {
		case !isKnown:
		case isView || !shape.isWithin(splitColumns(list)):
			if name != Markers().Name { // Only a delegate needs that name.
				v.Namesakes = append(v.Namesakes, name)
			}
		default:
			isProven = isProven || name == "identity"
			if shape.isEqual(splitColumns(list)) {
				v.Own = append(v.Own, name)
			}
		}
	}
	if !isProven {
		v.Own = nil
	}
	return v, rows.Err()
}
