//go:build integration || soak

package system

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/service"
	"github.com/gavel-tx/gavel/participant/service/pgjournal"
	"github.com/gavel-tx/gavel/txn"
)

// oddFormats change how values are written. All roles of an odd database have them.
func oddFormats() []string {
	return []string{"standard_conforming_strings = off", "DateStyle = 'German'",
		"IntervalStyle = sql_standard", "bytea_output = escape", "extra_float_digits = -10"}
}

// oddRules change what statements do. All roles but app have them.
func oddRules() []string {
	return []string{"default_transaction_read_only = on", "exit_on_error = on",
		"default_transaction_isolation = serializable", "default_transaction_deferrable = on",
		"search_path = trap, pg_catalog", "quote_all_identifiers = on"}
}

// traps are found before PostgreSQL's own objects by a session that keeps the odd search_path.
const traps = `CREATE SCHEMA trap; GRANT USAGE ON SCHEMA trap TO PUBLIC;
	CREATE DOMAIN trap.uuid AS int; CREATE DOMAIN trap.jsonb AS int`

// oddDatabase is a database whose defaults are none of PostgreSQL's.
type oddDatabase struct {
	*rig.Database
	rig *rig.Rig
}

// newOddDatabase makes one with an encoding for its data and another for its clients, and lets
// gavel's commands set it up.
func newOddDatabase(t *testing.T, server *pghost.Server, stored, sent string) oddDatabase {
	t.Helper()
	name := newName("odd")
	alter := "ALTER DATABASE " + name + " SET "
	// The rig's own session starts with UTF8, and before the other defaults change.
	testdb.Exec(t, server, "postgres",
		fmt.Sprintf("CREATE DATABASE %s ENCODING '%s' TEMPLATE template0", name, stored),
		alter+"client_encoding = UTF8")
	schema := []string{traps, "CREATE TABLE note (body text)"}
	for _, s := range append(oddFormats(), "client_encoding = "+sent) {
		schema = append(schema, alter+s)
	}
	for _, s := range oddRules() {
		schema = append(schema, "ALTER ROLE postgres IN DATABASE "+name+" SET "+s)
	}
	r := newRig(t, rig.DatabaseConfig{Name: "db", Server: server, Database: name, Schema: schema})
	d := oddDatabase{r.Databases[0], r}
	for _, s := range oddRules() {
		execSQL(t, d.Database, "ALTER ROLE gavel IN DATABASE "+name+" SET "+s)
	}
	for _, command := range []string{"markers", "outbox", "fence"} {
		runGavel(t, "init", command, "--resource", "db="+d.address("postgres"), "--role", "gavel",
			"--application", "app", "--apply").wantOK(t)
	}
	return d
}

func (d oddDatabase) address(role string) string {
	return d.AdminURL() + "&user=" + role
}

// connect returns a superuser's session with ordinary settings.
func (d oddDatabase) connect(t *testing.T) *pgx.Conn {
	t.Helper()
	return connect(t, d.address("postgres")+"&client_encoding=UTF8"+
		"&standard_conforming_strings=on&default_transaction_read_only=off&search_path=public"+
		"&default_transaction_isolation=read%20committed")
}

func execOn(t *testing.T, conn *pgx.Conn, sql string, args ...any) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func wantRow(t *testing.T, conn *pgx.Conn, sql, want string) {
	t.Helper()
	var got string
	if err := conn.QueryRow(t.Context(), sql).Scan(&got); err != nil || got != want {
		t.Errorf("%s: got %q, want %q: %v", sql, got, want, err)
	}
}

// forEachEncoding runs a test at odd databases, with a text that each can store.
func forEachEncoding(t *testing.T, test func(*testing.T, oddDatabase, string)) {
	all := ordinaryTexts()
	for stored, c := range map[string]struct{ sent, text string }{
		"UTF8":      {"LATIN1", strings.Join(all, " ")},
		"LATIN1":    {"LATIN1", all[0] + all[1]},
		"SQL_ASCII": {"SQL_ASCII", strings.Join(all, " ")},
	} {
		t.Run(stored, func(t *testing.T) {
			test(t, newOddDatabase(t, rig.SharedPostgres(t, 0), stored, c.sent), c.text)
		})
	}
}

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// documented returns the statement of a page that writes into a table, with other texts in place of
// its examples.
func documented(t *testing.T, table string, examples ...string) string {
	t.Helper()
	const page = "../../docs/guides/messages.md"
	body, err := os.ReadFile(page)
	statement := regexp.MustCompile("INSERT INTO gavel." + table + " [^`\n]*").Find(body)
	if statement == nil {
		t.Fatalf("%s does not write into %s: %v", page, table, err)
	}
	for i, example := range examples {
		if examples[i] = literal(example); i%2 == 0 &&
			!strings.Contains(string(statement), examples[i]) {
			t.Fatalf("%s lacks %s", statement, examples[i])
		}
	}
	return strings.NewReplacer(examples...).Replace(string(statement))
}

