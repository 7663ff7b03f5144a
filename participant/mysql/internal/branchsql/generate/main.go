// Command generate writes each client's copy of the constants in package branchsql. Run it from the
// root of the repository, with "make generate".
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/participant/mysql/internal/branchsql"
)

// lineWidth is the most characters of a text in one line.
const lineWidth = 88

func main() {
	for path, content := range renderFiles() {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

// renderFiles returns the generated files by path.
func renderFiles() map[string]string {
	return map[string]string{
		"clients/java/client/src/main/mysql/io/github/gaveltx/MysqlSql.java": renderJava(),
	}
}

func renderJava() string {
	var b strings.Builder
	b.WriteString(`// Code generated from participant/mysql/internal/branchsql. DO NOT EDIT.
package io.github.gaveltx;

import java.util.Set;

/** The SQL, the error numbers and the limits of a branch at MySQL and MariaDB. */
final class MysqlSql {
  private MysqlSql() {}
`)
	declare := func(doc, kind, name, value string) {
		if lines := splitLines(doc); len(lines) > 1 {
			doc = strings.ReplaceAll("\n"+strings.Join(lines, "\n"), " \n", "\n")
			doc = strings.ReplaceAll(doc, "\n", "\n   * ") + "\n  "
		} else {
			doc = " " + doc
		}
		fmt.Fprintf(&b, "\n  /**%s */\n  static final %s %s =%s;\n", doc, kind, name, value)
	}
	for _, c := range branchsql.Texts() {
		lines := splitLines(c.Value)
		for i, line := range lines {
			lines[i] = strconv.Quote(line)
		}
		declare(c.Doc, "String", c.Name, "\n      "+strings.Join(lines, "\n      + "))
	}
	for _, c := range branchsql.Numbers() {
		declare(c.Doc, "int", c.Name, " "+strconv.Itoa(c.Value))
	}
	for _, c := range branchsql.Classes() {
		list := strings.ReplaceAll(strings.Trim(fmt.Sprint(c.Value), "[]"), " ", ", ")
		declare(c.Doc, "Set<Integer>", c.Name, " Set.of("+list+")")
	}
	return b.String() + "}\n"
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
