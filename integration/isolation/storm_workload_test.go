//go:build integration || soak

package isolation_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// A list is either an array in one row, or one row for each value. Only predicate locks protect the
// second kind, which has no unique index. The filler rows spread the lists over many index pages.
//
// run_op appends a value to a list. For the value 0, it returns the list as JSON instead.
const stormSchema = `CREATE TABLE arrays (key int, name text, vals int[],
		PRIMARY KEY (key, name) WITH (fillfactor = 10));
	CREATE TABLE entries (key int, name text, place int, value int);
	CREATE INDEX ON entries (key) WITH (fillfactor = 10);
	INSERT INTO arrays SELECT generate_series(-2147483647, 2147483647, 400000), '';
	INSERT INTO entries SELECT key, name FROM arrays; ANALYZE;
	CREATE FUNCTION run_op(text, int) RETURNS text LANGUAGE plpgsql AS $$
	DECLARE seen int[];
	BEGIN
		IF $1 LIKE '%array%' AND $2 = 0 THEN
			SELECT vals INTO seen FROM arrays WHERE key = hashtext($1) AND name = $1;
		ELSIF $1 LIKE '%array%' THEN
			INSERT INTO arrays VALUES (hashtext($1), $1, ARRAY[$2])
				ON CONFLICT (key, name) DO UPDATE SET vals = arrays.vals || $2;
		ELSIF $2 = 0 THEN
			SELECT array_agg(value ORDER BY place) INTO seen FROM entries
				WHERE key = hashtext($1) AND name = $1;
		ELSE
			INSERT INTO entries SELECT hashtext($1), $1, count(*), $2 FROM entries
				WHERE key = hashtext($1) AND name = $1;
		END IF;
		RETURN to_json(coalesce(seen, '{}'));
	END $$`

const (
	// stormTimeout limits how long the prepared branches of a killed process block the others.
	stormTimeout = 2 * time.Second
	// attemptsPerList keeps the lists short: all lists are replaced after that many attempts each.
	attemptsPerList = 5
	// hotShare of the transactions use only hotLists lists. A cycle needs two conflicts among the
	// same transactions, and a uniform choice of lists would rarely cause both.
	hotShare, hotLists = 0.25, 8
)

// stormClient is one kind of appender.
type stormClient struct {
	name    string
	command []string
	// workers is the number of concurrent transactions.
	workers int
	// namedShare is the share of the transactions that name their databases.
	namedShare   float64
	usesWatchers bool

	process *testproc.Process
	starts  int
	commits atomic.Int64
}

// stormAttempt is a transaction with its request and its last report.
type stormAttempt struct {
	cycles.Txn
	client  *stormClient
	request appenderRequest
	report  appenderReport
}

func (s *storm) newAppenderConfig(c *stormClient) appenderConfig {
	conf := appenderConfig{DSNs: map[string]string{}, JDBC: map[string]string{},
		TimeoutMillis: stormTimeout.Milliseconds(), UsesWatchers: c.usesWatchers,
		UsesDatabaseSQL: c.starts%2 == 1}
	conf.GRPC, conf.HTTP = s.GRPC(), s.URL()
	for _, d := range s.Databases {
		conf.DSNs[d.Name], conf.JDBC[d.Name] = d.AppURL(), languages.JDBC(s.t, d.AppURL())
	}
	return conf
}

// startAppender starts the client's process, and workers that end with that process.
func (s *storm) startAppender(c *stormClient) {
	conf, errConf := json.Marshal(s.newAppenderConfig(c))
	cmd := testproc.Command([]string{appenderVariable + "=" + string(conf)}, c.command...)
	requests, errInput := cmd.StdinPipe()
	output, stdout, err := os.Pipe()
	if err := errors.Join(errConf, errInput, err); err != nil {
		s.t.Fatal(err)
	}
	defer stdout.Close()
	cmd.Stdout = stdout
	c.process = testproc.Start(s.t, cmd)
	c.starts++
	reports := make([]chan appenderReport, c.workers)
	for i := range reports {
		reports[i] = make(chan appenderReport)
		s.goroutines.Go(func() {
			for s.runAttempt(s.drawAttempt(c, i), requests, reports[i]) {
			}
		})
	}
	s.goroutines.Go(func() { s.routeReports(output, reports) })
}

