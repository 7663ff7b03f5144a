package tidy

import "slices"

const (
	self = "github.com/gavel-tx/gavel/"

	grpc      = "google.golang.org/grpc"
	protobuf  = "google.golang.org/protobuf"
	rpcErrors = "google.golang.org/genproto/googleapis/rpc"
	pgx       = "github.com/jackc/pgx/v5"
	backoff   = "github.com/cenkalti/backoff/v5"
	generated = "proto/gavel/v1"
	plots     = "gonum.org/v1/plot"
	etcd      = "go.etcd.io/etcd"
	mysql     = "github.com/go-sql-driver/mysql"

	otel       = "go.opentelemetry.io/otel"
	middleware = "github.com/grpc-ecosystem/go-grpc-middleware/v2"
)

// Graph is the import graph of this module: the library, and above it the layers of the binary.
func Graph() []Row { return slices.Concat(libraryRows(), binaryRows()) }

// libraryRows go from the words that all packages share upwards. Only the faces towards a wire know
// generated code; only adapters know a database's driver; the protocol knows neither clock, lock,
// network nor file.
//
//tidy:table one row for each package or tree of packages
func libraryRows() []Row {
	return []Row{
		{Packages: "txn", Outside: []string{"github.com/google/uuid"}},

		{Packages: "txn/point", Inside: []string{"internal/testutil/point", "txn"}},
		{Packages: "txn/mutant"},
		{Packages: "internal/dbserver", Inside: []string{"internal/pause", "internal/subprocess"}},
		{Packages: "internal/etcdhost", Inside: []string{"internal/dbserver"}},
		{Packages: "internal/guess"},
		{Packages: "internal/testutil/kubehost",
			Inside: []string{"internal/dbserver", "internal/etcdhost", "internal/testutil/testdb"}},
		{Packages: "internal/testutil/kvtest", Inside: []string{"txlog/etcdlog"}},
		{Packages: "internal/testutil/languages"},
		{Packages: "internal/testutil/mutant"},
		{Packages: "internal/testutil/point", Inside: []string{"txn"}},
		{Packages: "internal/mylogin", Inside: []string{"participant/login"},
			Outside: []string{mysql}},
		{Packages: "internal/mysettings"},
		{Packages: "internal/pause"},
		{Packages: "internal/pgurl"},
		{Packages: "internal/pglogin", Inside: []string{"participant/login"},
			Outside: []string{pgx}},
		{Packages: "internal/pgsettings", Outside: []string{pgx + "/pgconn"}},
		{Packages: "internal/pgvalues", Inside: []string{"participant/session"},
			Outside: []string{pgx}},
		{Packages: "internal/keytable", Inside: []string{"txlog/vfs", "txn"}},
		{Packages: "internal/serverlog"},
		{Packages: "internal/span", Inside: []string{"txn"},
			Outside: []string{otel + "/attribute", otel + "/trace"}},
		{Packages: "internal/subprocess"},
		{Packages: "internal/testutil/tier"},
		{Packages: "internal/testutil/testmain", Inside: []string{"internal/testutil/tier"},
			Outside: []string{"go.uber.org/goleak"}},
		{Packages: "internal/testutil/testdb", Inside: []string{"internal/etcdhost",
			"internal/subprocess", "internal/testutil/testmain", "participant/mysql/mariahost",
			"participant/postgres/pghost", "txlog", "txlog/vfs", "txn"},
			Outside: []string{mysql, pgx}},
		{Packages: "internal/testutil/overlay"},
		{Packages: "internal/testutil/proxy", Outside: []string{pgx + "/pgproto3"}},

		{Packages: "txlog/etcdlog", Inside: []string{"internal/keytable", "txlog", "txn"}},
		{Packages: "txlog/etcdlog/etcdtest", Inside: []string{"txlog/etcdlog"}},
		{Packages: "txlog/vfs", Outside: []string{"golang.org/x/sys"}},
		{Packages: "txlog", Inside: []string{"internal/keytable", "txlog/vfs", "txn"},
			Outside: []string{"golang.org/x/sys"}},

		{Packages: "txlog/logtest", Inside: []string{"txlog", "txn"}},

		{Packages: "coordinator/protocol", Inside: []string{"txn"},
			Without: []string{"time", "sync", "context", "net", "os", "math/rand"}},
		{Packages: "coordinator/record", Inside: []string{"coordinator/protocol", "txlog", "txn"}},
		{Packages: "coordinator/core", Inside: []string{
			"coordinator/protocol", "coordinator/record", "internal/keytable", "participant",
			"txlog", "txlog/vfs", "txn",
		}, Without: []string{"sync", "context", "net", "os"}},
		{Packages: "coordinator/deadlock",
			Inside: []string{"internal/pause", "participant", "txn"}},
		{Packages: "coordinator", Inside: []string{
			"coordinator/core", "coordinator/deadlock", "coordinator/protocol",
			"coordinator/record", "internal/guess", "internal/keytable", "internal/serverlog",
			"participant", "txlog", "txlog/vfs", "txn"}},
		{Packages: "internal/etcdkv", Inside: []string{"coordinator", "txlog/etcdlog"},
			Outside: []string{etcd, grpc, "github.com/prometheus/common"}},
		{Packages: "txlog/etcdlog/etcdclient",
			Inside:  []string{"coordinator", "internal/etcdkv", "txlog", "txlog/etcdlog"},
			Outside: []string{etcd + "/client/v3"}},
		{Packages: "txlog/pglog",
			Inside: []string{"coordinator", "internal/pause", "internal/pgsettings", "participant",
				"internal/keytable", "internal/pglogin", "participant/login",
				"participant/postgres/pgbranch", "txlog", "txlog/etcdlog", "txn"},
			Outside: []string{pgx}},
		{Packages: "internal/standby",
			Inside: []string{"coordinator", "internal/pause", "participant", "participant/witness",
				"proto/wire/transport", "txlog", "txlog/etcdlog", "txn"},
			Outside: []string{grpc}},
		{Packages: "coordinator/health", Inside: []string{"txn"},
			Without: []string{"sync", "context", "net", "os", "math/rand"}},
		{Packages: "coordinator/metrics",
			Inside: []string{"coordinator", "coordinator/health", "coordinator/protocol",
				"participant", "txn"},
			Outside: []string{"github.com/prometheus/client_golang"}},
		{Packages: "coordinator/oteltrace",
			Inside: []string{"coordinator", "internal/span", generated, "proto/wire/transport",
				"txn"},
			Outside: []string{grpc, otel + "/attribute", otel + "/codes", otel + "/trace"}},
		{Packages: "coordinator/server",
			Inside: []string{"coordinator", "internal/pause", "participant/session", generated,
				"proto/wire/...", "txn"},
			Outside: []string{grpc, protobuf, rpcErrors, middleware}},

		{Packages: "coordinator/server/access",
			Inside: []string{"coordinator", "coordinator/server", generated, "proto/wire",
				"proto/wire/transport", "txn"},
			Outside: []string{grpc, "golang.org/x/time/rate"}},
		{Packages: "coordinator/server/web",
			Inside:  []string{"coordinator/server", "internal/guess", "proto/wire/transport"},
			Outside: []string{grpc, protobuf, "connectrpc.com/connect"}},

		{Packages: "participant", Inside: []string{"txn"}},
		{Packages: "participant/login"},
		{Packages: "participant/internal/fence", Inside: []string{"participant",
			"participant/internal/disk", "txn"}},
		{Packages: "participant/witness",
			Inside: []string{"participant", "participant/internal/fence", "txn"}},
		{Packages: "participant/internal/disk"},
		{Packages: "participant/internal/ends", Inside: []string{"participant", "txn"}},
		{Packages: "participant/internal/check", Inside: []string{"participant"}},
		{Packages: "participant/internal/sqlresource",
			Inside: []string{"participant", "participant/internal/fence", "txn"}},
		{Packages: "participant/internal/conformance", Inside: []string{
			"participant/participanttest", "participant/service/servicetest"}},
		{Packages: "participant/session",
			Inside: []string{"participant", "participant/internal/fence", "txn"}},
		{Packages: "participant/participanttest", Inside: []string{"participant", "txn"}},
		{Packages: "participant/postgres/pghost",
			Inside: []string{"internal/dbserver", "internal/pgurl"}, Outside: []string{pgx}},
		{Packages: "participant/postgres/pgbranch", Inside: []string{"txn"},
			Outside: []string{pgx + "/pgconn", pgx + "/pgproto3"}},
		{Packages: "participant/postgres", Inside: []string{
			"internal/pause", "internal/pgsettings",
			"participant", "participant/internal/check", "participant/internal/sqlresource",
			"participant/postgres/pgbranch", "txn",
			"internal/pglogin", "participant/login"},
			Outside: []string{pgx}},
		{Packages: "participant/postgres/pgsession", Inside: []string{"internal/pgsettings",
			"participant", "participant/postgres", "participant/postgres/pgbranch",
			"participant/session", "txn",
			"internal/pglogin", "internal/pgvalues", "participant/login"},
			Outside: []string{pgx}},
		{Packages: "participant/mysql/mariahost", Inside: []string{"internal/dbserver"},
			Outside: []string{mysql}},
		{Packages: "participant/mysql/xabranch", Inside: []string{"txn"},
			Outside: []string{mysql}},
		{Packages: "participant/mysql", Inside: []string{
			"internal/mysettings", "internal/pause", "participant", "participant/internal/check",
			"participant/internal/ends", "participant/internal/sqlresource",
			"participant/mysql/xabranch", "txn",
			"internal/mylogin", "participant/login"},
			Outside: []string{mysql}},
		{Packages: "participant/kv",
			Inside: []string{"participant", "participant/internal/disk",
				"participant/internal/ends", "participant/internal/fence", "txn"},
			Outside: []string{"go.etcd.io/bbolt"}},
		{Packages: "participant/kv", Files: "service*.go",
			Inside:  []string{"participant", generated, "proto/wire/...", "txn"},
			Outside: []string{grpc}},
		{Packages: "participant/service", Inside: []string{"participant",
			"participant/internal/ends", "participant/internal/fence", "txn"}},
		{Packages: "participant/service/boltjournal",
			Inside:  []string{"participant/internal/disk", "participant/service"},
			Outside: []string{"go.etcd.io/bbolt"}},
		{Packages: "participant/service/pgjournal",
			Inside: []string{"internal/pgsettings", "participant/postgres/pgbranch",
				"participant/service"},
			Outside: []string{pgx}},
		{Packages: "participant/service/servicetest", Inside: []string{"participant",
			"participant/participanttest", "participant/service", "txn"}},
		{Packages: "participant/remote",
			Inside: []string{"participant", "participant/internal/fence", "participant/session",
				generated, "proto/wire/...", "txn"},
			Outside: []string{grpc, protobuf, backoff}},

		{Packages: "proto/gavel/v1", Outside: []string{grpc, protobuf}},
		{Packages: "proto/wire",
			Inside:  []string{"participant", "participant/session", generated, "txn"},
			Outside: []string{grpc, protobuf, rpcErrors}},
		{Packages: "proto/wire/diagnosis", Inside: []string{generated, "proto/wire", "txn"},
			Outside: []string{protobuf}},
		{Packages: "proto/wire/transport", Inside: []string{"proto/wire", "txn"},
			Outside: []string{grpc, middleware, "golang.org/x/text"}},

		{Packages: "client", Inside: []string{"internal/pause", "txn"}},
		{Packages: "client/internal/branches", Inside: []string{"client", "txn"}},
		{Packages: "client/internal/lockwatch",
			Inside:  []string{"client", "internal/pause", "participant/postgres/pgbranch", "txn"},
			Outside: []string{pgx + "/pgconn"}},
		{Packages: "client/internal/postgres",
			Inside: []string{"client", "client/internal/branches", "client/internal/lockwatch",
				"internal/pause", "participant/postgres/pgbranch", "txn"},
			Outside: []string{pgx}},
		{Packages: "client/pgxtx",
			Inside: []string{"client", "client/internal/branches", "client/internal/lockwatch",
				"client/internal/postgres", "internal/pause", "participant/postgres/pgbranch",
				"txn"},
			Outside: []string{pgx}},
		{Packages: "client/sqltx",
			Inside: []string{"client", "client/internal/branches", "client/internal/lockwatch",
				"client/internal/postgres", "participant/mysql/xabranch",
				"participant/postgres/pgbranch", "txn",
				"internal/pglogin", "participant/login"},
			Outside: []string{mysql, pgx}},
		{Packages: "client/internal/callfields", Inside: []string{"client", "txn"}},
		{Packages: "internal/testutil/apphost",
			Inside: []string{"client/pgxtx", "coordinator", "coordinator/replica", "internal/pause",
				"internal/subprocess", "participant/postgres"},
			Outside: []string{pgx}},
		{Packages: "internal/testutil/banktest",
			Inside: []string{"client", "client/pgxtx", "coordinator", "internal/testutil/testdb",
				"internal/testutil/testmain", "participant/mysql", "participant/mysql/mariahost",
				"participant/mysql/xabranch", "participant/postgres",
				"participant/postgres/pgbranch", "participant/postgres/pghost", "txn"},
			Outside: []string{pgx}},
		{Packages: "client/grpctx",
			Inside:  []string{"client", "client/internal/callfields", "txn"},
			Outside: []string{grpc}},
		{Packages: "client/connecttx",
			Inside:  []string{"client", "client/internal/callfields"},
			Outside: []string{"connectrpc.com/connect"}},
		{Packages: "client/httptx",
			Inside: []string{"client", "client/internal/callfields", "txn"}},
		{Packages: "client/remote", Inside: []string{"client", generated, "proto/wire/...", "txn"},
			Outside: []string{grpc, protobuf, backoff}},

		{Packages: "internal/replicatls", Inside: []string{"txlog/etcdlog", "txlog/pglog", "txn"}},
		{Packages: "coordinator/replica",
			Inside: []string{"client", "client/remote", "coordinator", "coordinator/metrics",
				"coordinator/server", "internal/pause", "internal/replicatls", "internal/standby",
				"participant", "participant/witness", "proto/wire", "proto/wire/transport", "txlog",
				"txlog/etcdlog", "txlog/pglog", "txn"},
			Outside: []string{grpc, protobuf}},

		{Packages: "client/oteltx", Inside: []string{"client", "internal/span", "txn"},
			Outside: []string{otel + "/attribute", otel + "/codes", otel + "/trace"}},
		{Packages: "client/kvtx",
			Inside: []string{"client", "client/internal/branches", "participant/kv", "txn"}},
		{Packages: "client/gaveltest",
			Inside: []string{"client", "client/kvtx", "coordinator", "participant",
				"participant/kv", "txlog", "txlog/vfs", "txn"}},

		{Packages: "docs"},
		{Packages: "scripts/...", Inside: []string{"participant/postgres/pghost"}},
		{Packages: "examples/...", Inside: append(publicPackages(), "examples/..."),
			Outside: []string{everything}},
		{Packages: "integration/...", Inside: []string{everything}, Outside: []string{everything}},
	}
}

