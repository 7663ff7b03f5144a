package tidy

import (
	"slices"
	"strings"
	"testing"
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
			self + "internal/testutil",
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
