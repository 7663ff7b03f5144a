package tidy

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"testing"
)

func TestGeneratedFilesAreCurrent(t *testing.T) {
	t.Parallel()
	// The generators write into a tree that has only the folders of the repository.
	tree := t.TempDir()
	for _, name := range listSources(t) {
		if err := os.MkdirAll(path.Join(tree, path.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, adapter := range []string{"postgres", "mysql"} {
		cmd := exec.CommandContext(t.Context(), path.Join(t.TempDir(), "generate"))
		runInRoot(t, "go", "build", "-buildvcs=false", "-o", cmd.Path,
			"./internal/"+adapter+"/branchsql/generate")
		cmd.Dir = tree
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", adapter, err, out)
		}
	}
	compared := 0
	err := fs.WalkDir(os.DirFS(tree), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		compared++
		want, err := os.ReadFile(path.Join(tree, name))
		if readFile(t, name) != string(want) {
			t.Errorf("%s is out of date: run make generate", name)
		}
		return err
	})
	if err != nil || compared == 0 {
		t.Errorf("compared %d files: %v", compared, err)
	}
}
