//go:build integration || soak

package released

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

// sources reads in the source of the commands what the program cannot list: its exit codes, the
// environment variables that it reads, and the fields of its JSON output. Answers of the API are
// printed as their protos say.
func sources(t *testing.T) []string {
	t.Helper()
	s := scan{constants: map[string]string{}}
	must(t, filepath.WalkDir(filepath.Join(root, "cmd/gavel"), s.read))
	// The report of this package is the JSON of gavel status and /statusz.
	must(t, filepath.WalkDir(filepath.Join(root, "internal/coordinator/health"), s.read))
	// These types are the JSON of gavel outbox ls.
	must(t, filepath.WalkDir(filepath.Join(root, "internal/relay"), s.read))
	// These types are the JSON report of gavel bench.
	must(t, filepath.WalkDir(filepath.Join(root, "internal/lab/bench"), s.read))
	for _, name := range s.asked {
		if value, ok := s.constants[name]; ok {
			name = value
		}
		if text, err := strconv.Unquote(name); err == nil {
			s.lines = append(s.lines, "variable "+text+" = read\n")
		}
	}
	return s.lines
}

// scan gathers lines from Go files.
type scan struct {
	lines []string
	// asked are the arguments of Getenv, and constants what some of them stand for, as source.
	asked     []string
	constants map[string]string
}

func (s *scan) read(file string, _ fs.DirEntry, err error) error {
	if err != nil || filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
		return err
	}
	source, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	ast.Inspect(source, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeSpec:
			s.fields(source.Name.Name+" "+n.Name.Name, n.Type)
		case *ast.ValueSpec:
			for i, value := range n.Values {
				name, text := n.Names[i].Name, types.ExprString(value)
				s.constants[name] = text
				if source.Name.Name == "exit" && n.Type != nil {
					s.lines = append(s.lines, "exit code "+name+" = "+text+"\n")
				}
			}
		case *ast.CallExpr:
			if strings.HasSuffix(types.ExprString(n.Fun), "etenv") && len(n.Args) == 1 {
				s.asked = append(s.asked, types.ExprString(n.Args[0]))
			}
		}
		return true
	})
	return nil
}

// fields adds a line for each field of a struct that has a name in JSON.
func (s *scan) fields(name string, t ast.Expr) {
	whole, ok := t.(*ast.StructType)
	if !ok {
		return
	}
	for _, f := range whole.Fields.List {
		if f.Tag == nil {
			continue
		}
		tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json")
		if field, options, _ := strings.Cut(tag, ","); field != "" && field != "-" {
			s.lines = append(s.lines, strings.TrimSpace("json "+name+"."+field+" = "+
				types.ExprString(f.Type)+" "+options)+"\n")
		}
	}
}
