//go:build integration || soak

package operations_test

import (
	"database/sql"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// leftovers are prepared branches of a lost log, at two databases. The log of the coordinator that
// runs replaces it.
type leftovers struct {
	t           *testing.T
	log         txn.LogID
	bank, stock *sql.DB
}

func newLeftovers(t *testing.T) *leftovers {
	t.Helper()
	c, err := mysql.ParseDSN(stock.DSN("", ""))
	if err != nil {
		t.Fatal(err)
	}
	where := "@/stock?socket=" + url.QueryEscape(c.Addr)
	clitest.Run(t, "schema", "--apply", "--user", "gavel@localhost", "--resource",
		"stock=mysql://root"+where).Want(t, exit.OK)
	l := &leftovers{t: t, bank: open(t, "pgx", bank.DSN("postgres")),
		stock: open(t, "mysql", stock.DSN("root", "stock"))}
	if l.log, err = txn.NewLogID(); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "log")
	clitest.Run(t, "log", "init", "--replaces", l.log.String(), dir).Want(t, exit.OK)
	t.Setenv("BANK", bank.DSN("postgres"))
	t.Setenv("STOCK", "mysql://gavel"+where)
	s := clitest.Start(t, "coordinator", "--data", dir, "--resource", "bank=env:BANK", "--resource",
		"stock=env:STOCK", "--sweep", "20ms")
	t.Setenv("GAVEL_ADDR", s.GRPC)
	return l
}

func open(t *testing.T, driver, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

// prepare leaves a transaction prepared at both databases.
func (l *leftovers) prepare(seq txn.Seq) txn.ID {
	l.t.Helper()
	id := txn.NewID(l.log, seq)
	err := bank.Exec(l.t.Context(), "postgres", fmt.Sprintf("BEGIN; INSERT INTO done VALUES (%d); "+
		"PREPARE TRANSACTION '%s'", seq, txn.NameOf(id, 1)))
	if err != nil {
		l.t.Fatal(err)
	}
	conn, err := l.stock.Conn(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	b, err := xabranch.Begin(l.t.Context(), conn, txn.NameOf(id, 2), xabranch.BeginOptions{})
	if err == nil {
		_, err = b.Exec(l.t.Context(), "INSERT INTO done VALUES (?)", seq)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	if v := b.Prepare(l.t.Context(), xabranch.PrepareOptions{}); v.Vote != txn.VoteYes {
		l.t.Fatalf("%+v", v)
	}
	return id
}

// counts are the prepared branches and the committed transactions of both databases. At PostgreSQL
// the coordinator also prepares a branch for a moment, to see whether it can.
func (l *leftovers) counts() (all [4]int) {
	l.t.Helper()
	for i, q := range []struct {
		at    *sql.DB
		query string
	}{{l.bank, fmt.Sprintf("SELECT gid FROM pg_prepared_xacts WHERE gid LIKE 'gavel1.%s.%%'",
		l.log)}, {l.bank, "SELECT id FROM done"},
		{l.stock, "XA RECOVER"}, {l.stock, "SELECT id FROM done"}} {
		rows, err := q.at.QueryContext(l.t.Context(), q.query)
		if err != nil {
			l.t.Fatal(err)
		}
		for rows.Next() {
			all[i]++
		}
		if err := rows.Err(); err != nil {
			l.t.Fatal(err)
		}
	}
	return all
}

// dryRun returns what a dry run prints once the coordinator has found both branches.
func (l *leftovers) dryRun(id txn.ID, order string) (said string) {
	l.t.Helper()
	clitest.Eventually(l.t, "both branches are found", func() bool {
		said = clitest.Run(l.t, "tx", "resolve", id.String(), order, "--dry-run").Out
		return strings.Count(said, "statement") == 2
	})
	return said
}

var printed = regexp.MustCompile(`  statement  (.*)\n`)

// TestOrdersAtRealServers: a dry run changes nothing at PostgreSQL and MariaDB. The command that it
// prints ends the branches as ordered, and so do its statements if an operator runs them.
func TestOrdersAtRealServers(t *testing.T) {
	l := newLeftovers(t)
	var ids []txn.ID
	for seq := range txn.Seq(4) {
		ids = append(ids, l.prepare(seq+1))
	}
	want := l.counts()
	for i, order := range []string{"--commit", "--abort", "--commit", "--abort"} {
		said := l.dryRun(ids[i], order)
		if got := l.counts(); got != want {
			t.Errorf("%s: after the dry run %v, want %v", order, got, want)
		}
		if i < 2 {
			_, command, _ := strings.Cut(said, "\n  gavel ")
			clitest.Run(t, strings.Fields(command)...).Want(t, exit.OK, "done: ")
		} else {
			statements := printed.FindAllStringSubmatch(said, -1)
			for n, at := range []*sql.DB{l.bank, l.stock} {
				if _, err := at.ExecContext(t.Context(), statements[n][1]); err != nil {
					t.Errorf("%s: %v", statements[n][1], err)
				}
			}
		}
		want[0], want[2] = want[0]-1, want[2]-1
		if order == "--commit" {
			want[1], want[3] = want[1]+1, want[3]+1
		}
		if got := l.counts(); got != want {
			t.Errorf("%s: %v, want %v", order, got, want)
		}
	}
}
