//go:build integration || soak

package initialize_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// shop is a MariaDB or MySQL server with a binary log. Its resource has the database shop, in which
// the account app may write the table item.
type shop struct {
	*mariahost.Server
	t *testing.T
	// name is the resource's name.
	name string
}

func withBinaryLog(settings ...string) []string {
	return append([]string{"log-bin=binlog", "sync_binlog=1", "server_id=5"}, settings...)
}

func startShop(t *testing.T, name string, settings ...string) shop {
	t.Helper()
	srv := testdb.StartMariaDB(t, mariahost.Config{Name: name,
		Settings: withBinaryLog(settings...)})
	mustExec(t, srv, "CREATE DATABASE shop", "CREATE TABLE shop.item (id serial PRIMARY KEY)",
		"CREATE USER app@localhost", "GRANT ALL ON shop.* TO app@localhost")
	return shop{srv, t, name}
}

// resource returns the flag for a database of the server, as root.
func (m shop) resource(database string) string {
	config, err := mysql.ParseDSN(m.DSN("root", ""))
	if err != nil {
		m.t.Fatal(err)
	}
	return "--resource=" + m.name + "=mysql://root@localhost/" + database + "?socket=" + config.Addr
}

func (m shop) open(account string) *sql.DB {
	pool, err := sql.Open("mysql", m.DSN(account, "shop"))
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { pool.Close() })
	return pool
}

// insert returns work that adds a row to each table, on a new pool of an account.
func (m shop) insert(account string, tables ...string) func(context.Context) error {
	db := sqltx.NewMySQL(m.name, m.open(account))
	return func(ctx context.Context) error {
		for _, table := range tables {
			if _, err := db.ExecContext(ctx, "INSERT INTO "+table+" VALUES ()"); err != nil {
				return err
			}
		}
		return nil
	}
}