func (s *storm) killAppender(c *stormClient) {
	if c.process.Ended() {
		s.t.Errorf("the appender of %s has ended: %s", c.name, c.process.Tail())
	}
	c.process.Kill()
}

func (s *storm) routeReports(output io.ReadCloser, workers []chan appenderReport) {
	defer output.Close()
	for _, reports := range workers {
		defer close(reports)
	}
	for lines := json.NewDecoder(output); ; {
		var r appenderReport
		if err := lines.Decode(&r); err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
				s.t.Errorf("report of an appender: %v", err)
			}
			return
		}
		workers[r.Worker] <- r
	}
}

// runAttempt records an attempt, and reports whether the appender still runs.
func (s *storm) runAttempt(a *stormAttempt, requests io.Writer, in <-chan appenderReport) bool {
	if json.NewEncoder(requests).Encode(a.request) != nil {
		return false // killAppender reports an unexpected end.
	}
	for a.report = <-in; a.report.State == "committing"; a.report = <-in {
		for i, result := range a.report.Results {
			if err := json.Unmarshal([]byte(result), &a.Ops[i].Seen); err != nil {
				s.t.Errorf("%s: %v", a.Name, err)
			}
		}
	}
	s.mu.Lock()
	s.attempts = append(s.attempts, a)
	s.mu.Unlock()
	switch a.report.State {
	case "":
		a.report.State = "killed"
		return false
	case "committed":
		a.Outcome = cycles.Committed
		s.commits.Add(1)
		a.client.commits.Add(1)
		return true
	case "aborted":
		a.Outcome = cycles.Aborted
	case "in doubt":
	default:
		s.t.Errorf("%s: %s", a.Name, a.report.Error)
	}
	if a.report.SQLState != txn.SerializationFailure {
		pause.For(s.t.Context(), 50*time.Millisecond) // A server needs the CPU to start.
	}
	return true
}

func (s *storm) drawAttempt(c *stormClient, worker int) *stormAttempt {
	id := int(s.lastID.Add(1))
	r := rand.New(rand.NewPCG(testmain.Seed(), uint64(id)))
	a := &stormAttempt{client: c,
		Txn:     cycles.Txn{Name: fmt.Sprintf("T%d(%s)", id, c.name), Ops: s.drawOps(r, id)},
		request: appenderRequest{Worker: worker, Plan: allPlans[r.IntN(len(allPlans))]}}
	for _, op := range a.Ops {
		a.request.Calls = append(a.request.Calls,
			appenderCall{"bank_" + op.List[:1], op.List, op.Value})
	}
	a.request.ReadOnly = !a.isWriter() && r.IntN(2) == 0
	if r.Float64() < c.namedShare {
		a.request.Databases = a.listUsedDatabases()
		if r.IntN(4) == 0 {
			a.request.Databases = []string{"bank_b", "bank_a"} // One of them may stay unused.
		}
	}
	return a
}

// drawOps returns up to two appends, in an order that cannot deadlock, and one to three reads.
func (s *storm) drawOps(r *rand.Rand, id int) (ops []cycles.Op) {
	first, step := 0, 1
	if r.Float64() < s.localShare {
		first, step = r.IntN(2), 2
	}
	count := s.activeLists / step
	if r.Float64() < hotShare {
		count = hotLists / step
	}
	name := func(n int) string {
		i := first + n*step
		return fmt.Sprintf("%s.%s%d_%d", databaseOf(i), []string{"array", "entries"}[i/2%2], i,
			id/(attemptsPerList*s.activeLists))
	}
	for _, i := range slices.Sorted(slices.Values(r.Perm(count)[:r.IntN(3)])) {
		ops = append(ops, cycles.Op{List: name(i), Value: id})
	}
	for range 1 + r.IntN(3) {
		ops = slices.Insert(ops, r.IntN(len(ops)+1),
			cycles.Op{List: name(r.IntN(count)), Read: true})
	}
	return ops
}

func (a *stormAttempt) isWriter() bool {
	return slices.ContainsFunc(a.Ops, func(op cycles.Op) bool { return !op.Read })
}

func (a *stormAttempt) listUsedDatabases() (names []string) {
	for _, call := range a.request.Calls {
		if !slices.Contains(names, call.Database) {
			names = append(names, call.Database)
		}
	}
	return names
}
