//go:build integration || soak

package released

import (
	"cmp"
	"regexp"
	"testing"
)

// renamedTypes has the present names of Go types with JSON fields, by their package and their name
// in the record, as in "log row": "line". Users see only the fields, so a type may be renamed.
func renamedTypes() map[string]string {
	return map[string]string{}
}

var (
	// jsonLine has the package, the type, the field, and the field's type.
	jsonLine = regexp.MustCompile(`(?m)^json (\w+) (\w+)(\.\S+ = )(\S+)`)
	typeName = regexp.MustCompile(`[\w.]+`)
)

// applyRenames puts the present names of types into a release's list of JSON fields.
func applyRenames(surface string, renamed map[string]string) string {
	return jsonLine.ReplaceAllStringFunc(surface, func(line string) string {
		m := jsonLine.FindStringSubmatch(line)
		rename := func(name string) string { return cmp.Or(renamed[m[1]+" "+name], name) }
		return "json " + m[1] + " " + rename(m[2]) + m[3] +
			typeName.ReplaceAllStringFunc(m[4], rename)
	})
}

func TestRenamesLeaveFieldsAlone(t *testing.T) {
	got := applyRenames("json log row.row = []row omitempty\njson top row.a = x.row\n",
		map[string]string{"log row": "line"})
	if want := "json log line.row = []line omitempty\njson top row.a = x.row\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
