//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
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
	GRANT SELECT ON acct, child, own, "Odd %s"."it's" TO PUBLIC;
	GRANT INSERT ON "Odd %s"."it's" TO app`

const shopWork = `UPDATE acct SET t = E'<&\001é' WHERE id IN (1, 2); DELETE FROM acct WHERE id = 3;
	INSERT INTO child VALUES (5, 'child'); INSERT INTO "Odd %s"."it's" VALUES (6);
	INSERT INTO secret VALUES (7); SAVEPOINT s; INSERT INTO acct VALUES (8, 'savepoint')`

// queryRows runs SQL as it is, and returns all rows of all statements in order.
func queryRows(t *testing.T, dsn, sql string) (rows []string) {
	t.Helper()
	results, err := connectPostgres(t, dsn).Exec(t.Context(), sql).ReadAll()
	rig.Must(t, err)
	for _, r := range results {
		for _, row := range r.Rows {
			rows = append(rows, string(row[0])+" "+string(row[1]))
		}
	}
	slices.Sort(rows)
	return rows
}

// finishByHand ends the first branch as an operator would, and then sends the votes.
func finishByHand(
	t *testing.T, r *rig.Rig, s *clitest.Server, verb string, request txn.CommitRequest,
) {
	t.Helper()
	rig.Must(t, r.Databases[0].Exec(t.Context(),
		fmt.Sprintf("%s PREPARED '%s'", verb, txn.NameOf(request.ID, 1))))
	_, err := dialServer(t, s).Commit(t.Context(), request)
	rig.Must(t, err)
	awaitHeuristic(t, s, request.ID)
}

func awaitHeuristic(t *testing.T, s *clitest.Server, id txn.ID) {
	t.Helper()
	c := dialServer(t, s)
	testmain.Await(t, "the transaction is heuristic", func() bool {
		d, err := c.Details(t.Context(), id)
		return err == nil && d.State == txn.StateHeuristic
	})
}

func restartServer(t *testing.T, r *rig.Rig, s *clitest.Server) *clitest.Server {
	t.Helper()
	s.Stop(t).Want(t, exit.OK)
	return serveRig(t, r)
}

// showQueries returns the output of tx show, and the queries in it by their resources.
func showQueries(
	t *testing.T, s *clitest.Server, id txn.ID, said ...string,
) (string, map[string]string) {
	t.Helper()
	r := runAt(t, s, "tx", "show", id.String()).Want(t, exit.Failure, said...)
	queries := map[string]string{}
	for _, m := range regexp.MustCompile(`(?s)query to run at (\w+):\n\n(.*?)\n\n`).
		FindAllStringSubmatch(r.Out, -1) {
		queries[m[1]] = m[2]
	}
	return r.Out, queries
}

func wantRows(t *testing.T, dsn, query string, want ...string) {
	t.Helper()
	slices.Sort(want)
	if got := queryRows(t, dsn, query); !slices.Equal(got, want) {
		t.Errorf("found:\n%s\nwant:\n%s\nby:\n%s", strings.Join(got, "\n"),
			strings.Join(want, "\n"), query)
	}
}

// TestPrintedQueryFindsTheCommittedHalf: an operator has rolled one branch back by hand. Only the
// server with commit timestamps can find the row of a savepoint.
func TestPrintedQueryFindsTheCommittedHalf(t *testing.T) {
	t.Parallel()
	second := testdb.StartPostgres(t, pghost.Config{Name: "stamped",
		Settings: map[string]string{"track_commit_timestamp": "on"}})
	testdb.Exec(t, second, "postgres", "CREATE ROLE reader LOGIN")
	r := rig.New(t, rig.Config{Schema: []string{shopSchema}, Databases: []rig.DatabaseConfig{
		{Name: "lost", Server: second}, {Name: "plain"},
		{Name: "stamped", Database: "stamped", Server: second}}})
	lost, plain := r.Databases[0].AdminURL(), r.Databases[1].AdminURL()
	stamped := r.Databases[2].AdminURL()
	s := serveRig(t, r)
	request := prepareAtAll(t, r, dialServer(t, s), shopWork)
	id := request.ID
	finishByHand(t, r, s, "ROLLBACK", request)
	for _, dsn := range []string{plain, stamped} {
		queryRows(t, dsn, "UPDATE acct SET t = 'later' WHERE id = 2; INSERT INTO acct VALUES (9)")
	}
	const secret, savepoint = `public.secret {"id":7}`, `public.acct {"id":8,"t":"savepoint"}`
	rows := slices.Clip([]string{`public.acct {"id":1,"t":"<&\u0001é"}`,
		`public.child {"id":5,"t":"child"}`, `"Odd %s"."it's" {"id":6}`})
	check := func(said ...string) map[string]string {
		t.Helper()
		for _, v := range request.Votes {
			said = append(said, fmt.Sprintf("transaction number  %d\n", v.Evidence.XID))
		}
		out, queries := showQueries(t, s, id, append(said, "order 42",
			"cannot find deleted rows")...)
		if len(queries) != 2 {
			t.Fatal(out)
		}
		wantRows(t, plain, queries["plain"], append(rows, secret)...)
		wantRows(t, stamped, queries["stamped"], append(rows, secret, savepoint)...)
		return queries
	}
	queries := check("prepared            2", "end seen            2", "begun 2")
	const denied = " not searched: no right to read all rows"
	wantRows(t, clitest.URLAs(second, "reader", "stamped"), queries["stamped"],
		append(rows, savepoint, "public.secret"+denied, "public.own"+denied)...)
	for dsn, query := range map[string]string{lost: queries["stamped"], stamped: queries["plain"]} {
		if got := queryRows(t, dsn, query); len(got) == 0 || slices.ContainsFunc(got,
			func(row string) bool { return !strings.HasSuffix(row, "wrong database") }) {
			t.Errorf("at another database: %q", got)
		}
	}
	s = restartServer(t, r, s)
	awaitHeuristic(t, s, id)
	check("prepared            not known", "recovered 2", "original times are lost")
	wantSameElsewhere(t, s, request, queries["plain"])
	runAt(t, s, "tx", "forget", id.String(), "--reason", "repaired").Want(t, exit.OK)
	s = restartServer(t, r, s)
	check("CLOSED")
}

// wantSameElsewhere looks for the query of the second branch in the JSON and in the console.
func wantSameElsewhere(t *testing.T, s *clitest.Server, request txn.CommitRequest, query string) {
	t.Helper()
	id := request.ID
	var answer struct {
		Diagnosis struct {
			Facts []struct {
				Query    string
				Evidence struct{ XID string }
			}
		}
	}
	out := runAt(t, s, "tx", "show", id.String(), "-o", "json").Out
	rig.Must(t, json.Unmarshal([]byte(out), &answer))
	if f := answer.Diagnosis.Facts; len(f) != len(request.Votes) || f[1].Query != query ||
		f[1].Evidence.XID != fmt.Sprint(request.Votes[1].Evidence.XID) {
		t.Error(out)
	}
	page := getPage(t, s, "/console/transactions/"+id.String())
	if !strings.Contains(html.UnescapeString(page), query) {
		t.Error(page)
	}
}

// TestNumberOfABranchCommittedByHandSurvivesARestart: a rollback has no record with evidence.
func TestNumberOfABranchCommittedByHandSurvivesARestart(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{shopSchema}})
	s, a := serveRig(t, r), r.Databases[0]
	id := beginAtAll(t, r, dialServer(t, s)).ID
	finishByHand(t, r, s, "COMMIT", txn.CommitRequest{ID: id, Votes: []txn.BranchVote{
		prepareBranch(t, a, txn.NameOf(id, 1), "INSERT INTO secret VALUES (1)"),
		{Branch: 2, Vote: txn.VoteNo}}})
	s = restartServer(t, r, s)
	awaitHeuristic(t, s, id)
	_, queries := showQueries(t, s, id, "A rollback has no record in the log")
	wantRows(t, a.AdminURL(), queries[a.Name], `public.secret {"id":1}`)
}

func TestFactsOfMariaDBNameItsSession(t *testing.T) {
	t.Parallel()
	r := newMixedRig(t)
	s, stock := serveRig(t, r), r.Databases[1]
	request := prepareAtAll(t, r, dialServer(t, s), insertDone("half"))
	id := request.ID
	finishByHand(t, r, s, "ROLLBACK", request)
	_, queries := showQueries(t, s, id, "do not show which transaction wrote a row")
	var database, user, session, made string
	rig.Must(t, stock.AdminSQL.QueryRowContext(t.Context(), queries["stock"]).
		Scan(&database, &user, &session, &made))
	if database != stock.Database || !strings.HasPrefix(user, rig.AppRole) {
		t.Errorf("database %s, user %s", database, user)
	}
}

func TestTimelineOfAFailedExecHasTheFailingDatabase(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{Name: "a"}, {Name: "b"}}})
	s := serveRig(t, r, "--execute", "a="+r.Databases[0].FlagURL(rig.AppRole),
		"--execute", "b="+r.Databases[1].FlagURL(rig.AppRole))
	rig.Must(t, rig.AwaitResources(t.Context(), dialServer(t, s), r.Names()...))
	failed := runAt(t, s, "exec", "a", "SELECT 1", "b", "SELECT 1/0").
		Want(t, exit.Aborted, "division by zero")
	id := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`).FindString(failed.Out + failed.Err)
	out := runAt(t, s, "tx", "show", id).Out
	if !regexp.MustCompile(`\n  a  .+\n  b +\|x+ work \S+ x+\|\n`).MatchString(out) {
		t.Error(out)
	}
	page := getPage(t, s, "/console/transactions/"+id)
	if !strings.Contains(page, `"step failed"><title>work at b: `) {
		t.Error(page)
	}
}
