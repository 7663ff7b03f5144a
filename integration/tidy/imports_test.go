package tidy

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

const self = "github.com/gavel-tx/gavel/"

// An application that imports the SDK links no server, no command line and no driver of another
// database. The linter depguard checks only direct imports.
func TestPackagesLinkNothingUnwanted(t *testing.T) {
	const (
		grpc       = "google.golang.org/grpc"
		protobuf   = "google.golang.org/protobuf"
		pgx        = "github.com/jackc/pgx/v5"
		otel       = "go.opentelemetry.io/otel"
		prometheus = "github.com/prometheus"
	)
	serverAnd := func(more ...string) []string {
		return append(more, "github.com/spf13/cobra", "go.etcd.io/bbolt", "go.etcd.io/etcd",
			"github.com/go-sql-driver/mysql", "go.opentelemetry.io", "github.com/compose-spec",
			"github.com/coreos/go-oidc", "github.com/ThreeDotsLabs", "github.com/IBM/sarama",
			"github.com/nats-io")
	}
	for pkg, unwanted := range map[string][]string{
		"client":           serverAnd(prometheus, grpc, protobuf, pgx),
		"client/pgxtx":     serverAnd(prometheus, grpc, protobuf),
		"client/grpctx":    serverAnd(prometheus, pgx),
		"client/connecttx": serverAnd(prometheus, grpc, pgx),
		"client/httptx":    serverAnd(prometheus, grpc, protobuf, pgx),
		"client/oteltx": {prometheus, grpc, protobuf, pgx, otel + "/sdk",
			otel + "/exporters"},
		"client/remote":       serverAnd(prometheus, pgx),
		"coordinator/replica": serverAnd(self + "cmd"),
		"cmd/gavel/console":   {"net/http/pprof", "testing"},
		"coordinator":         serverAnd(prometheus, grpc, protobuf, pgx),
		"outbox": {self + "cmd", grpc, "github.com/spf13", "go.etcd.io",
			"github.com/go-sql-driver/mysql", "github.com/ThreeDotsLabs"},
		"cmd/gavel": {"github.com/compose-spec", "testing", "gonum.org/v1/plot",
			"github.com/ThreeDotsLabs",
			self + "txlog/etcdlog/etcdtest", self + "internal/testutil",
			self + "cmd/gavel/internal/testing"},
	} {
		for dep := range strings.FieldsSeq(runInRoot(t, "go", "list", "-deps", "./"+pkg)) {
			for _, prefix := range unwanted {
				if strings.HasPrefix(dep+"/", prefix+"/") {
					t.Errorf("%s must not link %s", pkg, dep)
				}
			}
		}
	}
}

func TestOutboxLinksAtMost40Modules(t *testing.T) {
	list := runInRoot(t, "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}",
		"./outbox")
	if all := slices.Compact(slices.Sorted(strings.FieldsSeq(list))); len(all) > 40 {
		t.Errorf("outbox links %d modules: %v", len(all), all)
	}
}

// importRules are the rules of depguard by name, which is usually the folder of the package.
type importRules map[string]struct{ Files, Allow []string }

func readImportRules(t *testing.T) importRules {
	t.Helper()
	var config struct {
		Linters struct {
			Settings struct{ Depguard struct{ Rules importRules } }
		}
	}
	if err := yaml.Unmarshal([]byte(readFile(t, ".golangci.yml")), &config); err != nil {
		t.Fatal(err)
	}
	rules := config.Linters.Settings.Depguard.Rules
	delete(rules, "all-layers") // Each layer also needs a separate rule.
	return rules
}

// The linter depguard lets a package without a rule import anything.
func TestImportRulesMatchThePackages(t *testing.T) {
	files := slices.DeleteFunc(listSources(t), func(name string) bool {
		return path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") ||
			strings.HasPrefix(name, "integration/")
	})
	uncovered := slices.Clone(files)
	for name, rule := range readImportRules(t) {
		for _, pattern := range rule.Files {
			negation, glob, _ := strings.Cut(pattern, "${config-path}/")
			matches := func(file string) bool {
				dir, isTree := strings.CutSuffix(glob, "**")
				isMatch, _ := path.Match(glob, file)
				return isMatch || isTree && strings.HasPrefix(file, dir)
			}
			if !slices.ContainsFunc(files, matches) {
				t.Errorf(".golangci.yml: %s of the rule %s matches no file", pattern, name)
			}
			if negation == "" {
				uncovered = slices.DeleteFunc(uncovered, matches)
			}
		}
	}
	for _, file := range uncovered {
		t.Errorf("%s has no rule of depguard in .golangci.yml", file)
	}
}

func TestImportRulesHaveNoCycle(t *testing.T) {
	rules := readImportRules(t)
	for start := range rules {
		reached := map[string]bool{}
		for queue := []string{start}; len(queue) > 0; queue = queue[1:] {
			for _, allowed := range rules[queue[0]].Allow {
				next := strings.TrimSuffix(strings.TrimPrefix(allowed, self), "$")
				if next != queue[0] && !reached[next] {
					reached[next], queue = true, append(queue, next)
				}
			}
		}
		if reached[start] {
			t.Errorf(".golangci.yml lets %s import itself", start)
		}
	}
}
