//go:build integration || soak

package reads_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/integration/cycles"
	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// appenderVariable makes the test binary an appender. It holds an applicationConfig as JSON.
const appenderVariable = "GAVEL_TEST_APPENDER"

// A list is either an array in one row, or one row for each value. Only predicate locks protect the
// second kind, which has no unique index. The filler rows spread the lists over many index pages.
const (
	appenderSchema = `CREATE TABLE arrays (key int, name text, vals int8[],
			PRIMARY KEY (key, name) WITH (fillfactor = 10));
		CREATE TABLE entries (key int, name text, place int, value int8);
		CREATE INDEX ON entries (key) WITH (fillfactor = 10);
		INSERT INTO arrays SELECT generate_series(-2147483647, 2147483647, 400000), '';
		INSERT INTO entries SELECT key, name FROM arrays; ANALYZE`
	readArraySQL = `SELECT coalesce((SELECT to_json(vals) FROM arrays WHERE key = hashtext($1)
		AND name = $1), '[]')::text`
	appendArraySQL = `INSERT INTO arrays VALUES (hashtext($1), $1, ARRAY[$2::int8])
		ON CONFLICT (key, name) DO UPDATE SET vals = arrays.vals || excluded.vals RETURNING '[]'`
	readEntriesSQL = `SELECT coalesce(json_agg(value ORDER BY place), '[]')::text FROM entries
		WHERE key = hashtext($1) AND name = $1`
	appendEntrySQL = `INSERT INTO entries SELECT hashtext($1), $1, count(*), $2::int8 FROM entries
		WHERE key = hashtext($1) AND name = $1 RETURNING '[]'`

	appenderClients = 3
	// activeLists are in use at a time. They are replaced every second, which keeps them short.
	activeLists = 48
)

// appenderReport is a line of an appender's output. A transaction is reported before its commit,
// with an unknown outcome, and again after it.
type appenderReport struct {
	cycles.Txn
	// Fault is an error that no injected fault explains.
	Fault string
}

// appender runs random serializable transactions until it is killed.
type appender struct {
	client *client.Client
	// databases is nil if the client uses watchers.
	databases []client.ReadOption
	queryRow  [2]func(ctx context.Context, sql string, args ...any) pgx.Row
}

// runAppender returns only with an error. Every third process uses database/sql, and every other
// process uses watchers.
func runAppender() error {
	var conf applicationConfig
	if err := json.Unmarshal([]byte(os.Getenv(appenderVariable)), &conf); err != nil {
		return err
	}
	conn, err := remote.Dial(conf.Coordinators)
	if err != nil {
		return err
	}
	var decider client.Decider = conn
	usesWatchers := conf.Number%2 == 0
	if usesWatchers {
		decider = withoutIsolator(conn)
	}
	// The timeout limits how long the prepared branches of a killed process block the others.
	a := &appender{client: client.New(decider, client.GlobalIsolation(conf.Level),
		client.Timeout(2*time.Second))}
	for i, name := range []string{"bank_a", "bank_b"} {
		pool, err := pgxpool.New(context.Background(), conf.DSNs[i])
		if err != nil {
			return err
		}
		native := pgxtx.New(name, pool)
		var named client.ReadOption = native
		a.queryRow[i] = native.QueryRow
		if conf.Number%3 == 0 {
			db := sqltx.New(name, stdlib.OpenDBFromPool(pool), sqltx.PostgreSQL)
			a.queryRow[i] = func(ctx context.Context, sql string, args ...any) pgx.Row {
				return db.QueryRowContext(ctx, sql, args...)
			}
			named = db
		}
		if !usesWatchers {
			a.databases = append(a.databases, named)
		}
	}
	failed := make(chan error)
	for i := range appenderClients {
		go func() { failed <- a.runClient(conf.Number*appenderClients + i) }()
	}
	return <-failed
}

func (a *appender) runClient(number int) error {
	r, out := rand.New(rand.NewPCG(testmain.Seed(), uint64(number))), json.NewEncoder(os.Stdout)
	for id := number << 32; ; id++ {
		report := appenderReport{Txn: cycles.Txn{Name: fmt.Sprint("T", id), Ops: drawOps(r, id)}}
		options := planOptions(allPlans[r.IntN(len(allPlans))], "bank_a")
		isReader := !slices.ContainsFunc(report.Ops, func(op cycles.Op) bool { return !op.Read })
		if isReader && r.IntN(2) == 0 {
			options = append(options, client.ReadOnly())
		}
		if r.IntN(2) == 0 {
			options = append(options, client.GlobalIsolation(client.Serializable, a.databases...))
		}
		err := a.client.InTx(context.Background(), func(ctx context.Context) error {
			for i := range report.Ops {
				if err := a.runOp(ctx, &report.Ops[i]); err != nil {
					return err
				}
			}
			return out.Encode(report)
		}, options...)
		_, isAborted := errors.AsType[*client.AbortedError](err)
		switch {
		case err == nil:
			report.Outcome = cycles.Committed
		case isAborted:
			report.Outcome = cycles.Aborted
		case !errors.Is(err, client.ErrInDoubt):
			report.Fault = err.Error()
		}
		if err := out.Encode(report); err != nil {
			return err
		}
		if err != nil && !isConflict(err) {
			pause.For(context.Background(), 50*time.Millisecond) // A server needs the CPU to start.
		}
	}
}

// drawOps returns up to two appends, in an order that cannot deadlock, and one to three reads.
func drawOps(r *rand.Rand, value int) (ops []cycles.Op) {
	second := time.Now().Unix()
	name := func(i int) string {
		return fmt.Sprintf("%s.%s%d_%d", databaseOf(i), []string{"array", "entries"}[i/2%2], i,
			second)
	}
	for _, i := range slices.Sorted(slices.Values(r.Perm(activeLists)[:r.IntN(3)])) {
		ops = append(ops, cycles.Op{List: name(i), Value: value})
	}
	for range 1 + r.IntN(3) {
		ops = slices.Insert(ops, r.IntN(len(ops)+1),
			cycles.Op{List: name(r.IntN(activeLists)), Read: true})
	}
	return ops
}

func (a *appender) runOp(ctx context.Context, op *cycles.Op) error {
	sql, write, args := readEntriesSQL, appendEntrySQL, []any{op.List}
	if strings.Contains(op.List, "array") {
		sql, write = readArraySQL, appendArraySQL
	}
	if !op.Read {
		sql, args = write, append(args, op.Value)
	}
	var seen string
	if err := a.queryRow[op.List[0]-'a'](ctx, sql, args...).Scan(&seen); err != nil {
		return err
	}
	return json.Unmarshal([]byte(seen), &op.Seen)
}
