//go:build integration || soak

package released

import (
	"cmp"
	"regexp"
	"strings"
	"testing"
)

// renamedTypes has the present names of Go types with JSON fields, by their package and their name
// in a release. Users see only the fields, so a type may be renamed.
func renamedTypes() map[string]string {
	return map[string]string{
		"certs answer":       "result",
		"issuer words":       "stringList",
		"kv compacted":       "compactResult",
		"log adopted":        "adoptResult",
		"log line":           "recordLine",
		"log made":           "initResult",
		"log moved":          "moveResult",
		"log verdict":        "verifyResult",
		"recover losses":     "lossReport",
		"recover row":        "branchRow",
		"recover workingRow": "coordinatorRow",
		"relay Failed":       "FailedMessage",
		"relay Topic":        "TopicStatus",
	}
}

var (
	// jsonLine has the package, without the suffix that commands had in releases, the type, the
	// field, and the field's type.
	jsonLine = regexp.MustCompile(`(?m)^json (\w+?)(?:cmd)? (\w+)(\.\S+ = )(\S+)`)
	typeName = regexp.MustCompile(`[\w.]+`)
)

// applyRenames puts the present names of packages and types into a release's list of JSON fields.
// Users see only the number of an exit code, so its constant may be renamed too.
func applyRenames(surface string, renamed map[string]string) string {
	surface = strings.Replace(surface, "exit code No =", "exit code Failure =", 1)
	return jsonLine.ReplaceAllStringFunc(surface, func(line string) string {
		m := jsonLine.FindStringSubmatch(line)
		rename := func(name string) string { return cmp.Or(renamed[m[1]+" "+name], name) }
		return "json " + m[1] + " " + rename(m[2]) + m[3] +
			typeName.ReplaceAllStringFunc(m[4], rename)
	})
}

func TestRenamesLeaveFieldsAlone(t *testing.T) {
	got := applyRenames("json logcmd row.row = []row omitempty\njson top row.a = x.row\n",
		map[string]string{"log row": "line"})
	if want := "json log line.row = []line omitempty\njson top row.a = x.row\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