// Closures lists what must stay out of everything that a package links, however far down. An
// application that imports the SDK inherits no server, no command line and no other database's
// driver.
func Closures() []Closure {
	server := []string{
		"github.com/spf13/cobra", "go.etcd.io/bbolt", etcd, mysql,
		"github.com/prometheus", "go.opentelemetry.io", "github.com/compose-spec",
		"github.com/coreos/go-oidc", "github.com/ThreeDotsLabs", "github.com/IBM/sarama",
		"github.com/nats-io",
	}
	wires := []string{grpc, protobuf, pgx}
	return []Closure{
		{Package: "client", Without: slices.Concat(wires, server)},
		{Package: "client/pgxtx", Without: slices.Concat([]string{grpc, protobuf}, server)},
		{Package: "client/grpctx", Without: slices.Concat([]string{pgx}, server)},
		{Package: "client/connecttx", Without: slices.Concat([]string{grpc, pgx}, server)},
		{Package: "client/httptx", Without: slices.Concat(wires, server)},
		{Package: "client/oteltx", Without: slices.Concat(wires, []string{otel + "/sdk", otel +
			"/exporters", "github.com/prometheus"})},
		{Package: "client/remote", Without: slices.Concat([]string{pgx}, server)},
		{Package: "coordinator/replica", Without: slices.DeleteFunc(slices.Clone(server),
			func(module string) bool { return module == "github.com/prometheus" })},
		{Package: "coordinator", Without: slices.Concat(wires, server)},
		{Package: "cmd/gavel", Without: []string{"github.com/compose-spec", "testing", plots,
			self + "txlog/etcdlog/etcdtest", self + "internal/testutil",
			self + binary + "testing"}},
	}
}
