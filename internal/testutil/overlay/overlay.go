// Package overlay builds the product with other text in some places, and leaves its source alone.
// The builds are wrong on purpose, stop at named steps, or have small limits; tests show by them
// that they would notice, or reach what takes too long otherwise.
//
// An edit names the text that stands in the source today. If a change moves or rewrites that text,
// [Check] says which edit has to follow it.
package overlay

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Edits lists what is replaced, by the path of the file below the root of the module.
type Edits map[string][]Edit

// Edit is a text that stands exactly once in its file, and the text that takes its place. The new
// one may use txlog/vfs, and mutant and point of internal/testutil, without an import.
type Edit [2]string

// Check reports every edit whose text does not stand exactly once in its file below root, and those
// that meet another edit. It also reports syntax errors in the edited files.
func Check(root string, all ...Edits) error {
	_, err := editFiles(root, all)
	return err
}

// Write writes the edited files into dir, which must be absolute, and an overlay of them for `go
// build -overlay`, whose name it returns.
func Write(root, dir string, all ...Edits) (string, error) {
	files, err := editFiles(root, all)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, text := range files {
		source, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			return "", err
		}
		replace[source] = filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(replace[source], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, list, 0o600)
}

// editFiles makes the edited text of each file.
func editFiles(root string, all []Edits) (map[string]string, error) {
	files := Edits{}
	for _, edits := range all {
		for name, list := range edits {
			files[name] = append(files[name], list...)
		}
	}
	var faults []error
	out := map[string]string{}
	for name, list := range files {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err == nil {
			out[name], err = editText(string(text), list)
		}
		if err == nil {
			_, err = parser.ParseFile(token.NewFileSet(), name, out[name], 0)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", name, err))
		}
	}
	return out, errors.Join(faults...)
}

func editText(text string, edits []Edit) (string, error) {
	for _, e := range edits {
		if n := strings.Count(text, e[0]); n != 1 || e[0] == "" {
			return "", fmt.Errorf("%s: the text that it replaces stands there %d times, and must "+
				"stand there once; write what stands there now into the edit:\n%s", e, n, e[0])
		}
	}
	edits = slices.SortedFunc(slices.Values(edits), func(a, b Edit) int {
		return cmp.Compare(strings.Index(text, a[0]), strings.Index(text, b[0]))
	})
	var b strings.Builder
	end := 0
	for i, e := range edits {
		at := strings.Index(text, e[0])
		if at < end {
			return "", fmt.Errorf("%s and %s replace the same text", edits[i-1], e)
		}
		b.WriteString(text[end:at] + e[1])
		end = at + len(e[0])
	}
	return addImports(b.String() + text[end:]), nil
}

// String names an edit by the mutants or steps in it, or by its text.
func (e Edit) String() string {
	names := regexp.MustCompile(`(mutant|point)\.[A-Z]\w+`).FindAllString(e[1], -1)
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == "mutant.On" || name == "point.Hit"
	})
	if len(names) == 0 {
		return strconv.Quote(e[1])
	}
	return strings.Join(slices.Compact(names), " and ")
}

const module = "github.com/gavel-tx/gavel"

// addImports adds the imports that edits need, on the line of the package clause: all other lines
// keep their numbers.
func addImports(text string) string {
	imports := ""
	for _, name := range []string{"internal/testutil/mutant", "internal/testutil/point",
		"txlog/vfs"} {
		used := regexp.MustCompile(`\b` + path.Base(name) + `\.[A-Z]`).MatchString(text)
		if used && !strings.Contains(text, strconv.Quote(module+"/"+name)) {
			imports += fmt.Sprintf("; import %q", module+"/"+name)
		}
	}
	clause := regexp.MustCompile(`(?m)^package \w+$`)
	at := clause.FindStringIndex(text)
	if at == nil {
		return text
	}
	return text[:at[1]] + imports + text[at[1]:]
}
