//go:build integration || soak

package initialize_test

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// installDelegate returns an installation whose delegate, orders, is at a server without slots. The
// resource billing is at the second site.
func installDelegate(t *testing.T) (*installation, *site) {
	t.Helper()
	s := newSite(t, "0")
	second := newSiteOn(t, testdb.StartPostgres(t, pghost.Config{}))
	second.exec("billing", "CREATE TABLE item (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)",
		"GRANT ALL ON item TO app")
	return install(s, second.resource("billing"), "--delegate=orders"), second
}

// runSQL returns work that runs one statement as the application.
func (s *site) runSQL(database, sql string) func(context.Context) error {
	pool, err := pgxpool.New(s.Context(), s.urlAs("app", "of-app", database))
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(pool.Close)
	db := pgxtx.New(database, pool)
	return func(ctx context.Context) error {
		_, err := db.Exec(ctx, sql)
		return err
	}
}

// startForTrial starts a coordinator that init finds. The first address in the settings is gRPC's.
func (in *installation) startForTrial() *clitest.Server {
	server := in.start()
	in.write(in.config, strings.Replace(in.files()[in.config], "127.0.0.1:0", server.GRPC, 1))
	return server
}

func (s *site) wantChosen(database string, want bool) {
	s.Helper()
	if got := s.query(database, pgserver.IsChosenSQL) == "true"; got != want {
		s.Errorf("%s is the delegate: %v, want %v", database, got, want)
	}
}

const countItems = "SELECT count(*) FROM item"

const changedSlotsSQL = `SELECT count(*) FROM pg_file_settings
	WHERE name = 'max_prepared_transactions' AND sourcefile LIKE '%auto.conf'`

func TestDelegateNeedsNoRestart(t *testing.T) {
	in, second := installDelegate(t)
	if in.query("orders", changedSlotsSQL) != "0" {
		t.Error("init has changed max_prepared_transactions")
	}
	in.init("--apply").Want(t, exit.OK, "nothing to change", trialPassed+"billing, orders.")
	in.wantChosen("orders", true)

	defer in.start().Stop(t)
	order := in.runSQL("orders", "INSERT INTO item SELECT 1 FROM pg_notify('jobs', '')")
	in.commit(order, second.runSQL("billing", "INSERT INTO item VALUES (1)"))
	in.commit(second.runSQL("billing", "INSERT INTO item VALUES (2)"), order)
	if in.run(order, second.runSQL("billing", "INSERT INTO item VALUES (1)")) == nil {
		t.Error("a duplicate key has committed")
	}
	if got := in.query("orders", countItems) + second.query("billing", countItems); got != "22" {
		t.Errorf("the tables have %s rows, want 2 each", got)
	}
	in.doctor().Want(t, exit.OK)

	for _, value := range []string{"none", "billing"} {
		in.init(in.resource("orders"), second.resource("billing"), "--delegate="+value, "--apply").
			Want(t, exit.Refused, "max_prepared_transactions = 0", "Restart it")
	}
	in.init(second.resource("billing"), "--delegate=billing", "--apply").
		Want(t, exit.Refused, "the server of the delegate orders", "Restart it")
	in.init("--delegate=stock").Want(t, exit.Usage, "must be one of billing, orders, or none")
	in.init("--delegate=").Want(t, exit.Usage, "--delegate must name a resource")
	in.init("--delegate=billing", "--delegate=orders").Want(t, exit.Usage, "at most once")
	in.init("--delegate=orders", "--delegate=orders").Want(t, exit.OK, "nothing to change")
	in.wantChosen("orders", true)
	second.wantChosen("billing", false)

	second.exec("billing", pgserver.ChooseSQL)
	in.doctor().Want(t, exit.OK, "a second delegate, billing")
	in.init().Want(t, exit.OK, "at the server of orders, then restart it")
}

