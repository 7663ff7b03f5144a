//go:build integration || soak

package system

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/outbox"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func closeOpened(c io.Closer, err error) error {
	if err != nil {
		return err
	}
	return c.Close()
}

func startRelay(database, broker string) error {
	return closeOpened(outbox.Start(outbox.Config{Resources: map[string]string{"a": database},
		Publish: map[string]string{"*": broker}, Logger: slog.New(slog.DiscardHandler)}))
}

// openEverywhere gives a PostgreSQL URL to each of its readers, and returns their errors.
func openEverywhere(t *testing.T, text string) map[string]error {
	const ref = "env:BANK"
	t.Setenv("BANK", text)
	var asResource error
	if got := checkResource(t, ref); got.code != 0 {
		asResource = errors.New(got.joinLines())
	}
	return map[string]error{"--resource": asResource,
		"--data": closeOpened(logstore.Open(t.Context(), ref,
			logstore.Options{Getenv: os.Getenv})),
		"pglog":    closeOpened(pglog.Dial(pglog.Config{DSN: ref})),
		"postgres": closeOpened(postgres.Open(t.Context(), postgres.Config{Name: "a", DSN: ref})),
		"outbox":   startRelay(ref, "http://"+testmain.RefusingAddr(t)),
	}
}

func TestUnreadableParameterIsNeverDropped(t *testing.T) {
	at := "://u@" + testmain.RefusingAddr(t) + "/bank?"
	for _, query := range []string{"%s;timeout=5s", "%s%%", "timeout=5s&amp;%s"} {
		errs := openEverywhere(t, "postgres"+at+fmt.Sprintf(query, "sslmode=verify-full"))
		withTLS := at + fmt.Sprintf(query, "tls=true")
		errs["--resource at MySQL"] = errors.New(checkResource(t, "mysql"+withTLS).joinLines())
		_, errs["etcd"] = logstore.Parse("etcd" + at + fmt.Sprintf(query, "ca=file"))
		errs["mysql"] = closeOpened(mysql.New(mysql.Config{Name: "a", DSN: "mysql" + withTLS}))
		errs["kafka"] = startRelay("postgres"+at, "kafka"+withTLS)
		errs["nats"] = startRelay("postgres"+at, "nats"+withTLS)
		for caller, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "after the ? is not valid") {
				t.Errorf("%s accepts %s: %v", caller, query, err)
			}
		}
	}
}

func TestEveryFormOfHostsIsRead(t *testing.T) {
	server := testdb.StartPostgres(t, pghost.Config{Name: "hosts"}, "CREATE ROLE app LOGIN")
	socket, err := pgconn.ParseConfig(server.DSN("postgres"))
	must(t, err)
	tcp, err := url.Parse(server.TCPDSN("postgres"))
	must(t, err)
	// The host without a port is an empty directory, because it gets the default port.
	for _, hosts := range []string{"127.0.0.1:PORT," + url.PathEscape(t.TempDir()),
		"127.0.0.1:PORT,localhost:PORT", "[::ffff:127.0.0.1]:PORT,[::ffff:7f00:1]:PORT",
		url.PathEscape(socket.Host) + ":PORT"} {
		hosts = strings.ReplaceAll(hosts, "PORT", tcp.Port())
		text := fmt.Sprintf("postgres://%s@%s/postgres", tcp.User, hosts)
		for caller, err := range openEverywhere(t, text) {
			if err != nil {
				t.Errorf("%s refuses %s: %v", caller, hosts, err)
			}
		}
		runInit(t, filepath.Join(t.TempDir(), "c.yaml"), "--resource=a="+text).wantOK(t, hosts)
	}
}

func TestReplicaOpensWithTheURLsOfInit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	// Unlike the rig, this test keeps the passwords that init chooses.
	server := testdb.StartPostgres(t, pghost.Config{Name: "bank"}, "CREATE ROLE app LOGIN")
	t.Setenv("LOG", startPrivateServer(t).TCPDSN("gavel")+"&gavel_log=shop")
	runInit(t, file, "--apply", "--data=env:LOG",
		"--resource=a="+server.TCPDSN("postgres")).wantOK(t)
	var set struct {
		Data     string
		Resource map[string]string
	}
	must(t, yaml.Unmarshal([]byte(readFile(t, file)), &set))
	lookup := dsn.Source{}.Lookup
	for _, read := range []func(string) (string, error){dsn.ToURL, lookup} {
		log, err := read(set.Data)
		must(t, err)
		bank, err := read(set.Resource["a"])
		must(t, err)
		r := openReplica(t, replica.Config{Log: pglog.Config{DSN: log}},
			map[string]string{"a": bank})
		must(t, r.Close())
	}
}

func TestLibraryRunsNoPasswordCommand(t *testing.T) {
	_, err := postgres.New(postgres.Config{Name: "a",
		DSN: "postgres://u@h/d?gavel_password_command=true"})
	if err == nil || !strings.Contains(err.Error(), "set Credentials") {
		t.Error(err)
	}
}

func openReplica(t *testing.T, cfg replica.Config, banks map[string]string) *replica.Replica {
	t.Helper()
	for name, text := range banks {
		r, err := postgres.Open(t.Context(), postgres.Config{Name: name, DSN: text})
		must(t, err)
		closeOnCleanup(t, r)
		cfg.Coordinator.Resources = append(cfg.Coordinator.Resources,
			coordinator.Resource{Name: name, Kind: "postgres", Manager: r})
	}
	cfg.Listen, cfg.Coordinator.Logger = "127.0.0.1:0", slog.New(slog.DiscardHandler)
	r, err := replica.Open(t.Context(), cfg)
	must(t, err)
	closeOnCleanup(t, r)
	return r
}

// checkResource lets the binary read and try the URL of a resource.
func checkResource(t *testing.T, url string) result {
	return runGavel(t, "coordinator", "--check", "--data", testdb.Log(t), "--grpc=127.0.0.1:0",
		"--http=127.0.0.1:0", "--call-timeout=1m", "--resource=a="+url)
}

func runInit(t *testing.T, file string, flags ...string) result {
	return runGavel(t, append([]string{"init", "--config", file, "--timeout=1m",
		"--application=app", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0"}, flags...)...)
}
