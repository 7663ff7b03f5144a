package commands_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

func suggesterOf(t *testing.T, running string) *ui.Suggester {
	t.Helper()
	s := &ui.Suggester{}
	s.Bind(parse(t, running))
	return s
}

func TestSuggestionsInheritFlags(t *testing.T) {
	t.Parallel()
	// In a text, + marks the place of the flags, and {} encloses what they replace.
	for _, c := range [][3]string{
		{"tx ls --config /f --resource a", "Run gavel tx show ID+ to see it.", "--config /f"},
		{"status --http g:1 --insecure", "`gavel audit+`, gavel tx ls+.", "--http g:1 --insecure"},
		{"tx ls --config /f", "gavel tx forget 7 --reason 'gavel tx ls'+", "--config /f"},
		{"tx ls --config /f", "until gavel resource resume orders+", "--config /f"},
		{"tx ls --config /f", "gavel resource resume orders --config /g", ""},
		{"tx ls --token env:T", "gavel tx ls+ lists the ids", "--token env:T"},
		{"tx ls --token hunter2 --http postgres://u:hunter2@db", "gavel tx ls", ""},
		{"doctor --config /f", "gavel recover{ --resource a=URL --data PLACE}+, or", "--config /f"},
		{"doctor --config /f", "gavel log accept env:L{ --config FILE}+\nthen", "--config /f"},
		{"doctor --resource a=env:A", "gavel log accept env:L{ --config FILE}+",
			"--resource a=env:A"},
		{"tx retry 7", "Ask again with gavel tx show{ ID}+.", "7"},
		{"doctor --resource a=env:A", "gavel outbox ls+, gavel tx ls", "--resource a=env:A"},
		{"recover --data /d --resource a=mysql://u@h:1/d", "gavel recover --apply+",
			"--data /d --resource a=mysql://u@h:1/d"},
		{"doctor --resource a=mysql://u:12@h/d --resource b=postgres://h/d?password=x",
			"gavel recover+", "--resource a=URL --resource b=URL"},
		{"coordinator --http :1 --data /d", "gavel doctor+ says why", "--data /d"},
		{"doctor --config /f", "gavel is; gavel log init; gavel recover --help", ""},
		{"doctor --config /f", "gavel log init /d+, gavel log adopt /d+.", "--config /f"},
		{"coordinator --execute a=env:A --execute b", "gavel doctor+", "--application a=env:A"},
		{"init outbox --application app", "gavel doctor", ""},
	} {
		text := strings.NewReplacer("+", "", "{", "", "}", "").Replace(c[1])
		want := regexp.MustCompile(`(\{.*\})?\+`).ReplaceAllString(c[1], " "+c[2])
		if got := suggesterOf(t, c[0]).InText(text); got != want {
			t.Errorf("%s:\n got %s\nwant %s", c[0], got, want)
		}
	}
	s := suggesterOf(t, "status --http g:1")
	for line, want := range map[string]string{
		"gavel resource resume -- -a":       "gavel resource resume --http g:1 -- -a",
		`gavel tx ls --label 'a'\'' b.'`:    `gavel tx ls --label 'a'\'' b.' --http g:1`,
		"gavel tx ls --config /elsewhere":   "gavel tx ls --http g:1",
		"gavel doctor --config /elsewhere":  "gavel doctor --config /elsewhere --http g:1",
		"curl -d 'gavel tx ls' http://host": "curl -d 'gavel tx ls' http://host",
	} {
		if got := s.InCommand(line); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestEverySuggestionReachesTheSameCoordinator tries each pair of commands that call a coordinator.
func TestEverySuggestionReachesTheSameCoordinator(t *testing.T) {
	t.Parallel()
	const flags = " --config /f --coordinator g:1 --http g:2 --tls /t --token env:T"
	var paths []string
	every(t, func(c *cobra.Command) {
		if c.Flag("coordinator") != nil && !c.Hidden && !c.HasAvailablePersistentFlags() {
			paths = append(paths, c.CommandPath())
		}
	})
	if len(paths) < 20 {
		t.Fatalf("only %d commands", len(paths))
	}
	for _, running := range paths {
		s := suggesterOf(t, strings.TrimPrefix(running, "gavel")+flags)
		for _, suggested := range paths {
			if got := s.InText("Run " + suggested + "."); got != "Run "+suggested+flags+"." {
				t.Errorf("%s suggests %q", running, got)
			}
		}
	}
}

// TestCommandsInTextsParse checks the commands in messages, the manual, examples and charts.
func TestCommandsInTextsParse(t *testing.T) {
	t.Parallel()
	root, found := cli.Tree(ui.IO{}), 0
	start := regexp.MustCompile("(?m)(?:^|[\\s`(>])gavel ")
	end := regexp.MustCompile("[`\n|;<()#]|[.,:](\\s|$)| gavel | && | -- |$")
	unfilled := regexp.MustCompile(`^init .*(=URL|ROLE|ACCOUNT)\b`)
	skipped := regexp.MustCompile(`^(\.\w.*|build|node_modules|target|testdata|integration|` +
		`CHANGELOG.md|.*_test.go)$`)
	err := filepath.WalkDir(repositoryRoot, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case skipped.MatchString(d.Name()) && d.IsDir():
			return fs.SkipDir
		case skipped.MatchString(d.Name()) || !d.Type().IsRegular():
			return nil
		}
		text := strings.ReplaceAll(readTexts(t, path), "\\\n", " ")
		for _, at := range start.FindAllStringIndex(text, -1) {
			line := text[at[1]:]
			line = line[:end.FindStringIndex(line)[0]]
			found++
			err := checkCommand(root, strings.Fields(line))
			if filepath.Ext(path) != ".md" && unfilled.MatchString(line) {
				err = errors.New("the message must fill in its values; see shell.SetUp")
			}
			if err != nil {
				t.Errorf("%s: gavel %s: %v", strings.TrimPrefix(path, repositoryRoot), line, err)
			}
		}
		return nil
	})
	if err != nil || found < 500 {
		t.Errorf("%d commands, %v", found, err)
	}
}

