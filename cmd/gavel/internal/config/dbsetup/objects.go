package dbsetup

import (
	"regexp"
	"slices"
	"strings"
)

var (
	tableDefinition = regexp.MustCompile(
		`(CREATE|CREATE UNLOGGED|ALTER) TABLE (?:IF NOT EXISTS )?gavel\.(\w+)([^;]*)`)
	columnDefinition  = regexp.MustCompile("(?:[(,]|ADD COLUMN)\\s*`?([a-z_]+)`? ([A-Za-z]+)")
	commentDefinition = regexp.MustCompile(`^COMMENT ON TABLE gavel\.(\w+) IS\s+'(.*)'$`)
	argumentName      = regexp.MustCompile(`\w+ `)
)

// definitions are the objects that statements create in the schema gavel.
type definitions struct {
	tables map[string]tableShape
	// functions has the body of each function, by its name and argument types.
	functions map[string]string
	// parts has the names of indexes and sequences.
	parts []string
}

// tableShape describes a table. Each column is a name and a type, such as "token bigint".
type tableShape struct {
	columns []string
	// laterColumns may be missing in a table of an earlier release.
	laterColumns []string
	comment      string
}

// parseDefinitions reads the statements of a [Table], or gavel's statements for MariaDB and MySQL.
func parseDefinitions(statements []string) definitions {
	d := definitions{tables: map[string]tableShape{}, functions: map[string]string{}}
	for _, statement := range statements {
		if m := createsFunction.FindStringSubmatch(statement); m != nil {
			d.functions[m[1]+"("+argumentName.ReplaceAllString(m[2], "")+")"] = m[3]
		} else if m := tableDefinition.FindStringSubmatch(statement); m != nil {
			shape := d.tables[m[2]]
			columns := &shape.columns
			if m[1] == "ALTER" {
				columns = &shape.laterColumns
			}
			for _, column := range columnDefinition.FindAllStringSubmatch(m[3], -1) {
				*columns = append(*columns, column[1]+" "+strings.ToLower(column[2]))
			}
			d.tables[m[2]] = shape
		} else if m := commentDefinition.FindStringSubmatch(statement); m != nil {
			shape := d.tables[m[1]]
			shape.comment = m[2]
			d.tables[m[1]] = shape
		} else if m := createsRelation.FindStringSubmatch(statement); m != nil {
			d.parts = append(d.parts, m[1])
		}
	}
	return d
}

// isWithin reports whether an existing table has all columns that gavel needs. Any table would
// contain a shape without columns, so that shape must match exactly.
func (s tableShape) isWithin(columns []string) bool {
	return containsAll(columns, s.columns) && (len(s.columns) > 0 || len(columns) == 0)
}

// isEqual reports whether an existing table has gavel's columns, and none with the user's data.
func (s tableShape) isEqual(columns []string) bool {
	return s.isWithin(columns) && containsAll(slices.Concat(s.columns, s.laterColumns), columns)
}

func containsAll(all, some []string) bool {
	return !slices.ContainsFunc(some, func(one string) bool { return !slices.Contains(all, one) })
}
