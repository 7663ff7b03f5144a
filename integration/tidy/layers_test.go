//go:build integration || soak

package tidy

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/goccy/go-yaml"
)

// forbiddenImports has, for each rule of depguard, packages with an import that breaks the rule.
var forbiddenImports = map[string]map[string]string{
	"product": {"client": self + "internal/testutil/proxy",
		"newfolder":                   self + "integration/model/sim",
		"cmd/gavel/internal/lab/demo": self + "benchmarks/internal/section"},
	"libraries":  {"outbox": self + "cmd/gavel/console", "internal/testutil/x": self + "examples"},
	"vocabulary": {"txn": self + "txlog", "participant": self + "participant/login"},
	"internal-base": {"internal/base/pause": self + "txlog",
		"internal/base/span": self + "participant/postgres"},
	"server-rules": {"internal/postgres/pglogin": self + "participant/postgres"},
	"internal-top": {"client": self + "internal/lab/bench",
		"internal/coordinator/server": self + "internal/node"},
	"below-coordinator": {"txlog/vfs": self + "coordinator", "participant/kv": self + "client",
		"internal/wire":     self + "internal/coordinator/core",
		"internal/base/dsn": self + "client"},
	"coordinator": {"coordinator": self + "client",
		"internal/coordinator/server": self + "participant/postgres"},
	"sdk": {"client/pgxtx": self + "coordinator", "client": self + "txlog"},
	"no-io": {"internal/coordinator/core": "os",
		"internal/coordinator/health": self + "internal/base/pause"},
	"deterministic": {"coordinator/protocol": "time",
		"coordinator/protocol/internal/locktable": "math/rand/v2"},
	"drivers": {"coordinator/replica": "github.com/jackc/pgx/v5",
		"internal/session": "github.com/go-sql-driver/mysql"},
	"transports": {"participant/postgres": self + "proto/gavel/v1",
		"client/sqltx": "google.golang.org/grpc"},
	"examples": {"examples/pgx": self + "internal/base/dsn"},
	"binary-base": {"cmd/gavel/internal/term/ui": self + "cmd/gavel/internal/server/serve",
		"cmd/gavel/internal/config/settings": self + "cmd/gavel/internal/lab/demo"},
	"commands": {"cmd/gavel/internal/command/log": self + "cmd/gavel/internal/command/lock",
		"cmd/gavel/internal/server/serve": self + "cmd/gavel/internal/command/cli"},
}

func TestEachImportRuleCanFail(t *testing.T) {
	text := []byte(readFile(t, ".golangci.yml"))
	var config struct {
		Linters struct {
			Settings struct {
				Depguard struct{ Rules map[string]any }
			}
		}
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		t.Fatal(err)
	}
	module := fstest.MapFS{".golangci.yml": {Data: text}, "go.mod": {Data: []byte("module m\n")}}
	for rule := range config.Linters.Settings.Depguard.Rules {
		if len(forbiddenImports[rule]) == 0 {
			t.Errorf("forbiddenImports has no entry for the rule %s", rule)
		}
		for dir, imported := range forbiddenImports[rule] {
			module[dir+"/"+rule+".go"] = &fstest.MapFile{
				Data: fmt.Appendf(nil, "package p\n\nimport _ %q\n", imported)}
		}
	}
	findings := runDepguard(t, module)
	for rule, imports := range forbiddenImports {
		for dir, imported := range imports {
			want := fmt.Sprintf(`(?m)^%s/%s\.go:.* from list '%[2]s'`, dir, rule)
			if !regexp.MustCompile(want).Match(findings) {
				t.Errorf("the rule %s lets %s import %s", rule, dir, imported)
			}
		}
	}
}

func runDepguard(t *testing.T, module fstest.MapFS) []byte {
	t.Helper()
	linter := runInRoot(t, "go", "tool", "-modfile=deploy/tools/golangci-lint.mod", "-n",
		"golangci-lint")
	cmd := exec.CommandContext(t.Context(), strings.TrimSpace(linter), "run",
		"--enable-only=depguard", "--issues-exit-code=0")
	cmd.Dir, cmd.Stderr = t.TempDir(), t.Output()
	cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GOWORK=off", "GOLANGCI_LINT_CACHE="+t.TempDir())
	if err := os.CopyFS(cmd.Dir, module); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return out
}
