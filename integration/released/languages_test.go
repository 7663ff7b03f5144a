//go:build integration || soak

package released

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestPythonClientStays: the names of the package, and their parameters, defaults and types. A new
// parameter is a break only if callers must give it, or if it moves another one.
func TestPythonClientStays(t *testing.T) {
	const first = "Aborted = class\n"
	now := output(t, ".", 0, "python3", "-I", "testdata/client.py",
		filepath.Join(root, "clients/python/gavel"))
	listing("python.txt", sorted(now),
		planted{first, first + "Client.wait(gone) = str\n", "Client.wait(gone) is gone"},
		planted{first, first + "wait requires = ()\n", "wait requires was (), is (id)"},
		planted{first, first + "django.Atomic = x\n", "django.Atomic was x, is class"},
	).check(t)
}

// TestTypeScriptClientStays: the exports of the package, and their members, parameters and types.
// It reads the declarations that the compiler writes.
func TestTypeScriptClientStays(t *testing.T) {
	const first = "Gavel = class\n"
	output(t, ".", 0, "npm", "run", "--prefix", root+"/clients/typescript", "--if-present",
		"prepare")
	listing("typescript.txt", typeScriptAPI(t, filepath.Join(root, "clients/typescript/dist")),
		planted{first, first + "Options.gone = optional string\n", "Options.gone is gone"},
		planted{first, first + "Gavel.wait(0) = number\n", "Gavel.wait(0) was number, is string"},
		planted{first, first + "sqlstate(0) = x\n", "sqlstate(0) was x, is unknown"},
	).check(t)
}

// TestJavaClientStays: a user can upgrade the client and its starter, and replace the copies of the
// two example classes by newer ones.
func TestJavaClientStays(t *testing.T) {
	const first = "Gavel: public final class Gavel "
	gone := planted{first, "Gavel: public void gone() = declared\n" + first, "gone() is gone"}
	listing("java.txt", javaAPI(t, "clients/java/frozen/Gavel*.java"), gone).check(t)
	const dir = "clients/java/*/src/main/java/io/github/gaveltx/"
	listing("javaclient.txt", javaAPI(t, dir+"*.java")+javaAPI(t, dir+"*/*.java"), gone,
		planted{first, "GlobalIsolation: enum GlobalIsolation = (NONE)\n" + first, "was (NONE)"},
	).check(t)
}

// javaAPI lists the public declarations in those files of a pattern whose own type is public.
func javaAPI(t *testing.T, pattern string) string {
	public := regexp.MustCompile(`\bpublic (?:interface [^}]*\}|enum [^;}]*|[^{;=]*)`)
	list := regexp.MustCompile(`^public (enum|record) (\w+) ?[{(](.*?)\)? ?$`)
	parameterName := regexp.MustCompile(` [a-z]\w*([,)])`)
	found, err := filepath.Glob(filepath.Join(root, pattern))
	must(t, err)
	var d declarations
	for _, file := range found {
		source, class := load(t, file), strings.TrimSuffix(filepath.Base(file), ".java")
		if !strings.Contains(source, "\npublic ") {
			continue
		}
		source = strings.ReplaceAll(withoutComments(source), "( ", "(")
		for _, s := range public.FindAllString(source, -1) {
			if m := list.FindStringSubmatch(s); m != nil {
				// An addition breaks record patterns and exhaustive switches.
				d.add(class+": "+m[1]+" "+m[2], "("+strings.TrimSpace(m[3])+")")
				for _, member := range splitOutside(m[3], ",") {
					d.add(class+": "+m[1]+" "+m[2]+" has "+member, "declared")
				}
				// Only Spring calls the constructors of the properties.
				if m[1] == "enum" || class == "GavelProperties" {
					continue
				}
				s = strings.Replace(s, "record ", "", 1)
			}
			d.add(class+": "+strings.TrimSpace(parameterName.ReplaceAllString(s, "$1")), "declared")
		}
	}
	return sorted(d.String())
}

// withoutComments returns source code as one line.
func withoutComments(source string) string {
	comment := regexp.MustCompile(`(?ms)/\*\*.*?\*/|^\s*//.*?$`)
	return strings.Join(strings.Fields(comment.ReplaceAllString(source, "")), " ")
}

