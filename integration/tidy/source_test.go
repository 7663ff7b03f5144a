package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

type goFile struct {
	*ast.File
	path   string
	isTest bool
	fset   *token.FileSet
}

func parseFile(t *testing.T, name string) goFile {
	t.Helper()
	fset := token.NewFileSet()
	syntax, err := parser.ParseFile(fset, name, readFile(t, name),
		parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return goFile{syntax, name, strings.HasSuffix(name, "_test.go"), fset}
}

func (f goFile) countLines(n ast.Node) int {
	return f.fset.Position(n.End()).Line - f.fset.Position(n.Pos()).Line + 1
}

// functions returns the functions by name, and the methods by Type.Name.
func (f goFile) functions() map[string]*ast.FuncDecl {
	all := map[string]*ast.FuncDecl{}
	for _, decl := range f.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok {
			name := fn.Name.Name
			if fn.Recv != nil {
				name = strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") + "." + name
			}
			all[name] = fn
		}
	}
	return all
}

func findCalls(within ast.Node, name string) (calls []ast.Node) {
	for n := range ast.Preorder(within) {
		if call, ok := n.(*ast.CallExpr); ok && types.ExprString(call.Fun) == name {
			calls = append(calls, call)
		}
	}
	return calls
}

func TestGoFilesFollowTheRules(t *testing.T) {
	packages := map[string][]goFile{}
	for _, name := range listSources(t) {
		if path.Ext(name) != ".go" {
			continue
		}
		if f := parseFile(t, name); !ast.IsGenerated(f.File) {
			packages[path.Dir(name)] = append(packages[path.Dir(name)], f)
			checkSleeps(t, f)
			checkTables(t, f)
			checkTier(t, f)
		}
	}
	for dir, files := range packages {
		if !slices.ContainsFunc(files, hasPackageComment) {
			t.Errorf(`%s has no comment that starts with "Package NAME" or "Command"`, dir)
		}
		if slices.ContainsFunc(files, startsGoroutines) && !hasLeakCheck(packages, dir) {
			t.Errorf("%s starts goroutines, but its TestMain does not call testmain.Run", dir)
		}
	}
}

var (
	buildConstraint = regexp.MustCompile(`(?m)^//go:build (.*)$`)
	// make test omits these packages of the nested modules.
	needsTag = regexp.MustCompile(`^integration/(libraries/|deploy/[^/]*$)`)
)

// checkTier finds test files that no target runs. The Makefile and scripts/run-test-binary
// recognize a tier by the text of its build constraint.
func checkTier(t *testing.T, f goFile) {
	if !f.isTest {
		return
	}
	allowed, got := []string{"integration || soak", "soak"}, ""
	if !needsTag.MatchString(f.path) {
		allowed = append(allowed, "", "unix", "mutants")
	}
	if match := buildConstraint.FindStringSubmatch(readFile(t, f.path)); match != nil {
		got = match[1]
	}
	if !slices.Contains(allowed, got) {
		t.Errorf("%s: the build constraint must be one of %q (got %q)", f.path, allowed, got)
	}
}

// checkSleeps allows a test to sleep only if its file uses the exact clock of testing/synctest.
// The linter forbidigo cannot make that exception.
func checkSleeps(t *testing.T, f goFile) {
	isSynctest := func(s *ast.ImportSpec) bool { return s.Path.Value == `"testing/synctest"` }
	if !f.isTest || slices.ContainsFunc(f.Imports, isSynctest) {
		return
	}
	for _, call := range findCalls(f.File, "time.Sleep") {
		t.Errorf("%s: sleeps on the real clock; wait for an event", f.fset.Position(call.Pos()))
	}
}

// checkTables allows an exception from the linter funlen only for a table.
func checkTables(t *testing.T, f goFile) {
	for name, fn := range f.functions() {
		if fn.Doc == nil || !slices.ContainsFunc(fn.Doc.List, func(c *ast.Comment) bool {
			return strings.HasPrefix(c.Text, "//nolint:funlen")
		}) {
			continue
		}
		longest := 0
		for n := range ast.Preorder(fn) {
			switch n.(type) {
			case *ast.SwitchStmt, *ast.TypeSwitchStmt, *ast.SelectStmt, *ast.CompositeLit:
				longest = max(longest, f.countLines(n))
			}
		}
		if 2*longest < f.countLines(fn) {
			t.Errorf("%s: most of %s is not one switch, select or literal; split it", f.path, name)
		}
	}
}

// hasPackageComment also covers commands and folders with only tests, unlike the linters.
func hasPackageComment(f goFile) bool {
	name := strings.TrimSuffix(f.Name.Name, "_test")
	if name == "main" {
		return strings.HasPrefix(f.Doc.Text(), "Command ")
	}
	return strings.HasPrefix(f.Doc.Text(), "Package "+name+" ")
}

// startsGoroutines finds go statements, and the Go method of wait groups and error groups.
func startsGoroutines(f goFile) bool {
	if f.isTest {
		return false
	}
	for n := range ast.Preorder(f.File) {
		switch n := n.(type) {
		case *ast.GoStmt:
			return true
		case *ast.CallExpr:
			if len(n.Args) == 1 && strings.HasSuffix(types.ExprString(n.Fun), ".Go") {
				return true
			}
		}
	}
	return false
}

// hasLeakCheck reports whether the tests of a package look for leaked goroutines. The tests of
// parent/name may be in the files parent/name_*test.go.
func hasLeakCheck(packages map[string][]goFile, dir string) bool {
	isTest := func(f goFile) bool { return f.isTest }
	isTestInParent := func(f goFile) bool { return f.isTest && strings.HasPrefix(f.path, dir+"_") }
	files, parent := packages[dir], packages[path.Dir(dir)]
	if !slices.ContainsFunc(files, isTest) && slices.ContainsFunc(parent, isTestInParent) {
		files = parent
	}
	// Other packages can test a program only as a process, whose goroutines end with it.
	if !slices.ContainsFunc(files, isTest) && files[0].Name.Name == "main" {
		return true
	}
	// A command without unit tests can run in any package that tests the command tree.
	if !slices.ContainsFunc(files, isTest) && strings.HasPrefix(dir, "cmd/gavel/") {
		return !slices.ContainsFunc([]string{"commands", "console", "operations"},
			func(name string) bool {
				tests := packages["cmd/gavel/internal/testing/"+name]
				return !slices.ContainsFunc(tests, findsLeaks)
			})
	}
	return slices.ContainsFunc(files, findsLeaks)
}

func findsLeaks(f goFile) bool {
	fn := f.functions()["TestMain"]
	return f.isTest && fn != nil && len(findCalls(fn, "testmain.Run")) > 0
}

// ARCHITECTURE.md follows one transfer through the code. Its path exists, is short, and never
// returns to a file.
func TestPathOfATransferMatchesTheCode(t *testing.T) {
	const limit = 9
	var files []string
	step := regexp.MustCompile("`([a-z0-9_/]+\\.go):([A-Za-z.]+)`")
	for _, m := range step.FindAllStringSubmatch(readFile(t, "ARCHITECTURE.md"), -1) {
		file, name := m[1], m[2]
		if parseFile(t, file).functions()[name] == nil {
			t.Errorf("%s declares no %s", file, name)
		}
		if i := slices.Index(files, file); i < 0 {
			files = append(files, file)
		} else if i != len(files)-1 {
			t.Errorf("the path jumps back to %s", file)
		}
	}
	if len(files) == 0 || len(files) > limit {
		t.Errorf("the path must have between 1 and %d files (got %d)", limit, len(files))
	}
}