// checkCommand checks the words after "gavel", up to the point where a sentence continues.
func checkCommand(root *cobra.Command, words []string) error {
	c := root
	for len(words) > 0 {
		i := slices.IndexFunc(c.Commands(), func(s *cobra.Command) bool {
			return s.Name() == words[0]
		})
		if i < 0 {
			break
		}
		if c, words = c.Commands()[i], words[1:]; c.Hidden && c.Parent() == root {
			return fmt.Errorf("%s is a former name", c.CommandPath())
		}
	}
	var args, flags []string
	for i := 0; i < len(words) && c != root; i++ {
		name, _, hasValue := strings.Cut(strings.Trim(words[i], `-'"`), "=")
		switch f := c.Flag(name); {
		case !strings.HasPrefix(words[i], "--"):
			args = append(args, words[i])
		case name == "help":
			return nil
		case f == nil || f.Hidden:
			if len(args) > 1 {
				return nil
			}
			return fmt.Errorf("%s has no flag --%s", c.CommandPath(), name)
		default:
			if flags = append(flags, name); f.NoOptDefVal == "" && !hasValue {
				i++
			}
		}
	}
	// A command with a transaction's id is meant to be pasted.
	if len(args) > 0 && slices.Contains([]string{"ID", "VALUE", "%s"}, args[0]) {
		required := map[string][]string{"forget": {"reason"}, "rollback": {"reason"},
			"resolve": {"commit", "abort"}}[c.Name()]
		isGiven := func(name string) bool { return slices.Contains(flags, name) }
		if required != nil && !slices.ContainsFunc(required, isGiven) {
			return fmt.Errorf("one of the flags %v is required", required)
		}
	}
	return nil
}

// readTexts returns the text of a file. For Go source, it returns one line for each string.
func readTexts(t *testing.T, path string) string {
	t.Helper()
	kinds := strings.Fields(".go .md .yaml .yml .html .txt .service .sh .py .ts .java .json")
	if !slices.Contains(kinds, filepath.Ext(path)) {
		return ""
	}
	body, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if filepath.Ext(path) != ".go" {
		return string(body)
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, body, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit, *ast.BinaryExpr:
			lines = append(lines, evaluate(n))
			return false
		case *ast.CompositeLit:
			lines = append(lines, joinWords(n.Elts))
		case *ast.CallExpr:
			lines = append(lines, joinWords(n.Args))
		}
		return true
	})
	// These are the name of a database session and the subject of a certificate.
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool {
		return line == "gavel witness" || line == "gavel certs dev"
	}), "\n")
}

// joinWords returns the command of a list that starts with "gavel".
func joinWords(list []ast.Expr) (line string) {
	if len(list) > 0 && evaluate(list[0]) == "gavel" {
		for _, e := range list {
			line += evaluate(e) + " "
		}
	}
	return line
}

// evaluate returns a concatenation of strings, with VALUE for each part that is not a literal.
func evaluate(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return evaluate(n.X) + evaluate(n.Y)
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	}
	return "VALUE"
}
