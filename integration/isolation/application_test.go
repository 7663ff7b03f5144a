//go:build integration || soak

package isolation_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// applicationVariable makes the test binary an application. It holds an applicationConfig as JSON.
const applicationVariable = "GAVEL_TEST_APPLICATION"

const (
	// applicationClients work at a time in each application.
	applicationClients = 6
	// pairs is the number of locks at bank_a. Each guards a counter at bank_b.
	pairs = 6

	guardSchema = `CREATE TABLE guard (id int PRIMARY KEY, uses bigint NOT NULL);
		INSERT INTO guard SELECT i, 0 FROM generate_series(0, 5) i`
	counterSchema = `CREATE TABLE counter (id int PRIMARY KEY, value bigint NOT NULL);
		INSERT INTO counter SELECT i, 0 FROM generate_series(0, 5) i;
		CREATE TABLE increment (id bigint NOT NULL, counter int NOT NULL)`
	incrementSQL = `WITH row AS (INSERT INTO increment VALUES ($1, $2))
		UPDATE counter SET value = $3 WHERE id = $2`
)

// guardSQL takes the lock of a pair.
func guardSQL(pair int) string {
	return [...]string{
		`UPDATE guard SET uses = uses + 1 WHERE id = $1`,
		`SELECT FROM guard WHERE id = $1 FOR UPDATE`,
		`SELECT pg_advisory_xact_lock($1)`,
	}[pair%3]
}

type applicationConfig struct {
	Number       int
	Level        client.Level
	Coordinators string
	DSNs         [2]string
}

// incrementReport is a line of an application's output.
type incrementReport struct {
	ID      int64
	Outcome cycles.Outcome
	// How chooses the options, by planOptions. Plan is the one that decided.
	How, Plan txn.Plan
	// Fault is an error that no kill explains.
	Fault string
}

// application increments counters until its input ends.
type application struct {
	client *client.Client
	dbs    [2]*pgxtx.DB

	mu  sync.Mutex
	out *json.Encoder
}

// runApplication returns the exit code of the process.
func runApplication() int {
	var conf applicationConfig
	err := json.Unmarshal([]byte(os.Getenv(applicationVariable)), &conf)
	if err == nil {
		err = conf.run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func (conf applicationConfig) run() error {
	conn, err := remote.Dial(conf.Coordinators)
	if err != nil {
		return err
	}
	defer conn.Close()
	a := &application{out: json.NewEncoder(os.Stdout),
		client: client.New(conn, client.GlobalIsolation(conf.Level))}
	for i, name := range []string{"bank_a", "bank_b"} {
		poolConf, err := pgxpool.ParseConfig(conf.DSNs[i])
		if err != nil {
			return err
		}
		poolConf.MaxConns = 2 * applicationClients
		pool, err := pgxpool.NewWithConfig(context.Background(), poolConf)
		if err != nil {
			return err
		}
		defer pool.Close()
		a.dbs[i] = pgxtx.New(name, pool)
	}
	running, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i := range applicationClients {
		clients.Go(func() { a.runClient(running, conf.Number*applicationClients+i) })
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	stop()
	clients.Wait()
	return err
}

// runClient finishes its last transaction after running has ended.
func (a *application) runClient(running context.Context, number int) {
	r := rand.New(rand.NewPCG(testmain.Seed(), uint64(number)))
	for n := 0; running.Err() == nil; n++ {
		report := incrementReport{ID: int64(number)<<32 | int64(n), How: allPlans[n%len(allPlans)]}
		var result txn.Result
		options := planOptions(report.How, a.dbs[r.IntN(2)].Resource())
		pair := r.IntN(pairs)
		err := a.client.InTx(context.WithoutCancel(running), func(ctx context.Context) error {
			return a.increment(ctx, report.ID, pair)
		}, append(options, client.Report(&result))...)
		_, isAborted := errors.AsType[*client.AbortedError](err)
		switch {
		case err == nil:
			report.Outcome, report.Plan = cycles.Committed, result.Plan
		case isAborted:
			report.Outcome = cycles.Aborted
		case !errors.Is(err, client.ErrInDoubt):
			report.Fault = err.Error()
		}
		a.mu.Lock()
		// The test notices a report that is missing: its row has no owner.
		_ = a.out.Encode(report)
		a.mu.Unlock()
		if err != nil {
			// A server is down, and needs the processor for its start.
			pause.For(running, 50*time.Millisecond)
		}
	}
}

func (a *application) increment(ctx context.Context, id int64, pair int) error {
	if _, err := a.dbs[0].Exec(ctx, guardSQL(pair), pair); err != nil {
		return err
	}
	var value int64
	err := a.dbs[1].QueryRow(ctx, `SELECT value FROM counter WHERE id = $1`, pair).Scan(&value)
	if err != nil {
		return err
	}
	_, err = a.dbs[1].Exec(ctx, incrementSQL, id, pair, value+1)
	return err
}
