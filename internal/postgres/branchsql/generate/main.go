// Command generate writes each client's copy of the SQL in package branchsql. Run it from the root
// of the repository, with "make generate".
package main

import (
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

const (
	header  = "Code generated from internal/postgres/branchsql. DO NOT EDIT."
	summary = "The SQL of a branch at PostgreSQL. docs/internals/clients.md explains it."
	// lineWidth is the most characters of SQL in one line.
	lineWidth = 88
)

func main() {
	for path, content := range renderFiles() {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

// renderFiles returns the generated files by path.
func renderFiles() map[string]string {
	const java = "clients/java/client/src/main/postgres/io/github/gaveltx/"
	return map[string]string{
		"clients/python/gavel/_postgres/branch_sql.py":  renderPython(),
		"clients/typescript/src/postgres/branch-sql.ts": renderTypeScript(),
		java + "BranchSql.java":                         renderJava(),
		"internal/postgres/pgopening/keywords.go":       renderGo(),
		"internal/postgres/pglocal/branch_sql.go":       renderGoSettings(),
	}
}

// A client's file omits the constants that the client does not use.
var (
	unusedInGo = strings.Fields(`MAY_SET_PATTERN SET_CONFIG_PATTERN
		TIMEOUT_SETTING_PATTERN`)
	unusedInPython     = strings.Fields("IS_STANDBY STATE_ENDED_IN_BLOCK")
	unusedInTypeScript = strings.Fields(`KEEPS_SNAPSHOT READ_MARKER COUNT_LOCKS IS_STANDBY
		AWAIT_STANDBY`)
	unusedInJava = strings.Fields(`OPEN OPEN_UNTAGGED SEAL_READER CHECK_JDBC KEEPS_SNAPSHOT
		CHECK_BLOCK CHECK_MARKER_BLOCK SET_MARKER SHOW_MARKER SET_IDLE_LIMIT SET_APPLICATION
		RESTORE_APPLICATION FIND_LOST_GUARD AWAIT_STANDBY STATE_ENDED_IN_BLOCK FETCH_PATTERN
		ONCE_MODE_PATTERN END_PATTERN SEAL_READ_ONLY`)
)

func listConstants(omitted []string) []branchsql.Constant {
	return slices.DeleteFunc(
		slices.Concat(branchsql.Statements(), branchsql.Patterns(), branchsql.Settings(),
			branchsql.Helpers()),
		func(c branchsql.Constant) bool { return slices.Contains(omitted, c.Name) })
}

// renderGo writes the keywords for the Go scanner, which cannot import package branchsql.
func renderGo() string {
	declare := func(name, words string) string {
		return fmt.Sprintf("\nvar %s = []string{\n\t\"%s\",\n}\n", name,
			strings.ReplaceAll(words, "|", "\",\n\t\""))
	}
	return "// " + header + "\n\npackage pgopening\n" + declare("leadWords", branchsql.LeadWords) +
		declare("modeWords", branchsql.ModeWords) + declare("modeNames", branchsql.ModeNames)
}

// renderGoSettings writes the constants for settings and helpers, with names in Go's spelling.
func renderGoSettings() string {
	var b strings.Builder
	fmt.Fprintf(&b, "// %s\n\npackage pglocal\n", header)
	for _, c := range slices.Concat(branchsql.Settings(), branchsql.Helpers()) {
		if slices.Contains(unusedInGo, c.Name) {
			continue
		}
		name := wordStart.ReplaceAllStringFunc(strings.ToLower(c.Name),
			func(start string) string { return strings.ToUpper(start[1:]) })
		fmt.Fprintf(&b, "\n// %s\nconst %s = \"\" +\n\t%q\n", c.Doc, name, c.Text)
	}
	return b.String()
}

var wordStart = regexp.MustCompile(`_.`)

func renderPython() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\"\"\"%s\"\"\"\n\n# fmt: off\n", header, summary)
	for _, c := range listConstants(unusedInPython) {
		fmt.Fprintf(&b, "\n#: %s\n%s = (\n    %s\n)\n", c.Doc, c.Name, quote(c.Text, "\n    "))
	}
	return b.String()
}

func renderTypeScript() string {
	var b strings.Builder
	fmt.Fprintf(&b, "// %s\n// %s\n", header, summary)
	for _, c := range listConstants(unusedInTypeScript) {
		fmt.Fprintf(&b, "\n/** %s */\nexport const %s =\n  %s;\n", c.Doc, c.Name,
			quote(c.Text, " +\n  "))
	}
	return b.String()
}

var parameter = regexp.MustCompile(`\$\d`)

// renderJava adds a JDBC form of each bindable statement, because JDBC has no numbered parameters.
func renderJava() string {
	const separator = "\n      + "
	var b strings.Builder
	fmt.Fprintf(&b, `// %s
package io.github.gaveltx;

/** %s */
final class BranchSql {
  private BranchSql() {}

  /** A text for a PreparedStatement, and the number of the argument, from 1, for each "?". */
  record Jdbc(String text, int... arguments) {}
`, header, summary)
	for _, c := range listConstants(nil) {
		declare := func(kind, name, value string) {
			if !slices.Contains(unusedInJava, name) {
				fmt.Fprintf(&b, "\n  /** %s */\n  static final %s %s =%s;\n", c.Doc, kind, name,
					value)
			}
		}
		declare("String", c.Name, "\n      "+quote(c.Text, separator))
		if c.Bindable {
			numbers := strings.Join(parameter.FindAllString(c.Text, -1), ", ")
			declare("Jdbc", c.Name+"_JDBC", fmt.Sprintf(" new Jdbc(\n      %s,\n      %s)",
				quote(parameter.ReplaceAllString(c.Text, "?"), separator),
				strings.ReplaceAll(numbers, "$", "")))
		}
	}
	return b.String() + "}\n"
}

// quote splits ASCII text at spaces into string literals that all three languages accept. A
// pattern has no spaces, and is split after its alternatives.
func quote(text, separator string) string {
	var lines []string
	line, boundary := "", " "
	if !strings.Contains(text, boundary) {
		boundary = "|"
	}
	for word := range strings.SplitAfterSeq(text, boundary) {
		if len(line)+len(word) > lineWidth {
			lines, line = append(lines, strconv.Quote(line)), ""
		}
		line += word
	}
	return strings.Join(append(lines, strconv.Quote(line)), separator)
}