// TestTextArrivesAtOddDatabases: by the statements of the docs, run by gavel exec, and by the SDK
// on a pool that has the defaults of the database.
func TestTextArrivesAtOddDatabases(t *testing.T) {
	t.Parallel()
	forEachEncoding(t, func(t *testing.T, d oddDatabase, text string) {
		p := startCoordinator(t, d.rig, "--execute", "db="+d.address("app"))
		c := dialCoordinator(t, p)
		admin := d.connect(t)
		checkValues(t, p, admin, text)

		execOn(t, admin, "LISTEN jobs")
		headers, _ := json.Marshal(map[string]string{"kind": text})
		runGavel(t, "exec", "--coordinator", p.GRPC,
			"db", documented(t, "message", "alice", text, "text", text,
				`{"kind": "paid"}`, string(headers)),
			"db", documented(t, "received", "…", ordinaryTexts()[0]),
			"db", documented(t, "outbox", "text", text)).wantOK(t, "COMMITTED")
		if t.Failed() {
			return
		}
		wantRow(t, admin, "SELECT message FROM gavel.received", ordinaryTexts()[0])
		if n, err := admin.WaitForNotification(t.Context()); err != nil || n.Payload != text {
			t.Errorf("notification %+v, want %q: %v", n, text, err)
		}

		pool := newPool(t, d.address("app"))
		db := pgxtx.New("db", pool)
		if err := client.New(c).InTx(t.Context(), func(ctx context.Context) error {
			return db.Publish(ctx, pgxtx.Message{Topic: "sdk", Key: text, Payload: []byte(text),
				Headers: map[string]string{"kind": text}})
		}); err != nil {
			t.Fatal(err)
		}
		execOn(t, admin, publishInPython(t, text))
		for _, topic := range []string{"orders", "sdk", "python"} {
			for _, part := range []string{"key", "convert_from(payload, 'UTF8')",
				"headers ->> 'kind'"} {
				wantRow(t, admin, "SELECT "+part+" FROM gavel.message WHERE topic = "+
					literal(topic), text)
			}
		}
	})
}

// publishInPython returns the statement by which the Python client writes a message.
func publishInPython(t *testing.T, text string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), languages.Python(t), "-B", "-X", "utf8", "-c",
		`import sys, gavel._postgres.message as m; text = sys.argv[1]
print(m.insert_message("python", text, text, {"kind": text}))`, text)
	cmd.Dir = "../../clients/python"
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// checkValues writes a text by gavel exec, and reads it and other values.
func checkValues(t *testing.T, p *rig.Process, admin *pgx.Conn, text string) {
	t.Helper()
	execOn(t, admin, "TRUNCATE note")
	r := runGavel(t, "exec", "--coordinator", p.GRPC, "db", "INSERT INTO note VALUES ("+
		literal(text)+`) RETURNING body, '\x41ff'::bytea, 1 / 3::float8, date '2026-03-04',
		interval '1 day 2 hours'`)
	for _, want := range []string{text, `\x41ff`, "0.3333333333333333", "2026-03-04",
		"1 day 02:00:00"} {
		r.wantOK(t, want)
	}
	wantRow(t, admin, "SELECT body FROM note", text)
}

