//go:build integration || soak

package quiet_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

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
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var (
	banks [2]*pghost.Server
	stock *mariahost.Server
)

// lasting makes a long run of the test, with the default settings. A day's log:
//
//	go test -tags integration -timeout 0 ./cmd/gavel/internal/testing/quiet -args -lasting=24h
var lasting = flag.Duration("lasting", 0, "how long applications work")

func TestMain(m *testing.M) {
	const schema = `CREATE TABLE acct (id int PRIMARY KEY, bal int);
		INSERT INTO acct SELECT i, 1000 FROM generate_series(0, 7) i`
	testmain.Run(m, testdb.Postgres(&banks[0], pghost.Config{Name: "bank_a"}, schema),
		testdb.Postgres(&banks[1], pghost.Config{Name: "bank_b"}, schema),
		testdb.MariaDB(&stock, mariahost.Config{Name: "stock"},
			"CREATE DATABASE stock", "CREATE USER gavel@localhost",
			"CREATE TABLE stock.goods (id INT PRIMARY KEY, n INT NOT NULL) ENGINE = InnoDB",
			"INSERT INTO stock.goods VALUES (0, 999), (1, 999), (2, 999), (3, 999), (4, 999), "+
				"(5, 999), (6, 999), (7, 999)"))
}

// attention is what lines have that an operator should read, in the logs of gavel, of PostgreSQL
// and of MariaDB.
var attention = regexp.MustCompile(`"level":"(WARN|ERROR)"|\b(ERROR|FATAL|PANIC|WARNING): |` +
	`\[(Warning|ERROR)\]`)

// TestHealthySystemIsQuiet: applications commit, roll back and vote No at three databases, and the
// coordinator is restarted. No log has a line that asks for attention, except that each start names
// the risk of migrations at MariaDB once.
func TestHealthySystemIsQuiet(t *testing.T) {
	c, err := mysql.ParseDSN(stock.DSN("", ""))
	if err != nil {
		t.Fatal(err)
	}
	where := "@/stock?socket=" + url.QueryEscape(c.Addr)
	clitest.Run(t, "schema", "--apply", "--user", "gavel@localhost", "--resource",
		"stock=mysql://root"+where).Want(t, exit.OK)
	t.Setenv("BANK_A", banks[0].DSN("postgres"))
	t.Setenv("BANK_B", banks[1].DSN("postgres"))
	t.Setenv("STOCK", "mysql://gavel"+where)
	before := map[string]int{}
	for _, name := range logs() {
		before[name] = len(read(t, name))
	}
	dir := clitest.Log(t)
	// Quick sweeps judge what is under way, as slow ones do where a database stalls.
	settings := [][]string{{"--sweep", "20ms", "--grace", "2s"},
		{"--sweep", "20ms", "--grace", "50ms"}}
	if *lasting > 0 {
		settings = [][]string{nil}
	}
	for _, set := range settings {
		s := clitest.Start(t, append([]string{"coordinator", "--data", dir, "--log-format", "json",
			"--resource", "bank_a=env:BANK_A", "--resource", "bank_b=env:BANK_B", "--resource",
			"stock=env:STOCK"}, set...)...)
		load(t, s)
		ended := s.Stop(t).Want(t, exit.OK)
		const risk = "an online ALTER TABLE"
		if n := strings.Count(ended.Err, risk); n != 1 {
			t.Errorf("gavel warns %d times about migrations, want once", n)
		}
		for line := range strings.Lines(ended.Err) {
			if attention.MatchString(line) && !strings.Contains(line, risk) {
				t.Errorf("gavel says %s", line)
			}
		}
	}
	for _, name := range logs() {
		for line := range strings.Lines(read(t, name)[before[name]:]) {
			if attention.MatchString(line) {
				t.Errorf("%s says %s", name, line)
			}
		}
	}
}

func logs() []string {
	return []string{banks[0].LogFile(), banks[1].LogFile(), stock.LogFile()}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var errRegret = errors.New("the application changed its mind")

// load runs applications against a coordinator. Each works with rows of its own.
func load(t *testing.T, s *clitest.Server) {
	t.Helper()
	conn, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	gavel := client.New(conn)
	var at [2]*pgxtx.DB
	for i, srv := range banks {
		pool, err := pgxpool.New(t.Context(), srv.DSN("postgres"))
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		at[i] = pgxtx.New(srv.Name(), pool)
	}
	db, err := sql.Open("mysql", stock.DSN("root", "stock"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	goods := sqltx.New("stock", db, sqltx.MariaDB)
	end := time.Now().Add(*lasting)
	var apps sync.WaitGroup
	for app := range 8 {
		apps.Go(func() {
			for i := 0; i < 24 || time.Now().Before(end); i++ {
				err := gavel.InTx(t.Context(), func(ctx context.Context) error {
					return work(ctx, at, goods, app, i)
				})
				if wrong := (err == nil) != (i%4 < 2); wrong {
					t.Errorf("transaction %d: %v", i, err)
				}
			}
		})
	}
	apps.Wait()
}

// work changes a row in two or three databases. Of four transactions two commit, one is rolled back
// by the application, and one has a branch that votes No.
func work(ctx context.Context, at [2]*pgxtx.DB, goods *sqltx.DB, app, i int) error {
	const change = "UPDATE acct SET bal = bal - 1 WHERE id = $1"
	if _, err := at[0].Exec(ctx, change, app); err != nil {
		return err
	}
	row := app
	if i%4 == 3 {
		row = 100 // there is none
	}
	if err := at[1].QueueExactly(ctx, 1, change, row); err != nil {
		return err
	}
	if i%4 == 1 {
		if _, err := goods.ExecContext(ctx, "UPDATE goods SET n = n - 1 WHERE id = ?",
			app); err != nil {
			return err
		}
	}
	if i%4 == 2 {
		return errRegret
	}
	return nil
}
