package testutil_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

const source = "// Comment.\npackage a\n\nfunc f(x int) bool {\n\treturn x > 0 && x < 9\n}\n"

// tree writes the source as a/a.go below a new root.
func tree(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "a/a.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestWrite(t *testing.T) {
	root, dir := tree(t), t.TempDir()
	list, err := overlay.Write(root, dir,
		overlay.Edits{"a/a.go": {{"x < 9", "(x < 9 || mutant.On(mutant.NoLimit))"}}},
		overlay.Edits{"a/a.go": {{"x > 0", "x > 1"}}})
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, "a_a.go"))
	if err != nil {
		t.Fatal(err)
	}
	want := "// Comment.\n" +
		"package a; import \"github.com/gavel-tx/gavel/internal/testutil/mutant\"\n\n" +
		"func f(x int) bool {\n\treturn x > 1 && (x < 9 || mutant.On(mutant.NoLimit))\n}\n"
	if string(got) != want {
		t.Errorf("the edited file is\n%s\nwant\n%s", got, want)
	}
	if text, err := os.ReadFile(list); err != nil ||
		!strings.Contains(string(text), filepath.Join(root, "a/a.go")) {
		t.Errorf("the overlay is %s (%v)", text, err)
	}
}

func TestCheckNamesWhatMustMove(t *testing.T) {
	root := tree(t)
	for name, c := range map[string]struct {
		edits []overlay.Edit
		says  string
	}{
		"gone": {[]overlay.Edit{{"x < 8", "mutant.On(mutant.NoLimit)"}},
			"a/a.go: mutant.NoLimit: the text that it replaces stands there 0 times"},
		"twice":    {[]overlay.Edit{{"x ", "y "}}, "stands there 3 times"},
		"empty":    {[]overlay.Edit{{"", "y"}}, "must stand there once"},
		"the same": {[]overlay.Edit{{"x > 0", "a"}, {"0 &&", "b"}}, "the same text"},
	} {
		err := overlay.Check(root, overlay.Edits{"a/a.go": c.edits})
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
	err := overlay.Check(root, overlay.Edits{"a/b.go": {{"x", "y"}}})
	if !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}
