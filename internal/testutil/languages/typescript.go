package languages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TypeScriptClient compiles the client unless it is up to date, and returns its folder.
func TypeScriptClient(t testing.TB, root string) string {
	t.Helper()
	dir := filepath.Join(root, "clients", "typescript")
	Output(t, filepath.Join(dir, "build.sh"))
	return dir
}

// LinkNodeLibraries lets the driver in dir, a copy of clients/typescript, import that copy and the
// locked libraries. It installs those below build/_clients, unless they are there.
func LinkNodeLibraries(t testing.TB, root, dir string) {
	t.Helper()
	symlink(t, NodeModules(t, root, "driver"), filepath.Join(dir, "driver", "node_modules"))
	symlink(t, dir, filepath.Join(dir, "node_modules", "@gavel-tx", "client"))
}

// BuildStockService returns a compiled copy of examples/shop/stock that uses the checkout's client.
func BuildStockService(t testing.TB, root string) string {
	t.Helper()
	parent, example := t.TempDir(), filepath.Join(root, "examples", "shop", "stock")
	dir := filepath.Join(parent, "stock")
	symlink(t, NodeModules(t, root, "stock"), filepath.Join(parent, "node_modules"))
	client := filepath.Join(dir, "node_modules", "@gavel-tx", "client")
	Output(t, "mkdir", "-p", client)
	for _, name := range []string{"package.json", "dist"} {
		Output(t, "cp", "-R", filepath.Join(TypeScriptClient(t, root), name), client)
	}
	for _, name := range []string{"package.json", "tsconfig.json", "src"} {
		Output(t, "cp", "-R", filepath.Join(example, name), dir)
	}
	Output(t, "npm", "--prefix", dir, "run", "build")
	return dir
}

// NodeModules installs a set of packages that clients/typescript/install.sh knows, and returns its
// node_modules.
func NodeModules(t testing.TB, root, set string) string {
	t.Helper()
	var log strings.Builder
	install := exec.CommandContext(t.Context(),
		filepath.Join(root, "clients", "typescript", "install.sh"), set)
	install.Stderr = &log
	out, err := install.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", install, err, &log)
	}
	return strings.TrimSpace(string(out))
}

func symlink(t testing.TB, target, link string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
}
