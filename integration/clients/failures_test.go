//go:build integration || soak

package clients

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// reportTotals has the sums of failure reports. Its keys are "local commits", "RESOURCE SQLSTATE"
// and "RESOURCE SQLSTATE begun".
type reportTotals map[string]int64

// reportRecorder is a gateway that adds up the failure reports which the coordinator accepts.
type reportRecorder struct {
	c      *trial
	mu     sync.Mutex
	totals reportTotals
}

// serve never answers a report, so a client that sends it again doubles the totals.
func (g *reportRecorder) serve(out http.ResponseWriter, r *http.Request) {
	if path.Base(r.URL.Path) != "ReportFailures" {
		g.c.serveGateway(out, r)
		return
	}
	body, err := io.ReadAll(r.Body)
	g.c.must(err)
	// The client may give up before a busy coordinator answers.
	r = r.WithContext(g.c.t.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	response := httptest.NewRecorder()
	if g.c.serveGateway(response, r); response.Code != http.StatusOK {
		g.c.errorf("the coordinator has refused the report %s: %s", body, response.Body)
	}
	g.addReport(body)
	panic(http.ErrAbortHandler)
}

func (g *reportRecorder) addReport(body []byte) {
	var report struct {
		LocalCommits json.Number
		Failures     []struct {
			Resource, SQLState string
			Count, Begun       json.Number
		}
	}
	g.c.must(json.Unmarshal(body, &report))
	g.mu.Lock()
	defer g.mu.Unlock()
	count := func(key string, number json.Number) {
		if n, err := number.Int64(); err == nil && n > 0 {
			g.totals[key] += n
		}
	}
	count("local commits", report.LocalCommits)
	for _, f := range report.Failures {
		// Drivers differ in their code for a broken connection.
		if f.SQLState == "" || f.SQLState == "57P01" || strings.HasPrefix(f.SQLState, "08") {
			f.SQLState = "lost"
		}
		count(f.Resource+" "+f.SQLState, f.Count)
		count(f.Resource+" "+f.SQLState+" begun", f.Begun)
	}
}

// expectTotals waits for the total of the last event, and then compares all totals.
func (g *reportRecorder) expectTotals(last string, want reportTotals) {
	var got reportTotals
	testmain.Poll(g.c.limit, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		got = maps.Clone(g.totals)
		return got[last] >= want[last]
	})
	if !maps.Equal(got, want) {
		g.c.errorf("the reports have %v, want %v", got, want)
	}
}

func refuseWith(at, sqlstate string) step { return sql(at, "SELECT refuse('"+sqlstate+"')") }

// failureReports: the client reports each transaction that a database's error has ended, once.
func failureReports(c *trial) {
	g := &reportRecorder{c: c, totals: reportTotals{}}
	c.useGateway(g.serve)
	fails := func(transactions ...step) {
		for _, tx := range transactions {
			c.expect(c.attemptOnly(tx), "a failing transaction", rolledBack...)
		}
	}
	debit, denied := c.update(bankA, -1), refuseWith(bankA, "42501")

	// These are not reported, and the commits before the first failure do not count.
	handled := ignore(nested(bankA, refuseWith(bankA, "23505")))
	c.expect(c.attemptOnly(single(debit, handled), single(c.conflictOnce(bankA)...).withRetries(1)),
		"a transaction that recovers", ok)
	fails(single(debit, fail), single(debit, handled, fail), transaction(debit, c.credit, fail))

	fails(single(denied), single(ignore(denied)), single(debit, nested(bankA, denied)),
		single(refuseWith(bankA, "40001")).withRetries(2), single(c.update(bankA, 200_000)))
	want := reportTotals{"bank_a 42501": 3, "bank_a 40001": 1, "bank_a P0001": 1}
	g.expectTotals("bank_a P0001", want)

	c.expect(c.attemptOnly(single(debit), single(debit)), "a commit after a lost report", ok)
	want["local commits"] = 2
	g.expectTotals("local commits", want)
	fails(single(sql(bankA, "SELECT pg_terminate_backend(pg_backend_pid())")))
	c.intercept("RollbackTransaction", func(x *exchange) {
		if x.request["reason"] != "bank_b failed with SQLSTATE 53100" {
			c.errorf("the rollback has the reason %q", x.request["reason"])
		}
	})
	fails(transaction(debit, refuseWith(bankB, "53100")))
	maps.Copy(want, reportTotals{"bank_a lost": 1, "bank_b 53100": 1, "bank_b 53100 begun": 1})
	g.expectTotals("bank_b 53100", want)

	// One PREPARE succeeds, and the other fails at a deferred constraint.
	c.stopIntercepting()
	fails(transaction(debit, c.update(bankB, 200_000)))
	maps.Copy(want, reportTotals{"bank_b P0001": 1, "bank_b P0001 begun": 1})
	g.expectTotals("bank_b P0001", want)

	if c.library.isIn("psycopg asyncpg django pg typeorm") {
		c.settings.Registered = true
		url := c.startService()
		fails(single(request(url, refuseWith(bankB, "40001"))),
			single(request(url, refuseWith(bankB, "42P01"))))
		maps.Copy(want, reportTotals{"bank_b 42P01": 1, "bank_b 42P01 begun": 1})
		g.expectTotals("bank_b 42P01", want)

		c.intercept("CommitTransaction", func(x *exchange) {
			c.errorf("the caller's own rollback was sent as votes: %v", x.request)
		})
		fails(single(request(url, c.credit), fail))
	}

	// The other drivers connect before the transaction, or wait for their pool's timeout.
	if c.library.isIn("asyncpg sqlalchemy-session django pg knex prisma") {
		c.settings.Registered = true
		c.settings.Databases[bankB] = dsn(c.startHangingUp(), bankB)
		fails(transaction(c.credit).over(bankB))
		want["bank_b lost"] = 1
		g.expectTotals("bank_b lost", want)
	}
}

// startHangingUp returns the address of a server that closes each connection at once.
func (w *world) startHangingUp() string {
	s := w.newServer(nil)
	s.Config.ConnState = func(conn net.Conn, _ http.ConnState) { _ = conn.Close() }
	s.Start()
	return s.Listener.Addr().String()
}
