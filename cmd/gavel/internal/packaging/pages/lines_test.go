package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestLogLines: docs/reference/server-log.md explains every line of the server's log that asks for
// attention, and no other.
func TestLogLines(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/reference/server-log.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## Log lines")
	table, _, _ = strings.Cut(table, "\n## ")
	var explained []string
	for line := range strings.Lines(table) {
		if cells := strings.Split(line, " | "); len(cells) == 2 && cells[0] != "| Message" {
			explained = append(explained, strings.TrimPrefix(cells[0], "| "))
		}
	}
	var messages []string
	for _, folder := range []string{"participant/witness", "txlog/pglog",
		"cmd/gavel", "coordinator", "client", "internal/node", "internal/relay",
		"internal/coordinator", "internal/base/dsn"} {
		messages = append(messages, logged(t, "../../../../../"+folder)...)
	}
	if len(messages) < 20 {
		t.Fatalf("only %d messages were found", len(messages))
	}
	for _, m := range messages {
		known := slices.ContainsFunc(explained, func(e string) bool {
			return strings.HasPrefix(m, e)
		})
		if sdk := strings.HasPrefix(m, "gavel: "); sdk {
			known = strings.Contains(table, "`"+m[:strings.IndexAny(m+";", ";")]+"`")
		}
		if !known {
			t.Errorf("server-log.md does not explain %q", m)
		}
	}
	for _, e := range explained {
		if !slices.ContainsFunc(messages, func(m string) bool { return strings.HasPrefix(m, e) }) {
			t.Errorf("server-log.md explains %q, which the program never logs", e)
		}
	}
}

// logged finds the fixed messages that the source below a folder logs at level WARN or ERROR.
func logged(t *testing.T, root string) (messages []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				messages = append(messages, message(call)...)
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return messages
}

// message returns the message of a call that logs it, if it is fixed.
func message(call *ast.CallExpr) []string {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return nil
	}
	at := -1
	switch f.Sel.Name {
	case "Warn", "Error":
		at = 0
	case "WarnContext", "ErrorContext":
		at = 1
	case "logLine":
		if len(call.Args) > 0 && isAlarming(call.Args[0]) {
			at = 1
		}
	}
	if at < 0 || len(call.Args) <= at {
		return nil
	}
	if text := constant(call.Args[at]); text != "" {
		return []string{text}
	}
	return nil
}

func isAlarming(level ast.Expr) bool {
	s, ok := level.(*ast.SelectorExpr)
	return ok && (s.Sel.Name == "LevelWarn" || s.Sel.Name == "LevelError")
}

// constant returns a text that stands in the source, in one piece or several.
func constant(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		if err == nil && e.Kind == token.STRING {
			return text
		}
	case *ast.BinaryExpr:
		if left, right := constant(e.X), constant(e.Y); left != "" && right != "" {
			return left + right
		}
	}
	return ""
}
