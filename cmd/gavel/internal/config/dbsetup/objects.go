package dbsetup

import (
	"regexp"
	"slices"
)

var (
	tableDefinition = regexp.MustCompile(
		`(?:CREATE|CREATE UNLOGGED|ALTER) TABLE (?:IF NOT EXISTS )?gavel\.(\w+)([^;]*)`)
	columnDefinition   = regexp.MustCompile("(?:[(,]|ADD COLUMN)\\s*`?([a-z_]+)`? [A-Za-z]")
	functionDefinition = regexp.MustCompile(`^CREATE OR REPLACE FUNCTION gavel\.(\w+\(.*?\))`)
)

// Objects are the tables and functions that statements create in the schema gavel. Indexes,
// sequences and triggers belong to their tables.
type Objects struct {
	// Columns has the column names of each table.
	Columns map[string][]string
	// Functions have their argument lists.
	Functions []string
}

// ListObjects reads the statements of a [Table], or gavel's statements for MariaDB and MySQL.
func ListObjects(statements []string) Objects {
	o := Objects{Columns: map[string][]string{}}
	for _, statement := range statements {
		if m := functionDefinition.FindStringSubmatch(statement); m != nil {
			o.Functions = append(o.Functions, m[1])
		} else if m := tableDefinition.FindStringSubmatch(statement); m != nil {
			columns := o.Columns[m[1]]
			for _, column := range columnDefinition.FindAllStringSubmatch(m[2], -1) {
				columns = append(columns, column[1])
			}
			o.Columns[m[1]] = columns
		}
	}
	return o
}

// HasTable reports whether an existing table is among the objects. A table of an earlier release
// may lack columns. A table with any other column holds the user's data.
func (o Objects) HasTable(name string, columns []string) bool {
	known, ok := o.Columns[name]
	return ok && !slices.ContainsFunc(columns,
		func(column string) bool { return !slices.Contains(known, column) })
}