func TestDelegateIsChosenAndUndoneUnderLoad(t *testing.T) {
	s := newSite(t, "0")
	before := testdb.DumpSchemas(t, s.srv)
	s.initBoth("--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--delegate=orders", "--apply").
		Want(t, exit.Failure, "Restart the server of billing, orders")
	s.restart()
	const table = "CREATE TABLE item (id int); GRANT ALL ON item TO app"
	s.exec("orders", table)
	s.exec("billing", table)
	in := &installation{site: s}
	server := in.startForTrial()
	order, bill := in.insertOrder(), s.runSQL("billing", "INSERT INTO item VALUES (1)")
	notify := s.runSQL("orders", "NOTIFY jobs")
	ctx, stopLoad := context.WithCancel(t.Context())
	failure := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = in.run(order, bill)
		}
		failure <- err
	}()
	for _, value := range []string{"orders", "none", "orders"} {
		s.initBoth("--delegate="+value, "--apply").Want(t, exit.OK, trialPassed)
		testmain.Await(t, "clients follow --delegate="+value, func() bool {
			return (in.run(order, notify, bill) == nil) == (value == "orders")
		})
	}
	stopLoad()
	if err := <-failure; err != nil {
		t.Errorf("a transaction of the load has failed: %v", err)
	}
	orders, bills := s.query("orders", countItems), s.query("billing", countItems)
	if orders != bills {
		t.Errorf("there are %s orders and %s bills", orders, bills)
	}
	testmain.Await(t, "the removal of the markers", func() bool {
		return s.query("orders", "SELECT count(decision) FROM gavel.marker") == "0"
	})
	server.Stop(t)

	s.exec("orders", "DROP TABLE item")
	s.exec("billing", "DROP TABLE item")
	s.removeGavel(s.resource("orders"), s.resource("billing"), "--apply").
		Want(t, exit.OK, "the choice as the delegate")
	s.wantDump(before)
}

func TestPrintedSQLChoosesTheDelegate(t *testing.T) {
	s := newSite(t, "0")
	script := s.init("--resource=orders="+s.urlAs("app", "of-app", "orders"), "--application=app",
		"--delegate=orders", "--sql").Want(t, exit.OK).Out
	if strings.Contains(script, "max_prepared_transactions") {
		t.Error("the SQL changes the slots")
	}
	s.exec("orders", script, script)
	s.wantChosen("orders", true)
}

func TestMySQLDelegateNeedsNoXA(t *testing.T) {
	s := newSite(t, "10")
	m := startShop(t, "stock")
	var in *installation
	m.wantXA(0, func() {
		in = install(s, m.resource("shop"), "--delegate=stock")
		in.init("--apply").Want(t, exit.OK, "nothing to change", trialPassed+"stock.")
		defer in.start().Stop(t)
		in.commit(m.insert("app", "item"), in.insertOrder())
	})
	in.init(m.resource("shop"), "--delegate=none", "--apply").Want(t, exit.OK, "undo ")
	defer in.startForTrial().Stop(t)
	m.wantXA(1, func() { in.commit(m.insert("app", "item"), in.insertOrder()) })
	// The trial starts before the running coordinator has noticed the choice.
	m.wantXA(0, func() {
		in.init(m.resource("shop"), "--delegate=stock", "--apply").Want(t, exit.OK, trialPassed)
	})
}

func TestMySQLDelegateNeedsSlotsAtPostgresDelegate(t *testing.T) {
	s := newSite(t, "0")
	m := startShop(t, "stock")
	in := install(s, m.resource("shop"), "--delegate=orders")
	in.init(m.resource("shop"), "--delegate=stock", "--apply").Want(t, exit.Refused, "Restart it")
	initMarkers(t, m.resource("shop"), "--config", s.config, "--apply").
		Want(t, exit.Refused, "the server of the delegate orders", "Restart it")
	// Without the settings, the command does not know the other delegate.
	initMarkers(t, m.resource("shop"), "--apply").Want(t, exit.OK, "and a restart")
	in.init(s.resource("orders"), "--apply").Want(t, exit.Failure, "Restart the server of orders")
}
