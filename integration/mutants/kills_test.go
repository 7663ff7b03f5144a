package mutants

import (
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// root is the module's directory, seen from here.
const root = "../.."

// kill is one test with its mutant. Its name has no qualifier, and pkg is its folder.
type kill struct {
	test
	mutant, pkg string
}

func listKills(t *testing.T) (kills []kill) {
	t.Helper()
	index := indexTests(t)
	for _, m := range allMutants() {
		for _, test := range m.tests {
			pkg, name, err := index.findTest(test.name)
			if err != nil {
				t.Errorf("%s: %v", m.name, err)
				continue
			}
			test.name = name
			kills = append(kills, kill{test, m.name, pkg})
		}
	}
	return kills
}

// sampleKills returns the first mutant of each promise in each of a few packages. A package costs a
// build.
func sampleKills(t *testing.T) (kills []kill) {
	t.Helper()
	all := listKills(t)
	for _, pkg := range []string{"integration/model/explore", "coordinator/protocol", "coordinator",
		"txlog", "txlog/etcdlog", "client", "client/internal/serializable",
		"internal/postgres/pgbranch"} {
		isTaken := map[string]bool{}
		for _, k := range all {
			if k.pkg == pkg && !isTaken[k.promise] {
				kills, isTaken[k.promise] = append(kills, k), true
			}
		}
		if len(isTaken) == 0 {
			t.Errorf("the sample names %s, which has no test of a mutant", pkg)
		}
	}
	return kills
}

// testIndex maps the name of each top-level test to the folders that declare it.
type testIndex map[string][]string

func indexTests(t *testing.T) testIndex {
	t.Helper()
	// With --no-index, the search also covers new files, and works outside a clone.
	matches := testproc.MustRun(t, exec.Command("git", "-C", root, "grep", "--no-index",
		"--exclude-standard", "--no-color", "--no-line-number", "--no-column", "-oE",
		"^func Test[[:alnum:]_]+", "--", "*_test.go"))
	index := testIndex{}
	for line := range strings.Lines(matches) {
		file, name, _ := strings.Cut(strings.TrimSpace(line), ":func ")
		if pkg := path.Dir(file); !slices.Contains(index[name], pkg) {
			index[name] = append(index[name], pkg)
		}
	}
	return index
}

// findTest resolves a reference of the form [FOLDER.]TEST[/SUBTEST].
func (index testIndex) findTest(reference string) (pkg, name string, err error) {
	folder, name := "", reference
	if !strings.HasPrefix(reference, "Test") {
		folder, name, _ = strings.Cut(reference, ".")
	}
	function, _, _ := strings.Cut(name, "/")
	found := slices.DeleteFunc(slices.Clone(index[function]), func(pkg string) bool {
		return folder != "" && path.Base(pkg) != folder
	})
	switch len(found) {
	case 0:
		return "", "", fmt.Errorf("test %s does not exist", reference)
	case 1:
		return found[0], name, nil
	default:
		return "", "", fmt.Errorf("test %s exists in %q; write FOLDER.%[1]s", name, found)
	}
}

func TestReferenceNamesExactlyOneTest(t *testing.T) {
	index := testIndex{"TestOne": {"x/a"}, "TestTwo": {"x/a", "x/b"}}
	for reference, want := range map[string]string{
		"TestOne/v1.2": "x/a TestOne/v1.2",
		"b.TestTwo":    "x/b TestTwo",
		"TestTwo":      `test TestTwo exists in ["x/a" "x/b"]; write FOLDER.TestTwo`,
		"b.TestOne":    "test b.TestOne does not exist",
		"TestNone":     "test TestNone does not exist",
	} {
		pkg, name, err := index.findTest(reference)
		got := pkg + " " + name
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", reference, got, want)
		}
	}
}
