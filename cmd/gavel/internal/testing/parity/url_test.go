package parity_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/outbox"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestMain(m *testing.M) {
	testmain.Run(m, append(banktest.Servers(), testdb.LongConnectTimeout())...)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRole(t *testing.T) string {
	name := "app_" + strings.ToLower(rand.Text())
	testdb.Exec(t, banktest.A, "postgres", "CREATE ROLE "+name+" LOGIN")
	return name
}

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
	_, asResource := resource.Resolve(dsn.Source{Getenv: os.Getenv}, ref)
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
		_, errs["--resource at MySQL"] = resource.Parse("mysql" + withTLS)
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
	socket, err := pgconn.ParseConfig(banktest.A.DSN("postgres"))
	must(t, err)
	tcp, err := url.Parse(banktest.A.TCPDSN("postgres"))
	must(t, err)
	for _, hosts := range []string{"127.0.0.1:PORT,localhost",
		"[::ffff:127.0.0.1]:PORT,[::1]:PORT", url.PathEscape(socket.Host) + ":PORT"} {
		hosts = strings.ReplaceAll(hosts, "PORT", tcp.Port())
		text := fmt.Sprintf("postgres://%s@%s/postgres", tcp.User, hosts)
		for caller, err := range openEverywhere(t, text) {
			if err != nil {
				t.Errorf("%s refuses %s: %v", caller, hosts, err)
			}
		}
		clitest.Run(t, "init", "--config", filepath.Join(t.TempDir(), "c.yaml"), "--timeout=1m",
			"--application="+newRole(t),
			"--resource=a="+text).Want(t, exit.OK, hosts)
	}
}

func TestReplicaOpensWithTheURLsOfInit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	t.Setenv("LOG", banktest.B.TCPDSN("gavel")+"&gavel_log=shop")
	clitest.Run(t, "init", "--config", file, "--timeout=1m", "--apply", "--data=env:LOG",
		"--application="+newRole(t),
		"--resource=a="+banktest.A.TCPDSN(testdb.NewDatabase(t, banktest.A))).Want(t, exit.OK)
	set, err := settings.Load(file)
	must(t, err)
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
		banktest.CloseOnCleanup(t, r)
		cfg.Coordinator.Resources = append(cfg.Coordinator.Resources,
			coordinator.Resource{Name: name, Kind: "postgres", Manager: r})
	}
	cfg.Listen, cfg.Coordinator.Logger = "127.0.0.1:0", slog.New(slog.DiscardHandler)
	r, err := replica.Open(t.Context(), cfg)
	must(t, err)
	banktest.CloseOnCleanup(t, r)
	return r
}
