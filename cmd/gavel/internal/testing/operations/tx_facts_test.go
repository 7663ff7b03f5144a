//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// shopSchema has the kinds of tables that a search can miss, or read twice.
const shopSchema = `CREATE TABLE acct (id int, t text);
	INSERT INTO acct SELECT generate_series(1, 4), 'old';
	CREATE TABLE child () INHERITS (acct);
	CREATE SCHEMA "Odd %s"; CREATE TABLE "Odd %s"."it's" (id int) PARTITION BY RANGE (id);
	CREATE TABLE part PARTITION OF "Odd %s"."it's" DEFAULT;
	CREATE TABLE secret (id int); CREATE VIEW seen AS TABLE acct;
	CREATE TABLE own (id int); ALTER TABLE own ENABLE ROW LEVEL SECURITY;
	GRANT USAGE ON SCHEMA "Odd %s" TO PUBLIC;
	GRANT SELECT ON acct, child, own, "Odd %s"."it's" TO PUBLIC`

const shopWork = `UPDATE acct SET t = E'<&\001é' WHERE id IN (1, 2); DELETE FROM acct WHERE id = 3;
	INSERT INTO child VALUES (5, 'child'); INSERT INTO "Odd %s"."it's" VALUES (6);
	INSERT INTO secret VALUES (7); SAVEPOINT s; INSERT INTO acct VALUES (8, 'savepoint')`

// scene is a coordinator that can be restarted, with a transaction that is prepared by hand.
type scene struct {
	t      *testing.T
	args   []string
	server *clitest.Server
	client *remote.Client
	begun  txn.Begun
	votes  []txn.BranchVote
}

// newScene takes resources as NAME=URL.
func newScene(t *testing.T, resources ...string) *scene {
	s := &scene{t: t, args: []string{"coordinator", "--data", clitest.Log(t)}}
	for i, r := range resources {
		name, dsn, _ := strings.Cut(r, "=")
		variable := fmt.Sprint("RESOURCE_", i)
		t.Setenv(variable, dsn)
		s.args = append(s.args, "--resource", name+"=env:"+variable)
	}
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// start starts the coordinator, or restarts it.
func (s *scene) start() {
	if s.server != nil {
		s.server.Stop(s.t).Want(s.t, exit.OK)
	}
	s.server = clitest.Start(s.t, s.args...)
	s.t.Setenv("GAVEL_ADDR", s.server.GRPC)
	c, err := remote.Dial(s.server.GRPC)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() })
	s.client = c
}

func (s *scene) begin(resources ...string) {
	clitest.Eventually(s.t, "the resources are registered", func() bool {
		var err error
		s.begun, err = s.client.Begin(s.t.Context(), txn.BeginRequest{Label: "order 42",
			Resources: resources, Timeout: 5 * time.Minute})
		return err == nil
	})
}

// query runs SQL as it is, and returns all rows of all statements in order.
func (s *scene) query(dsn, sql string) (rows []string) {
	s.t.Helper()
	conn, err := pgconn.Connect(s.t.Context(), dsn)
	s.must(err)
	defer conn.Close(context.Background())
	results, err := conn.Exec(s.t.Context(), sql).ReadAll()
	s.must(err)
	for _, r := range results {
		for _, row := range r.Rows {
			rows = append(rows, string(row[0])+" "+string(row[1]))
		}
	}
	slices.Sort(rows)
	return rows
}

// prepare works in the next branch, and returns its prepared name.
func (s *scene) prepare(dsn, work string) string {
	b := s.begun.Branches[len(s.votes)]
	conn, err := pgconn.Connect(s.t.Context(), dsn)
	s.must(err)
	defer conn.Close(context.Background())
	s.must(conn.Exec(s.t.Context(), "BEGIN; "+work).Close())
	v := pgbranch.Prepare(s.t.Context(), conn, b.Name, pgbranch.PrepareOptions{})
	s.must(v.Err)
	s.votes = append(s.votes, txn.BranchVote{Branch: b.Branch, Vote: v.Vote, Evidence: v.Evidence,
		Preparing: time.Millisecond})
	return b.Name.String()
}

// finish sends the votes, and waits until the transaction needs an operator.
func (s *scene) finish() {
	_, err := s.client.Commit(s.t.Context(), txn.CommitRequest{ID: s.begun.ID, Votes: s.votes})
	s.must(err)
	s.awaitHeuristic()
}

func (s *scene) awaitHeuristic() {
	clitest.Eventually(s.t, "the transaction is heuristic", func() bool {
		d, err := s.client.Details(s.t.Context(), s.begun.ID)
		return err == nil && d.State == txn.StateHeuristic
	})
}

