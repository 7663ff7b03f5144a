// Command generate writes each client's copy of the constants in package branchsql. Run it from the
// root of the repository, with "make generate".
package main

import (
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// lineWidth is the most characters of a text in one line.
const lineWidth = 88

func main() {
	for _, s := range syntaxes {
		if err := os.WriteFile(s.path, []byte(s.renderFile()), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

const (
	header  = "Code generated from internal/mysql/branchsql. DO NOT EDIT."
	summary = "The SQL, the error numbers and the limits of a branch at MySQL and MariaDB."
)

// syntax describes the file of one language.
type syntax struct {
	path, start, end string
	// comment returns the comment of a constant.
	comment func(lines []string) string
	// text, number and set are the formats of declarations. Each takes a name and a value.
	text, number, set string
	// rules is the format of the table of effects, and rule is the format of one of its rows.
	rules, rule string
	// plus joins the literals of a long text.
	plus string
	// unused names the constants that the file omits, because its client does not use them.
	unused []string
}

var syntaxes = []syntax{{
	path: "clients/java/client/src/main/mysql/io/github/gaveltx/MysqlSql.java",
	start: "// " + header + "\npackage io.github.gaveltx;\n\nimport java.util.List;\n" +
		"import java.util.Map;\nimport java.util.Set;\n\n/** " +
		summary + " */\nfinal class MysqlSql {\n  private MysqlSql() {}\n",
	end:     "}\n",
	comment: func(lines []string) string { return formatBlockComment("  ", lines) },
	text:    "  static final String %s =\n      %s;",
	number:  "  static final int %s = %s;",
	set:     "  static final Set<Integer> %s = Set.of(%s);",
	rules:   "  static final List<Map.Entry<Integer, String>> %s = List.of(\n%s);",
	rule:    "      Map.entry(%s, %s)",
	plus:    "\n      + ",
	unused: []string{"KILL_SESSION", "DUPLICATE_XID", "UNKNOWN_SESSION", "BAD_SETTINGS",
		"ROLLBACK_TO"},
}, {
	path:    "clients/typescript/src/mysql/branch-sql.ts",
	start:   "// " + header + "\n// " + summary + "\n",
	comment: func(lines []string) string { return formatBlockComment("", lines) },
	text:    "export const %s =\n  %s;",
	number:  "export const %s = %s;",
	set:     "export const %s = [%s];",
	rules:   "export const %s: [number, string][] = [\n%s,\n];",
	rule:    "  [%s, %s]",
	plus:    " +\n  ",
	unused:  []string{"DUPLICATE_XID", "ROLLBACK_TO"},
}, {
	path:    "clients/python/gavel/_mysql/branch_sql.py",
	start:   "# " + header + "\n" + `"""` + summary + `"""` + "\n\n# fmt: off\n",
	comment: func(lines []string) string { return "#: " + strings.Join(lines, "\n#: ") },
	text:    "%s = (\n    %s\n)",
	number:  "%s = %s",
	set:     "%s = {%s}",
	rules:   "%s = [\n%s,\n]",
	rule:    "    (%s, %s)",
	plus:    "\n    ",
	unused:  []string{"DUPLICATE_XID", "UNKNOWN_SESSION"},
}}

func (s syntax) renderFile() string {
	var b strings.Builder
	declare := func(doc, format, name, value string) {
		if slices.Contains(s.unused, name) {
			return
		}
		lines := splitLines(doc)
		for i, line := range lines {
			lines[i] = strings.TrimSpace(line)
		}
		fmt.Fprintf(&b, "\n%s\n"+format+"\n", s.comment(lines), name, value)
	}
	texts := slices.Concat(branchsql.Texts(), branchsql.Patterns(), branchsql.BulkTexts())
	for _, c := range texts {
		value, prefix := c.Value, ""
		if rest, ok := strings.CutPrefix(value, branchsql.ReadServer); ok && rest != "" {
			value, prefix = rest, "READ_SERVER + "
		}
		declare(c.Doc, s.text, c.Name, prefix+s.quoteText(value))
	}
	for _, c := range branchsql.Numbers() {
		declare(c.Doc, s.number, c.Name, strconv.Itoa(c.Value))
	}
	for _, c := range branchsql.Classes() {
		list := strings.ReplaceAll(strings.Trim(fmt.Sprint(c.Value), "[]"), " ", ", ")
		declare(c.Doc, s.set, c.Name, list)
	}
	names := map[branchsql.Effect]string{}
	for _, c := range branchsql.Effects() {
		names[c.Value] = c.Name
		declare(c.Doc, s.number, c.Name, strconv.Itoa(int(c.Value)))
	}
	var rules []string
	for _, r := range branchsql.Rules() {
		rules = append(rules, fmt.Sprintf(s.rule, names[r.Effect], s.quoteText(r.Pattern)))
	}
	declare("The first pattern that matches a statement after its PREFIX gives the effect.",
		s.rules, "RULES", strings.Join(rules, ",\n"))
	return s.start + b.String() + s.end
}

func (s syntax) quoteText(text string) string {
	lines := splitLines(text)
	for i, line := range lines {
		lines[i] = strconv.Quote(line)
	}
	return strings.Join(lines, s.plus)
}

func formatBlockComment(indent string, lines []string) string {
	if len(lines) == 1 {
		return indent + "/** " + lines[0] + " */"
	}
	next := "\n" + indent + " *"
	return indent + "/**" + next + " " + strings.Join(lines, next+" ") + next + "/"
}

// splitLines splits ASCII text after a space or a "|".
func splitLines(text string) []string {
	var lines []string
	for len(text) > lineWidth {
		end := strings.LastIndexAny(text[:lineWidth], " |") + 1
		if end == 0 {
			end = lineWidth
		}
		lines, text = append(lines, text[:end]), text[end:]
	}
	return append(lines, text)
}
