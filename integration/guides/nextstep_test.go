//go:build integration || soak

package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// Each paste method writes a program that moves 10, and returns the commands that run it with the
// variables that gavel init has printed.

// writeProgram returns the printed export line.
func (r *setupReader) writeProgram(said, file, program string) string {
	r.Helper()
	export := regexp.MustCompile(`export GAVEL_ADDR.*\n`).FindString(said)
	if export == "" {
		r.Fatalf("gavel init has printed no variables:\n%s", said)
	}
	program = strings.NewReplacer(
		"DEBIT", `"UPDATE acct SET bal = bal - 10"`,
		"CREDIT", `"UPDATE acct SET bal = bal + 10"`).Replace(program)
	if err := os.WriteFile(file, []byte(program), 0o600); err != nil {
		r.Fatal(err)
	}
	return export
}

const goProgram = `package main

import (
	"context"
	"database/sql"
	"errors"
	"os"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

var _, _ = sql.Open, sqltx.New

func work(ctx context.Context, a *pgxtx.DB, b *%s.DB) error {
	_, errA := a.Exec(ctx, DEBIT)
	_, errB := b.%s(ctx, CREDIT)
	return errors.Join(errA, errB)
}

func main() {
	ctx := context.Background()
	poolA, _ := pgxpool.New(ctx, os.Getenv("BANK_A"))
	poolB, _ := %s, os.Getenv("BANK_B"))
	var options []remote.Option
	if dir := os.Getenv("GAVEL_TLS"); dir != "" {
		options = append(options, remote.WithTLS(transport.Folder(dir)))
	}
	conn, _ := remote.Dial(os.Getenv("GAVEL_ADDR"), options...)
	a, b := pgxtx.New("bank_a", poolA), %[1]s.%[4]s("bank_b", poolB)
	err := client.New(conn).InTx(ctx, func(ctx context.Context) error { return work(ctx, a, b) })
	if err != nil {
		panic(err)
	}
}
`

func (r *setupReader) pasteGo(said string, hasMariaDB bool) string {
	program := fmt.Sprintf(goProgram, "pgxtx", "Exec", "pgxpool.New(ctx", "New")
	if hasMariaDB {
		program = fmt.Sprintf(goProgram, "sqltx", "ExecContext", `sql.Open("mysql"`, "NewMySQL")
	}
	return r.writeProgram(said, filepath.Join(r.dir, "main.go"), program) +
		`go run -C "$CLONE" "$PWD/main.go"` + "\n"
}

func (r *setupReader) pastePython(said string) string {
	python := languages.Python(r)
	return r.writeProgram(said, filepath.Join(r.dir, "main.py"), `
import os, gavel
from psycopg2.pool import ThreadedConnectionPool
poolA, poolB = (ThreadedConnectionPool(1, 1, os.environ[v]) for v in ("BANK_A", "BANK_B"))
def work(a, b):
    a.cursor().execute(DEBIT)
    b.cursor().execute(CREDIT)
client = gavel.connect({"bank_a": poolA, "bank_b": poolB})
with client.transaction("bank_a", "bank_b") as tx:
    work(tx.join("bank_a"), tx.join("bank_b"))
`) + fmt.Sprintf("PYTHONPATH=%q %q main.py\n", languages.PythonClient(r, root, python), python)
}

func (r *setupReader) pasteNode(said string) string {
	file := filepath.Join(languages.Node(r, root), "main.mjs")
	return r.writeProgram(said, file, `
import pg from "pg";
import { connect } from "@gavel-tx/client";
const [poolA, poolB] = ["BANK_A", "BANK_B"].map(
  (v) => new pg.Pool({ connectionString: process.env[v], allowExitOnIdle: true }));
async function work(a, b) { await a.query(DEBIT); await b.query(CREDIT); }
const gavel = connect({ bank_a: poolA, bank_b: poolB });
await gavel.transaction(["bank_a", "bank_b"], () => work(poolA, poolB));
`) + fmt.Sprintf("node %q\n", file)
}

func (r *setupReader) pasteJava(said string) string {
	return r.writeProgram(said, filepath.Join(r.dir, "Main.java"), `
import io.github.gaveltx.*;
import java.sql.Connection;
class Main {
  static int work(Connection a, Connection b) throws java.sql.SQLException {
    return a.createStatement().executeUpdate(DEBIT) + b.createStatement().executeUpdate(CREDIT);
  }
  static javax.sql.DataSource open(String port) {
    var source = new org.postgresql.ds.PGSimpleDataSource();
    source.setUrl("jdbc:postgresql://127.0.0.1:" + port + "/postgres?user=app&password=secret");
    return source;
  }
  public static void main(String[] ports) throws Exception {
    javax.sql.DataSource poolA = open(ports[0]), poolB = open(ports[1]);
    Gavel.connect().transaction(Options.over("bank_a", "bank_b"),
        tx -> work(tx.join("bank_a", poolA), tx.join("bank_b", poolB)));
  }
}`) + fmt.Sprintf("java %s -cp %q Main.java %d %d\n", languages.QuickJVM,
		strings.Join(languages.JavaClient(r, root), ":"), r.servers[0].Port(), r.servers[1].Port())
}