// show returns the output of tx show, and the queries in it by their resources.
func (s *scene) show(said ...string) (string, map[string]string) {
	s.t.Helper()
	r := clitest.Run(s.t, "tx", "show", s.begun.ID.String()).Want(s.t, exit.Failure, said...)
	queries := map[string]string{}
	for _, m := range regexp.MustCompile(`(?s)query to run at (\w+):\n\n(.*?)\n\n`).
		FindAllStringSubmatch(r.Out, -1) {
		queries[m[1]] = m[2]
	}
	return r.Out, queries
}

func (s *scene) wantRows(dsn, query string, want ...string) {
	s.t.Helper()
	slices.Sort(want)
	if got := s.query(dsn, query); !slices.Equal(got, want) {
		s.t.Errorf("found:\n%s\nwant:\n%s\nby:\n%s", strings.Join(got, "\n"),
			strings.Join(want, "\n"), query)
	}
}

// page returns the console's page of a transaction.
func (s *scene) page(id string) string {
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.Get("http://" + s.server.HTTP + "/console/transactions/" + id)
	s.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	s.must(err)
	return string(body)
}

func newDatabase(t *testing.T, srv *pghost.Server, name string) string {
	testdb.Exec(t, srv, "postgres", "DROP DATABASE IF EXISTS "+name+" WITH (FORCE)",
		"CREATE DATABASE "+name)
	testdb.Exec(t, srv, name, shopSchema)
	return srv.DSN(name)
}

// TestPrintedQueryFindsTheCommittedHalf: an operator has rolled one branch back by hand. Only the
// server with commit timestamps can find the row of a savepoint.
func TestPrintedQueryFindsTheCommittedHalf(t *testing.T) {
	second := testdb.StartPostgres(t, pghost.Config{Name: "stamped",
		Settings: map[string]string{"track_commit_timestamp": "on"}})
	testdb.Exec(t, second, "postgres", "CREATE ROLE reader LOGIN")
	plain, stamped := newDatabase(t, bank, "plain"), newDatabase(t, second, "stamped")
	lost := newDatabase(t, second, "lost")
	s := newScene(t, "plain="+plain, "stamped="+stamped, "lost="+lost)
	s.start()
	s.begin("plain", "stamped", "lost")
	s.prepare(plain, shopWork)
	s.prepare(stamped, shopWork)
	s.query(lost, "ROLLBACK PREPARED '"+s.prepare(lost, shopWork)+"'")
	s.finish()
	for _, dsn := range []string{plain, stamped} {
		s.query(dsn, "UPDATE acct SET t = 'later' WHERE id = 2; INSERT INTO acct VALUES (9)")
	}
	const secret, savepoint = `public.secret {"id":7}`, `public.acct {"id":8,"t":"savepoint"}`
	rows := slices.Clip([]string{`public.acct {"id":1,"t":"<&\u0001é"}`,
		`public.child {"id":5,"t":"child"}`, `"Odd %s"."it's" {"id":6}`})
	check := func(said ...string) map[string]string {
		t.Helper()
		for _, v := range s.votes {
			said = append(said, fmt.Sprintf("transaction number  %d\n", v.Evidence.XID))
		}
		out, queries := s.show(append(said, "order 42", "cannot find deleted rows")...)
		if len(queries) != 2 {
			t.Fatal(out)
		}
		s.wantRows(plain, queries["plain"], append(rows, secret)...)
		s.wantRows(stamped, queries["stamped"], append(rows, secret, savepoint)...)
		return queries
	}
	queries := check("prepared            2", "end seen            2", "begun 2")
	const denied = " not searched: no right to read all rows"
	s.wantRows(clitest.URLAs(second, "reader", "stamped"), queries["stamped"],
		append(rows, savepoint, "public.secret"+denied, "public.own"+denied)...)
	for dsn, query := range map[string]string{lost: queries["stamped"], stamped: queries["plain"]} {
		if got := s.query(dsn, query); len(got) == 0 || slices.ContainsFunc(got,
			func(row string) bool { return !strings.HasSuffix(row, "wrong database") }) {
			t.Errorf("at another database: %q", got)
		}
	}
	s.start()
	s.awaitHeuristic()
	check("prepared            not known", "recovered 2", "original times are lost")
	s.wantSameElsewhere(queries["plain"])
	clitest.Run(t, "tx", "forget", s.begun.ID.String(), "--reason", "repaired").Want(t, exit.OK)
	s.start()
	check("CLOSED")
}

