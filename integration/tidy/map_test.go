package tidy

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestMapNamesEveryFolder(t *testing.T) {
	t.Parallel()
	named := parseFolderMap(readFile(t, "ARCHITECTURE.md"))
	existing, required := map[string]bool{}, map[string]bool{}
	for _, file := range listFiles(t) {
		isPackage := path.Ext(file) == ".go" && !strings.Contains(file, "/testdata/")
		for _, dir := range listParents(file) {
			existing[dir] = true
			if isPackage || path.Dir(dir) == "." {
				required[dir] = true
			}
		}
	}
	coversChildren := func(dir string) bool { return named[dir+"/*"] }
	for dir := range required {
		if !named[dir] && !slices.ContainsFunc(listParents(dir), coversChildren) {
			t.Errorf("ARCHITECTURE.md does not name %s", dir)
		}
	}
	for dir := range named {
		if !existing[strings.TrimSuffix(dir, "/*")] {
			t.Errorf("ARCHITECTURE.md names %s, which does not exist", dir)
		}
	}
}

func listParents(name string) (dirs []string) {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// parseFolderMap returns the paths in the section "The folders", and their parents. A folder in a
// description, or in a line with more indentation, is below the first folder of the line.
func parseFolderMap(page string) map[string]bool {
	_, section, _ := strings.Cut(page, "\n## The folders\n")
	section, _, _ = strings.Cut(section, "\n## ")
	entry := regexp.MustCompile(`(?m)^    ( *)(\S.*?)  +(.*)$`)
	folder := regexp.MustCompile(`([\w./]+/\*?)(?:[ ,;]|$)`)
	named, parents := map[string]bool{}, map[int]string{}
	add := func(parent, text string) {
		for _, m := range folder.FindAllStringSubmatch(text, -1) {
			for dir := path.Join(parent, m[1]); dir != "."; dir = path.Dir(dir) {
				named[dir] = true
			}
		}
	}
	for _, m := range entry.FindAllStringSubmatch(section, -1) {
		depth, names, description := len(m[1])/2, m[2], m[3]
		first := strings.TrimRight(strings.Fields(names)[0], "*,")
		parents[depth+1] = path.Join(parents[depth], first)
		add(parents[depth], names)
		add(parents[depth+1], description)
	}
	return named
}
