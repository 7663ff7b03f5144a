//go:build integration || soak

package released

import (
	"bytes"
	"cmp"
	"fmt"
	"go/format"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/gavel-tx/gavel"

// isAPI reports whether users may import a package. Programs, and what tests and shows this module,
// are no API.
func isAPI(importPath, name string) bool {
	inside := strings.TrimPrefix(importPath, module+"/")
	top, _, _ := strings.Cut(inside, "/")
	return name != "main" && top != "integration" && top != "examples" &&
		!strings.Contains("/"+inside+"/", "/internal/")
}

// stubs is the exported API of this tree as Go source: declarations without their insides. It is
// text that reads like documentation, and that compiles, so that apidiff can look at it. Each file
// follows a line with its name.
func stubs(t *testing.T) string {
	t.Helper()
	const each = "{{.ImportPath}} {{.Name}} {{.Export}}"
	files, api := map[string]string{}, []string{}
	for line := range strings.Lines(output(t, root, 0, "go", "list", "-export", "-deps", "-f", each,
		"./...")) {
		f := strings.Fields(line)
		if len(f) == 3 {
			files[f[0]] = f[2]
		}
		if strings.HasPrefix(f[0], module+"/") && isAPI(f[0], f[1]) {
			api = append(api, f[0])
		}
	}
	slices.Sort(api)
	lookup := func(importPath string) (io.ReadCloser, error) { return os.Open(files[importPath]) }
	from := importer.ForCompiler(token.NewFileSet(), "gc", lookup)
	s := stubber{packages: map[string]*stub{}}
	for _, importPath := range api {
		p, err := from.Import(importPath)
		must(t, err)
		s.of(p)
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				s.add(o)
			}
		}
	}
	return s.text(t)
}

// stubber gathers declarations, and what they need: types that are not exported, and types of
// internal packages.
type stubber struct {
	packages map[string]*stub
}

// stub is one package.
type stub struct {
	*types.Package
	decls map[string]string
	// imports are the names of other packages, by their paths.
	imports map[string]string
}

func (s *stubber) of(p *types.Package) *stub {
	if s.packages[p.Path()] == nil {
		s.packages[p.Path()] = &stub{p, map[string]string{}, map[string]string{}}
	}
	return s.packages[p.Path()]
}

// add writes the declaration of o, once.
func (s *stubber) add(o types.Object) {
	p := s.of(o.Pkg())
	if _, ok := p.decls[o.Name()]; ok {
		return
	}
	p.decls[o.Name()] = ""
	p.decls[o.Name()] = s.declaration(p, o)
}

func (s *stubber) declaration(p *stub, o types.Object) string {
	switch o := o.(type) {
	case *types.Const:
		t := " " + s.say(p, o.Type())
		if b, ok := o.Type().(*types.Basic); ok && b.Info()&types.IsUntyped != 0 {
			t = ""
		}
		return fmt.Sprintf("const %s%s = %s", o.Name(), t, o.Val().ExactString())
	case *types.Var:
		return fmt.Sprintf("var %s %s", o.Name(), s.say(p, o.Type()))
	case *types.Func:
		return "func " + o.Name() + s.signature(p, o)
	case *types.TypeName:
		if o.IsAlias() {
			return fmt.Sprintf("type %s = %s", o.Name(), s.say(p, types.Unalias(o.Type())))
		}
		return s.defined(p, o.Type().(*types.Named))
	}
	panic("no declaration: " + o.String())
}

func (s *stubber) signature(p *stub, f *types.Func) string {
	return strings.TrimPrefix(s.say(p, f.Signature()), "func") + ` { panic("") }`
}

// defined is a type and its exported methods.
func (s *stubber) defined(p *stub, n *types.Named) string {
	name, params := n.Obj().Name(), []string{}
	for t := range n.TypeParams().TypeParams() {
		params = append(params, t.Obj().Name())
	}
	receiver := name
	if len(params) > 0 {
		receiver += "[" + strings.Join(params, ", ") + "]"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "type %s %s\n", strings.TrimPrefix(s.say(p, n), p.Name()+"."),
		s.say(p, visible(n.Underlying())))
	methods := slices.SortedFunc(n.Methods(), func(a, b *types.Func) int {
		return cmp.Compare(a.Name(), b.Name())
	})
	for _, m := range methods {
		if !m.Exported() {
			continue
		}
		star := ""
		if _, ok := m.Signature().Recv().Type().(*types.Pointer); ok {
			star = "*"
		}
		fmt.Fprintf(&b, "\nfunc (%s%s) %s%s\n", star, receiver, m.Name(), s.signature(p, m))
	}
	return b.String()
}