// TestTextArrivesThroughPgbouncer: every time, although a connection is reset between two clients.
// No command leaves a setting to the pooler's other clients.
func TestTextArrivesThroughPgbouncer(t *testing.T) {
	t.Parallel()
	d := newOddDatabase(t, rig.SharedPostgres(t, 0), "UTF8", "LATIN1")
	name := d.Database.Database
	pooler := testdb.StartPgbouncer(t, d.Server(), map[string]string{
		"pooled": "dbname=" + name + " user=app pool_mode=transaction pool_size=1"})
	pooled := "postgres://app@" + pooler + "/pooled?sslmode=disable"
	admin := d.connect(t)
	execOn(t, admin, "GRANT CREATE ON DATABASE "+name+" TO app; DROP SCHEMA gavel CASCADE")
	runGavel(t, "init", "outbox", "--resource", "db="+pooled, "--role", "gavel", "--apply").
		wantOK(t)
	other, err := pgx.Connect(t.Context(), pooled)
	must(t, err)
	defer other.Close(context.Background())
	wantRow(t, other, "SHOW search_path", `"$user", public`)

	p := startCoordinator(t, d.rig, "--execute", "db="+pooled)
	for _, text := range ordinaryTexts()[:4] {
		checkValues(t, p, admin, text)
	}
}

// TestURLChoosesFormatsForClients: an operator's explicit choice stays.
func TestURLChoosesFormatsForClients(t *testing.T) {
	t.Parallel()
	r, a := newBank(t)
	p := startCoordinator(t, r, "--execute", "a="+a.FlagURL(rig.AppRole)+"&datestyle=German")
	runGavel(t, "exec", "--coordinator", p.GRPC, "a", "SELECT date '2026-03-04'").
		wantOK(t, "04.03.2026")
}

// TestCommandsWorkAtOddDatabases: doctor finds no fault, and the others do their work.
func TestCommandsWorkAtOddDatabases(t *testing.T) {
	t.Parallel()
	d := newOddDatabase(t, startPrivateServer(t), "LATIN1", "LATIN1")
	p := startCoordinator(t, d.rig, "--execute", "db="+d.address("app"))
	c := dialCoordinator(t, p)
	runGavel(t, "coordinator", "--check", "--data", testdb.Log(t), "--grpc", "127.0.0.1:0",
		"--http", "127.0.0.1:0", "--resource", "db="+d.address("gavel")).wantOK(t)
	runGavel(t, "snapshot", "--coordinator", p.GRPC, "--resource", "db="+d.address("gavel"),
		"--", "true").wantOK(t)

	// The adapter reads the statement of a session that waits for a prepared branch.
	b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"db"}, Timeout: time.Hour})
	must(t, err)
	admin, waiter := d.connect(t), d.connect(t)
	execOn(t, admin, "GRANT pg_read_all_stats TO gavel")
	execOn(t, admin, "BEGIN; LOCK note; SET LOCAL ROLE gavel_owner; PREPARE TRANSACTION "+
		literal(b.Branches[0].Name.String()))
	waiting := waiter.PgConn().Exec(t.Context(), "SELECT 'Grüße' FROM note")
	var shown result
	testmain.Await(t, "the session is shown", func() bool {
		shown = runGavel(t, "tx", "show", b.ID.String(), "--coordinator", p.GRPC)
		return strings.Contains(shown.out, "FROM note")
	})
	if !strings.Contains(shown.out, "Grüße") {
		t.Error(shown.out)
	}
	if _, err := c.Rollback(t.Context(), b.ID, ""); err != nil {
		t.Fatal(err)
	}
	if err := waiting.Close(); err != nil {
		t.Error(err)
	}
}

// TestJournalWorksAtAnOddDatabase: also if its pool reads values as text.
func TestJournalWorksAtAnOddDatabase(t *testing.T) {
	t.Parallel()
	d := newOddDatabase(t, rig.SharedPostgres(t, 0), "LATIN1", "LATIN1")
	j, err := pgjournal.Open(t.Context(),
		newPool(t, d.address("postgres")+"&default_query_exec_mode=exec"), "public.journal")
	must(t, err)
	defer j.Close()
	const value = "\\x41\xff"
	if err := j.Update(t.Context(), func(_ context.Context, tx service.Tx) error {
		return tx.Put([]byte("k"), []byte(value))
	}); err != nil {
		t.Fatal(err)
	}
	var got []byte
	if err := j.View(t.Context(), func(tx service.Tx) (err error) {
		got, err = tx.Get([]byte("k"))
		return err
	}); err != nil || string(got) != value {
		t.Errorf("got %q: %v", got, err)
	}
}