// wantSameElsewhere looks for the query of the first branch in the JSON and in the console.
func (s *scene) wantSameElsewhere(query string) {
	var answer struct {
		Diagnosis struct {
			Facts []struct {
				Query    string
				Evidence struct{ XID string }
			}
		}
	}
	out := clitest.Run(s.t, "tx", "show", s.begun.ID.String(), "-o", "json").Out
	s.must(json.Unmarshal([]byte(out), &answer))
	if f := answer.Diagnosis.Facts; len(f) != len(s.votes) || f[0].Query != query ||
		f[0].Evidence.XID != fmt.Sprint(s.votes[0].Evidence.XID) {
		s.t.Error(out)
	}
	if page := s.page(s.begun.ID.String()); !strings.Contains(html.UnescapeString(page), query) {
		s.t.Error(page)
	}
}

// TestNumberOfABranchCommittedByHandSurvivesARestart: a rollback has no record with evidence.
func TestNumberOfABranchCommittedByHandSurvivesARestart(t *testing.T) {
	a, b := newDatabase(t, bank, "by_hand"), newDatabase(t, bank, "refusing")
	s := newScene(t, "a="+a, "b="+b)
	s.start()
	s.begin("a", "b")
	s.query(a, "COMMIT PREPARED '"+s.prepare(a, "INSERT INTO secret VALUES (1)")+"'")
	s.votes = append(s.votes, txn.BranchVote{Branch: 2, Vote: txn.VoteNo})
	s.finish()
	s.start()
	s.awaitHeuristic()
	_, queries := s.show("A rollback has no record in the log")
	s.wantRows(a, queries["a"], `public.secret {"id":1}`)
}

func TestFactsOfMariaDBNameItsSession(t *testing.T) {
	c, err := mysql.ParseDSN(stock.DSN("", ""))
	if err != nil {
		t.Fatal(err)
	}
	where := "@/stock?socket=" + url.QueryEscape(c.Addr)
	clitest.Run(t, "schema", "--apply", "--user", "gavel@localhost", "--resource",
		"stock=mysql://root"+where).Want(t, exit.OK)
	lost := newDatabase(t, bank, "lost")
	s := newScene(t, "lost="+lost, "stock=mysql://gavel"+where)
	s.start()
	s.begin("lost", "stock")
	s.query(lost, "ROLLBACK PREPARED '"+s.prepare(lost, shopWork)+"'")
	db := open(t, "mysql", stock.DSN("root", "stock"))
	conn, err := db.Conn(t.Context())
	s.must(err)
	b, err := xabranch.Begin(t.Context(), conn, s.begun.Branches[1].Name, xabranch.BeginOptions{})
	s.must(err)
	_, err = b.Exec(t.Context(), "INSERT INTO other VALUES (1)")
	s.must(err)
	v := b.Prepare(t.Context(), xabranch.PrepareOptions{})
	s.votes = append(s.votes, txn.BranchVote{Branch: 2, Vote: v.Vote, Evidence: v.Evidence})
	s.finish()
	_, queries := s.show("do not show which transaction wrote a row")
	var database, user, session, made string
	s.must(db.QueryRowContext(t.Context(), queries["stock"]).
		Scan(&database, &user, &session, &made))
	if database != "stock" || !strings.HasPrefix(user, "root") {
		t.Errorf("database %s, user %s", database, user)
	}
}

func TestTimelineOfAFailedExecHasTheFailingDatabase(t *testing.T) {
	a, b := newDatabase(t, bank, "exec_a"), newDatabase(t, bank, "exec_b")
	s := newScene(t, "a="+a, "b="+b)
	testdb.Exec(t, bank, "postgres", "DROP ROLE IF EXISTS app", "CREATE ROLE app LOGIN")
	t.Setenv("A", clitest.URLAs(bank, "app", "exec_a"))
	t.Setenv("B", clitest.URLAs(bank, "app", "exec_b"))
	s.args = append(s.args, "--execute", "a=env:A", "--execute", "b=env:B")
	s.start()
	s.begin("a", "b")
	_, err := s.client.Rollback(t.Context(), s.begun.ID, "both resources are registered")
	s.must(err)
	r := clitest.Run(t, "exec", "a", "SELECT 1", "b", "SELECT 1/0").
		Want(t, exit.Aborted, "division by zero")
	id := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`).FindString(r.Out + r.Err)
	out := clitest.Run(t, "tx", "show", id).Out
	if !regexp.MustCompile(`\n  a  .+\n  b +\|x+ work \S+ x+\|\n`).MatchString(out) {
		t.Error(out)
	}
	if page := s.page(id); !strings.Contains(page, `"step failed"><title>work at b: `) {
		t.Error(page)
	}
}