func (m shop) countXA() (n int) {
	var name string
	err := m.open("root").QueryRowContext(m.t.Context(), "SHOW GLOBAL STATUS LIKE 'Com_xa_start'").
		Scan(&name, &n)
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

// wantXA checks how many XA branches the server begins during do.
func (m shop) wantXA(want int, do func()) {
	m.t.Helper()
	before := m.countXA()
	do()
	if got := m.countXA() - before; got != want {
		m.t.Errorf("%s got %d XA branches, want %d", m.name, got, want)
	}
}

func initMarkers(t *testing.T, args ...string) clitest.Result {
	t.Helper()
	return clitest.Run(t, append([]string{"init", "markers", "--application=app@localhost",
		"--timeout=1m"}, args...)...)
}

// installation is a site with the resource orders at PostgreSQL, and further resources.
type installation struct {
	*site
	server *clitest.Server
	client *client.Client
}

func install(s *site, resources ...string) *installation {
	s.Helper()
	s.exec("orders", "CREATE TABLE item (id int)", "GRANT ALL ON item TO app")
	s.init(append(resources, s.resource("orders"), "--application=app", "--apply",
		"--grpc=127.0.0.1:0", "--http=127.0.0.1:0")...).Want(s.T, exit.OK)
	return &installation{site: s}
}

// start runs a coordinator, which has checked all resources on return.
func (in *installation) start() *clitest.Server {
	in.Helper()
	in.server = clitest.Start(in.T, "coordinator", "--config", in.config)
	conn, err := remote.Dial(in.server.GRPC)
	if err != nil {
		in.Fatal(err)
	}
	in.Cleanup(func() { conn.Close() })
	in.client = client.New(conn, client.Timeout(testmain.Timeout), client.Wait(testmain.Timeout))
	testmain.Await(in.T, "the coordinator is well", func() bool {
		return clitest.Run(in.T, "status", "--http", in.server.HTTP).Code == exit.OK
	})
	return in.server
}

func (in *installation) run(steps ...func(context.Context) error) error {
	return in.client.InTx(in.Context(), func(ctx context.Context) error {
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func (in *installation) commit(steps ...func(context.Context) error) {
	in.Helper()
	if err := in.run(steps...); err != nil {
		in.Fatal(err)
	}
}

// insertOrder returns work at PostgreSQL.
func (in *installation) insertOrder() func(context.Context) error {
	pool, err := pgxpool.New(in.Context(), in.urlAs("app", "of-app", "orders"))
	if err != nil {
		in.Fatal(err)
	}
	in.Cleanup(pool.Close)
	db := pgxtx.New("orders", pool)
	return func(ctx context.Context) error {
		_, err := db.Exec(ctx, "INSERT INTO item VALUES (1)")
		return err
	}
}

func (in *installation) doctor() clitest.Result {
	return clitest.Run(in.T, "doctor", "--config", in.config, "--call-timeout=1m",
		"--coordinator", in.server.GRPC, "--http", in.server.HTTP)
}

func TestMySQLMarkersCoverQualifiedNames(t *testing.T) {
	s := newSite(t, "10")
	// The server folds the name in the URL to lower case, and so must the printed SQL.
	folding, database := "lower_case_table_names=1", "SHOP"
	if isMySQL(t) { // MySQL fixes that setting when its data is created.
		folding, database = "lower_case_table_names=0", "shop"
	}
	m := startShop(t, "stock", folding)
	in := install(s, m.resource("shop"))
	printed := initMarkers(t, m.resource(database)).Want(t, exit.OK, "stay locked",
		"serializable transactions and restore points fail", "still gets XA")
	// A replica with replicate-do-db would run these statements, and lack gavel's tables.
	if strings.Contains(printed.Out, "USE ") || strings.Contains(printed.Out, "DATABASE()") {
		t.Errorf("the SQL has a default database:\n%s", printed.Out)
	}
	mustExec(t, m.Server, strings.Split(strings.TrimSuffix(printed.Out, ";\n"), ";\n")...)

	defer in.start().Stop(t)
	mustExec(t, m.Server, "CREATE DATABASE billing", "GRANT ALL ON billing.* TO app@localhost",
		"CREATE TABLE billing.item LIKE shop.item")
	both, order := m.insert("app", "item", "billing.item"), in.insertOrder()
	refusal := errors.New("the application has changed its mind")
	m.wantXA(0, func() {
		in.commit(both, order)
		in.commit(order, both)
		err := in.run(both, order, func(context.Context) error { return refusal })
		if !errors.Is(err, refusal) {
			t.Errorf("the third transaction ends with %v", err)
		}
	})
	got := queryMariaDB(t, m.Server, "SELECT CONCAT((SELECT COUNT(*) FROM shop.item), "+
		"(SELECT COUNT(*) FROM billing.item))") + s.query("orders", "SELECT count(*) FROM item")
	if got != "222" {
		t.Errorf("the three tables have %s rows, want 2 each", got)
	}
	if out := in.doctor().Want(t, exit.OK).Out; strings.Contains(out, "XA") ||
		strings.Contains(out, "binary log") {
		t.Errorf("doctor warns without a cause:\n%s", out)
	}
}

func TestMySQLMarkersReachLaterAccounts(t *testing.T) {
	s := newSite(t, "10")
	m := startShop(t, "stock")
	in := install(s, m.resource("shop"))
	initMarkers(t, m.resource("shop"), "--apply").Want(t, exit.OK)
	for _, account := range []string{"worker", "former", "report"} {
		mustExec(t, m.Server, "CREATE USER "+account, "GRANT ALL ON shop.* TO "+account)
	}
	// An earlier release has given this account everything except the markers.
	mustExec(t, m.Server, "GRANT SELECT ON gavel.identity TO former",
		"GRANT SELECT, INSERT ON gavel.branch TO former")
	for account, command := range map[string][]string{
		"worker": {"init", "--config", s.config, "--application=stock=worker"},
		"former": {"init", "--config", s.config, "--application=stock=former"},
		"report": {"init", "schema", "--application=report"},
	} {
		clitest.Run(t, append(command, m.resource("shop"), "--timeout=1m", "--apply")...).
			Want(t, exit.OK)
		server := in.start()
		m.wantXA(0, func() { in.commit(m.insert(account, "item"), in.insertOrder()) })
		server.Stop(t)
	}
	s.init(m.resource("shop"), "--application=stock=worker").
		Want(t, exit.OK, "There is nothing to change")
}

func isMySQL(t *testing.T) bool {
	found, err := testdb.FindMariaDB()
	if err != nil {
		t.Fatal(err)
	}
	return found.MySQL()
}

func TestMySQLMarkersAtTwoServers(t *testing.T) {
	const warning = "still uses XA at the second"
	s := newSite(t, "10")
	a, b := startShop(t, "a"), startShop(t, "b")
	in := install(s, a.resource("shop"), b.resource("shop"))
	returnToXA := func(m shop) {
		mustExec(t, m.Server,
			"DELETE FROM gavel.branch WHERE name = CONCAT('delegate.', CRC32('shop'))")
	}
	// Each call has new pools, as after a restart of the application.
	wantDelegate := func(delegate, other shop) {
		t.Helper()
		defer in.start().Stop(t)
		delegate.wantXA(0, func() {
			other.wantXA(2, func() {
				in.commit(a.insert("app", "item"), b.insert("app", "item"))
				in.commit(b.insert("app", "item"), a.insert("app", "item"))
			})
		})
		if r := in.doctor().Want(t, exit.OK, "XA has risks at"); strings.Contains(r.Out, warning) {
			t.Errorf("doctor warns of two delegates:\n%s", r.Out)
		}
	}

	initMarkers(t, a.resource("shop"), b.resource("shop"), "--apply").
		Want(t, exit.OK, "each of a, b has markers", warning, "qualified table names")
	server := in.start()
	in.doctor().Want(t, exit.OK, warning, "XA has risks", "qualified table names")
	b.wantXA(1, func() { in.commit(a.insert("app", "item"), b.insert("app", "item")) })
	server.Stop(t)

	returnToXA(b)
	wantDelegate(a, b)
	initMarkers(t, b.resource("shop"), "--apply").Want(t, exit.OK)
	returnToXA(a)
	wantDelegate(b, a)
}

func TestMySQLMarkersWarnOfUnsafeSettings(t *testing.T) {
	s := newSite(t, "10")
	m := startShop(t, "stock")
	in := install(s, m.resource("shop"))
	restart := func(settings ...string) {
		t.Helper()
		m.Kill()
		if err := m.Restart(t.Context(), withBinaryLog(settings...)...); err != nil {
			t.Fatal(err)
		}
	}
	settings := []string{"binlog-ignore-db=gavel"}
	want := []string{"binlog-ignore-db has the database gavel", "remove binlog-ignore-db=gavel"}
	if !m.MySQL() {
		settings = append(settings, "init-rpl-role=SLAVE")
		want = append(want, "removes acknowledged commits", "remove init-rpl-role=SLAVE")
	}
	restart(settings...)
	initMarkers(t, m.resource("shop"), "--apply").Want(t, exit.OK, want...)
	server := in.start()
	in.doctor().Want(t, exit.OK, want...)

	mustExec(t, m.Server, "REVOKE REPLICATION CLIENT ON *.* FROM gavel")
	r := in.doctor().Want(t, exit.OK, "filters were not checked")
	_, grant, _ := strings.Cut(r.Out, "run GRANT ")
	grant, _, _ = strings.Cut(grant, ";")
	mustExec(t, m.Server, "GRANT "+grant)
	server.Stop(t)

	restart("binlog-do-db=shop", "sync_binlog=0")
	want = []string{"binlog-do-db omits the database gavel", "add binlog-do-db=gavel"}
	initMarkers(t, m.resource("shop"), "--apply").
		Want(t, exit.OK, append(want, "the coordinator's check of this database fails")...)
	clitest.Run(t, "coordinator", "--config", s.config, "--check").
		Want(t, exit.Failure, append(want, "the binary log is on and not synced")...)
}