// typeScriptAPI lists what index.d.ts exports. The compiler writes these files in one regular form,
// so brackets are enough to take them apart.
func typeScriptAPI(t *testing.T, dist string) string {
	t.Helper()
	reexport := regexp.MustCompile(`^(type )?\{ (.*?),? \} from "(.*)\.js"$`)
	declaration := regexp.MustCompile(`^(?:declare )?(class|interface|type|function) (\w+) ?(.*)`)
	exports := func(module string) (all []string) {
		source := withoutComments(load(t, filepath.Join(dist, module+".d.ts")))
		for _, s := range strings.Split(" "+source, " export ")[1:] {
			s = splitOutside(s, ";")[0]
			// A declaration that is not exported may follow a body.
			all = append(all, splitOutside(s, " interface ")[0])
		}
		return all
	}
	var d declarations
	for _, s := range exports("index") {
		if m := declaration.FindStringSubmatch(s); m != nil {
			d.declare(m[1], m[2], m[3])
			continue
		}
		from := reexport.FindStringSubmatch(s)
		if from == nil {
			t.Fatalf("index.d.ts has an export of an unknown form: %s", s)
		}
		for _, s := range exports(from[3]) {
			m := declaration.FindStringSubmatch(s)
			if m == nil || !slices.Contains(strings.Split(from[2], ", "), m[2]) {
				continue
			}
			d.declare(m[1], m[2], m[3])
			if from[1] == "" {
				d.add(m[2]+" at run time", "exported")
			}
		}
	}
	return sorted(d.String())
}

// declarations gathers the lines of a TypeScript API.
type declarations struct{ strings.Builder }

func (d *declarations) add(what, nature string) { fmt.Fprintf(d, "%s = %s\n", what, nature) }

// declare adds a declaration. Rest follows its name.
func (d *declarations) declare(kind, name, rest string) {
	switch kind {
	case "type":
		for _, one := range splitOutside(strings.TrimPrefix(rest, "= "), "|") {
			d.add(name+" can be "+d.flatten(name, one), "yes")
		}
	case "function":
		d.function(name, rest)
	default:
		head, body, _ := strings.Cut(rest, "{")
		d.add(name, strings.TrimSpace(kind+" "+head))
		required := d.members(name, strings.TrimSuffix(body, "}"))
		// Users only read classes and results, so those may get further members.
		if kind == "interface" && name != "Result" && name != "Executed" {
			d.add(name+" requires", required)
		}
	}
}

// members adds those of a class or an object type, and returns the names that are not optional.
func (d *declarations) members(of, body string) string {
	member := regexp.MustCompile(`^((?:readonly |static |get |set )*)(\w+)(\??)(.*)`)
	var required []string
	overloads := map[string]int{}
	for _, s := range splitOutside(body, ";") {
		m := member.FindStringSubmatch(s)
		if m == nil || m[2] == "private" {
			continue
		}
		name := of + "." + m[2]
		if overloads[name]++; overloads[name] > 1 {
			name += fmt.Sprint("#", overloads[name])
		}
		if m[3] == "" {
			required = append(required, m[2])
		} else {
			m[1] += "optional "
		}
		if typ, ok := strings.CutPrefix(m[4], ": "); ok {
			d.add(name, m[1]+d.flatten(name, typ))
		} else {
			d.function(strings.TrimSpace(m[1]+name), m[4])
		}
	}
	slices.Sort(required)
	return "(" + strings.Join(required, ", ") + ")"
}

// function adds a signature. Parameters go by their positions, because callers cannot name them.
func (d *declarations) function(name, signature string) {
	parts := splitOutside(signature, ":")
	generics, parameters, _ := strings.Cut(parts[0], "(")
	required := 0
	for i, p := range splitOutside(strings.TrimSuffix(parameters, ")"), ",") {
		sides, what := splitOutside(p, ":"), fmt.Sprintf("%s(%d)", name, i)
		typ := d.flatten(what, sides[1])
		switch {
		case strings.HasSuffix(sides[0], "?"):
			typ = "optional " + typ
		case strings.HasPrefix(sides[0], "..."):
			typ = "rest " + typ
		default:
			required++
		}
		d.add(what, typ)
	}
	d.add(name, fmt.Sprintf("function%s, requires %d, returns (%s)", generics, required,
		d.flatten(name+"()", strings.Join(parts[1:], ": "))))
}

// flatten adds the members of an object type within a type, and returns the type with only the
// required names in their place.
func (d *declarations) flatten(of, typ string) string {
	from, to := strings.Index(typ, "{"), strings.LastIndex(typ, "}")
	if from < 0 {
		return typ
	}
	return typ[:from] + "object" + d.members(of, typ[from+1:to]) + typ[to+1:]
}

// splitOutside splits a text at each separator that is outside all brackets. It trims the parts,
// and leaves out an empty last one.
func splitOutside(text, separator string) (parts []string) {
	depth, start := 0, 0
	for i := range len(text) {
		switch {
		case strings.IndexByte("{([<", text[i]) >= 0:
			depth++
		case strings.IndexByte("})]>", text[i]) >= 0 && !strings.HasSuffix(text[:i+1], "=>"):
			depth--
		case depth == 0 && strings.HasPrefix(text[i:], separator):
			parts = append(parts, strings.TrimSpace(text[start:i]))
			start = i + len(separator)
		}
	}
	if last := strings.TrimSpace(text[start:]); last != "" {
		parts = append(parts, last)
	}
	return parts
}