// visible is a struct without the fields that users cannot see. One stands for all of them, and can
// be compared if they can.
func visible(t types.Type) types.Type {
	whole, ok := t.(*types.Struct)
	if !ok {
		return t
	}
	var fields []*types.Var
	var tags []string
	comparable := true
	for i := range whole.NumFields() {
		f := whole.Field(i)
		if f.Exported() || f.Embedded() {
			fields, tags = append(fields, f), append(tags, whole.Tag(i))
		} else {
			comparable = comparable && types.Comparable(f.Type())
		}
	}
	if len(fields) < whole.NumFields() {
		hidden := types.Type(types.Typ[types.Int])
		if !comparable {
			hidden = types.NewSlice(hidden)
		}
		fields = append(fields, types.NewField(token.NoPos, nil, "_", hidden, false))
	}
	return types.NewStruct(fields, tags)
}

// say writes a type as p's source would, and adds what it names.
func (s *stubber) say(p *stub, t types.Type) string {
	s.need(t, map[types.Type]bool{})
	text := types.TypeString(t, func(other *types.Package) string {
		if other == p.Package {
			return ""
		}
		name, ok := p.imports[other.Path()]
		for n := 0; !ok; n++ {
			name = other.Name() + strings.Repeat("x", n)
			ok = !slices.Contains(slices.Collect(maps.Values(p.imports)), name)
		}
		p.imports[other.Path()] = name
		return name
	})
	return unnamed.ReplaceAllString(text, "_")
}

// unnamed is how the compiler calls a result without a name.
var unnamed = regexp.MustCompile(`#rv\d+`)

// need adds the types of this module within t that no user can name.
func (s *stubber) need(t types.Type, seen map[types.Type]bool) {
	if seen[t] {
		return
	}
	seen[t] = true
	switch t := t.(type) {
	case *types.Named:
		for a := range t.TypeArgs().Types() {
			s.need(a, seen)
		}
		o := t.Obj()
		if o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path(), module+"/") {
			return
		}
		if !o.Exported() || !isAPI(o.Pkg().Path(), o.Pkg().Name()) {
			s.add(o)
		}
	case *types.Alias:
		s.need(types.Unalias(t), seen)
	case interface{ Elem() types.Type }: // pointers, slices, arrays, channels, maps
		s.need(t.Elem(), seen)
		if m, ok := t.(*types.Map); ok {
			s.need(m.Key(), seen)
		}
	case *types.Signature:
		for v := range t.Params().Variables() {
			s.need(v.Type(), seen)
		}
		for v := range t.Results().Variables() {
			s.need(v.Type(), seen)
		}
	case *types.Struct:
		for f := range t.Fields() {
			s.need(f.Type(), seen)
		}
	case *types.Interface:
		for embedded := range t.EmbeddedTypes() {
			s.need(embedded, seen)
		}
		for m := range t.Methods() {
			s.need(m.Type(), seen)
		}
	}
}

// text is all packages, each a file.
func (s *stubber) text(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, importPath := range slices.Sorted(maps.Keys(s.packages)) {
		p := s.packages[importPath]
		var b bytes.Buffer
		fmt.Fprintf(&b, "package %s\n\n", p.Name())
		for _, other := range slices.Sorted(maps.Keys(p.imports)) {
			fmt.Fprintf(&b, "import %s %q\n", p.imports[other], other)
		}
		for _, name := range slices.Sorted(maps.Keys(p.decls)) {
			fmt.Fprintf(&b, "\n%s\n", p.decls[name])
		}
		source, err := format.Source(b.Bytes())
		if err != nil {
			t.Fatalf("%s: %v\n%s", importPath, err, b.Bytes())
		}
		file := path.Join(strings.TrimPrefix(importPath, module+"/"), "api.go")
		fmt.Fprintf(&all, "-- %s --\n%s", file, source)
	}
	return all.String()
}
