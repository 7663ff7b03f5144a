//go:build integration || soak

package isolation_test

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/txn"
)

// appenderVariable holds an appenderConfig as JSON. It makes the test binary an appender.
//
// An appender is a process, in any language, that reads an appenderRequest from each line of its
// input. It runs the requests concurrently, each as one attempt of a serializable transaction.
const appenderVariable = "GAVEL_TEST_APPENDER"

type appenderConfig struct {
	// GRPC and HTTP list the coordinators, with commas.
	GRPC, HTTP string
	// DSNs and JDBC have the address of each database.
	DSNs, JDBC    map[string]string
	TimeoutMillis int64
	// Only Go has these options.
	UsesWatchers, UsesDatabaseSQL bool
}

type appenderRequest struct {
	Worker int
	// Databases is empty for the form without names.
	Databases []string
	ReadOnly  bool
	Plan      txn.Plan
	Calls     []appenderCall
}

// appenderCall has the arguments of the SQL function run_op.
type appenderCall struct {
	Database, List string
	Value          int
}

// appenderReport is a line of an appender's output.
type appenderReport struct {
	Worker int
	// State is "committing" before the commit. A request's last report has "committed", "aborted",
	// "in doubt", or "fault" for an error that no injected fault explains.
	State string
	// Results has the result of each call if State is "committing".
	Results         []string
	SQLState, Error string
}

type appender struct {
	client    *client.Client
	databases map[string]client.ReadOption
}

// withoutIsolator hides the methods that version 0.4.0 lacks, so a client uses watchers.
func withoutIsolator(d client.Decider) client.Decider {
	return struct {
		client.Decider
		client.Rollbacker
		client.Snapshotter
	}{d, d.(client.Rollbacker), d.(client.Snapshotter)}
}

// runAppender returns only with an error.
func runAppender() error {
	var conf appenderConfig
	if err := json.Unmarshal([]byte(os.Getenv(appenderVariable)), &conf); err != nil {
		return err
	}
	conn, err := remote.Dial(conf.GRPC)
	if err != nil {
		return err
	}
	var decider client.Decider = conn
	if conf.UsesWatchers {
		decider = withoutIsolator(conn)
	}
	timeout := client.Timeout(time.Duration(conf.TimeoutMillis) * time.Millisecond)
	a := &appender{client.New(decider, timeout), map[string]client.ReadOption{}}
	for name, dsn := range conf.DSNs {
		pool, err := pgxpool.New(context.Background(), dsn)
		if err != nil {
			return err
		}
		if conf.UsesDatabaseSQL {
			a.databases[name] = sqltx.New(name, stdlib.OpenDBFromPool(pool), sqltx.PostgreSQL)
		} else {
			a.databases[name] = pgxtx.New(name, pool)
		}
	}
	for requests := json.NewDecoder(os.Stdin); ; {
		var r appenderRequest
		if err := requests.Decode(&r); err != nil {
			return err
		}
		go a.serveRequest(r)
	}
}

func (a *appender) serveRequest(r appenderRequest) {
	report := appenderReport{Worker: r.Worker, State: "committed"}
	if err := a.runTransaction(r); err != nil {
		report.State, report.Error = "fault", err.Error()
		if aborted, ok := errors.AsType[*client.AbortedError](err); ok {
			report.State, report.SQLState = "aborted", aborted.SQLState
		} else if errors.Is(err, client.ErrInDoubt) {
			report.State = "in doubt"
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(report); err != nil {
		log.Fatal(err)
	}
}

func (a *appender) runTransaction(r appenderRequest) error {
	var named []client.ReadOption
	for _, name := range r.Databases {
		named = append(named, a.databases[name])
	}
	options := append(planOptions(r.Plan, "bank_a"),
		client.GlobalIsolation(client.Serializable, named...))
	if r.ReadOnly {
		options = append(options, client.ReadOnly())
	}
	return a.client.InTx(context.Background(), func(ctx context.Context) error {
		results := make([]string, len(r.Calls))
		for i, call := range r.Calls {
			if err := a.queryRow(ctx, call).Scan(&results[i]); err != nil {
				return err
			}
		}
		return json.NewEncoder(os.Stdout).Encode(
			appenderReport{Worker: r.Worker, State: "committing", Results: results})
	}, options...)
}

func (a *appender) queryRow(ctx context.Context, call appenderCall) pgx.Row {
	const sql = "SELECT run_op($1, $2)"
	if db, ok := a.databases[call.Database].(*sqltx.DB); ok {
		return db.QueryRowContext(ctx, sql, call.List, call.Value)
	}
	return a.databases[call.Database].(*pgxtx.DB).QueryRow(ctx, sql, call.List, call.Value)
}
