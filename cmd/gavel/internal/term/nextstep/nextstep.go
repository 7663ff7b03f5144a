// Package nextstep writes the first transaction of an application, in each language that has a
// client. `gavel init` and `gavel dev` print it.
package nextstep

import (
	_ "embed" // for the text
	"strings"
	"text/template"
)

// Setup describes a coordinator. Its addresses are in the variables GAVEL_ADDR and GAVEL_URL.
type Setup struct {
	// Databases has at least one element. The code uses the first two.
	Databases []Database
	// HasTLS reports whether the variable GAVEL_TLS names the application's certificate.
	HasTLS bool
	// IsInsecure reports whether the coordinator accepts plaintext from other machines.
	IsInsecure bool
}

// Database is a resource of the coordinator.
type Database struct {
	Name string
	// IsMySQL is also set for MariaDB.
	IsMySQL bool
}

//go:embed nextstep.txt
var text string

// Format returns one paragraph for each language whose client supports the databases.
func (s Setup) Format() string {
	s.Databases = s.Databases[:min(2, len(s.Databases))]
	hasMySQL := false
	for _, d := range s.Databases {
		hasMySQL = hasMySQL || d.IsMySQL
	}
	t := template.Must(template.New("").Funcs(template.FuncMap{
		"hasMySQL": func() bool { return hasMySQL },
		"letter":   formatLetter,
		"list":     s.formatList,
	}).Parse(text))
	var out strings.Builder
	if err := t.Execute(&out, s); err != nil {
		panic(err) // The template is constant, and a Builder accepts every write.
	}
	return out.String()
}

// formatLetter returns the suffix of the variables for the database with an index.
func formatLetter(index int) string { return "AB"[index : index+1] }

// formatList repeats a pattern for each database. NAME becomes its quoted name, and # its letter.
func (s Setup) formatList(pattern string) string {
	var items []string
	for i, d := range s.Databases {
		fill := strings.NewReplacer("NAME", `"`+d.Name+`"`, "#", formatLetter(i))
		items = append(items, fill.Replace(pattern))
	}
	return strings.Join(items, ", ")
}
