//go:build soak

package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptPackage installs the client outside the checkout, from its package and from its
// folder.
func TestTypeScriptPackage(t *testing.T) {
	t.Parallel()
	w, built := newWorld(t), t.TempDir()
	languages.Output(t, filepath.Join(root, "clients/typescript/package.sh"), built)
	packages, _ := filepath.Glob(filepath.Join(built, "gavel-tx-client-*.tgz"))
	if len(packages) != 1 {
		t.Fatalf("the packages are %q, want one", packages)
	}
	sources := map[string]string{"package": packages[0], "folder": clientFolder(t, typeScript)}
	for name, source := range sources {
		t.Run(name, func(t *testing.T) {
			app := t.TempDir()
			languages.Output(t, "npm", "install", "--prefix", app, "--cache", t.TempDir(),
				"--offline", "--no-audit", "--no-fund", "--install-links", source)
			checkNodePackage(t, w, filepath.Join(app, "node_modules/@gavel-tx/client"))
			languages.Output(t, "ln", "-s", languages.NodeModules(t, root, "driver")+"/pg",
				filepath.Join(app, "node_modules"))
			languages.Output(t, "cp", filepath.Join(root, "examples/node/transfer-pg.mjs"), app)
			w.expectTransfer(t, exec.Command("node", filepath.Join(app, "transfer-pg.mjs"),
				"alice", "bob", "30"))
			checkBundles(t, w, app)
		})
	}
}

// bundleProbe fails if a bundle has two copies of the client, or leaves a global variable.
const bundleProbe = `import assert from "node:assert";
import { Gavel } from "@gavel-tx/client";
assert.equal(Gavel, require("@gavel-tx/client").Gavel);
assert(!("require" in globalThis));`

// checkBundles bundles the client with the example in the folder app.
func checkBundles(t *testing.T, w *world, app string) {
	esbuild := filepath.Join(languages.NodeModules(t, root, "runners"), ".bin/esbuild")
	bundle := func(source, format, name string) string {
		languages.Output(t, esbuild, filepath.Join(app, source), "--bundle", "--platform=node",
			"--format="+format, "--external:pg", "--outfile="+filepath.Join(app, name))
		return filepath.Join(app, name)
	}
	w.expectTransfer(t, exec.Command("node", bundle("transfer-pg.mjs", "esm", "bundle.mjs"),
		"alice", "bob", "30"))
	if err := os.WriteFile(filepath.Join(app, "probe.js"), []byte(bundleProbe), 0o600); err != nil {
		t.Fatal(err)
	}
	languages.Output(t, "node", bundle("probe.js", "esm", "bundle.mjs"))
	languages.Output(t, "node", bundle("probe.js", "cjs", "bundle.cjs"))
}

func checkNodePackage(t *testing.T, w *world, installed string) {
	t.Helper()
	read := func(dir, file string) string {
		text, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var manifest struct {
		Version      string
		Dependencies object
	}
	if err := json.Unmarshal([]byte(read(installed, "package.json")), &manifest); err != nil {
		t.Fatal(err)
	}
	binary := languages.Output(t, w.Gavel, "version")
	if !strings.Contains(binary, manifest.Version) || len(manifest.Dependencies) > 0 {
		t.Errorf("the package is %+v, want no dependencies and the version of %s", manifest, binary)
	}
	if read(installed, "LICENSE") != read(root, "LICENSE") ||
		read(installed, "README.md") == "" || read(installed, "dist/index.d.ts") == "" {
		t.Error("the package lacks its licence, README or types")
	}
	if _, err := os.Stat(filepath.Join(installed, "driver")); err == nil {
		t.Error("the package has the driver")
	}
}

// TestTypeScriptRunners runs an application's tests in two workers of Jest and of Vitest, and the
// tests of the NestJS example. None of them may call the coordinator or leave a row.
func TestTypeScriptRunners(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), typeScript)
	languages.LinkNodeLibraries(t, root, dir)
	c, tests := w.newTrial(goLibrary, nil, nil, hang), filepath.Join(dir, "driver/runners")
	coordinator := w.startServer(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a test has called the coordinator: %s", r.URL.Path)
	})
	run := func(t *testing.T, command ...string) {
		t.Log(languages.Output(t, append([]string{"env", "-u", "NODE_ENV", "-C", tests,
			"GAVEL_URL=" + coordinator.URL, "MEETING=" + t.TempDir(),
			"BANK_A=" + dsn(w.direct, bankA), "BANK_B=" + dsn(w.direct, bankB)}, command...)...))
	}
	timeout := fmt.Sprint("--testTimeout=", hang.Milliseconds())
	t.Run("jest", func(t *testing.T) {
		run(t, languages.NodeModules(t, root, "stock")+"/.bin/jest", "--maxWorkers=2", timeout,
			"--cacheDirectory", t.TempDir())
	})
	t.Run("vitest", func(t *testing.T) {
		run(t, languages.NodeModules(t, root, "runners")+"/.bin/vitest", "run", "--globals",
			"--minWorkers=2", "--maxWorkers=2", timeout, "--hookTimeout=0")
	})
	schema, err := os.ReadFile(filepath.Join(root, "examples/shop/stock/schema.sql"))
	c.must(err)
	c.exec(bankA, string(schema)+"GRANT ALL ON stock TO app")
	t.Run("nestjs", func(t *testing.T) {
		run(t, "DATABASE_URL="+dsn(w.direct, bankA), "npm", "test",
			"--prefix", languages.BuildStockService(t, root), "--", timeout)
	})
	const accounts = `SELECT count(*) FROM acct WHERE starts_with(id, 'runner ')`
	left := c.number(bankA, accounts) + c.number(bankB, accounts) +
		c.number(bankA, `SELECT count(*) FROM stock`)
	c.exec(bankA, "DROP TABLE stock")
	if err := c.failure(); err != nil || left != 0 {
		t.Errorf("the tests have left %d rows (%v)", left, err)
	}
}
