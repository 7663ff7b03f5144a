package main

import (
	"bufio"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/txn"
)

// goWorker makes transfers with the Go SDK. Its connections close when the process exits.
type goWorker struct {
	client  *client.Client
	banks   [2]addFunc
	options []client.Option
	// If isPlain is set, the worker uses only pools.
	isPlain bool
	pools   []*pgxpool.Pool
}

const addSQL = "UPDATE acct SET bal = bal + $1 WHERE id = $2"

// addFunc adds an amount to an account of one database.
type addFunc func(ctx context.Context, account, amount int) error

func serveGoWorker(ctx context.Context, lineName string, in io.Reader, out io.Writer) error {
	retries, err := strconv.Atoi(cmp.Or(os.Getenv("WORKER_RETRIES"), "0"))
	if err != nil {
		return err
	}
	w := goWorker{options: []client.Option{client.Retry(retries)}, isPlain: lineName == goPlain}
	if lineName == goDecided {
		w.options = append(w.options, client.Ack(txn.AckDecided))
	}
	var running sync.WaitGroup
	defer running.Wait()
	commands := bufio.NewScanner(in)
	for commands.Scan() {
		verb, args, _ := strings.Cut(commands.Text(), " ")
		if verb == "start" {
			var id, account, databases int
			if _, err := fmt.Sscan(args, &id, &account, &databases); err != nil {
				return err
			}
			running.Go(func() {
				fmt.Fprintln(out, "=", id, formatOutcome(w.transfer(ctx, account, databases)))
			})
			continue
		}
		handle := w.runCallers
		if verb == "connect" {
			handle = w.connect
		}
		answer, err := handle(ctx, args)
		if err != nil {
			return err
		}
		fmt.Fprintln(out, "=", answer)
	}
	return commands.Err()
}

func formatOutcome(err error) string {
	if err == nil {
		return string(committed)
	}
	o := unknown
	if txn.ReasonOf(err) == txn.ReasonNotReady {
		o = unavailable
	} else if _, ok := errors.AsType[*client.AbortedError](err); ok {
		o = rolledBack
	}
	return fmt.Sprintf("%s %q", o, err)
}

func (w *goWorker) connect(ctx context.Context, args string) (string, error) {
	var urls [2]string
	var grpc, http, second string
	var size int
	if _, err := fmt.Sscan(args, &urls[0], &urls[1], &grpc, &http, &size, &second); err != nil {
		return "", err
	}
	w.pools = nil // A second call has the addresses of another route.
	for i, name := range []string{"bank_a", second} {
		open := openMySQL
		if strings.HasPrefix(urls[i], "postgresql:") {
			open = w.openPostgres
		}
		add, err := open(ctx, name, urls[i], size)
		if err != nil {
			return "", err
		}
		w.banks[i] = add
	}
	if w.isPlain {
		return "ok", nil
	}
	conn, err := remote.Dial(grpc)
	if err != nil {
		return "", err
	}
	w.client = client.New(conn, w.options...)
	return "ok", nil
}

func (w *goWorker) openPostgres(
	ctx context.Context, name, address string, size int,
) (addFunc, error) {
	pool, err := pgxpool.New(ctx, fmt.Sprint(address, "&pool_max_conns=", size))
	if err != nil {
		return nil, err
	}
	w.pools = append(w.pools, pool)
	db := pgxtx.New(name, pool)
	return func(ctx context.Context, account, amount int) error {
		_, err := db.Exec(ctx, addSQL, amount, account)
		return err
	}, nil
}

func openMySQL(_ context.Context, name, address string, size int) (addFunc, error) {
	at, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	// Both JDBC drivers also insert the arguments in the client.
	pool, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s?interpolateParams=true",
		at.Query().Get("user"), at.Host, at.Path))
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(size)
	pool.SetMaxIdleConns(size)
	db := sqltx.NewMySQL(name, pool)
	return func(ctx context.Context, account, amount int) error {
		_, err := db.ExecContext(ctx, "UPDATE acct SET bal = bal + ? WHERE id = ?", amount, account)
		return err
	}, nil
}

func (w *goWorker) runCallers(ctx context.Context, args string) (string, error) {
	var callers, databases int
	var seconds float64
	if _, err := fmt.Sscan(args, &callers, &seconds, &databases); err != nil {
		return "", err
	}
	var transfers atomic.Int64
	var group errgroup.Group
	start := time.Now()
	for caller := range callers {
		group.Go(func() error {
			for {
				account := caller*accountsPerCaller + 2*rand.IntN(accountsPerCaller/2)
				if strings.HasSuffix(args, " hot") {
					account = 0
				}
				if err := w.transfer(ctx, account, databases); err != nil {
					return err
				}
				transfers.Add(1)
				if time.Since(start).Seconds() >= seconds {
					return nil
				}
			}
		})
	}
	err := group.Wait()
	return fmt.Sprint(transfers.Load(), time.Since(start).Seconds()), err
}

func (w *goWorker) transfer(ctx context.Context, account, databases int) error {
	if w.isPlain {
		return w.transferPlainly(ctx, account)
	}
	return w.client.InTx(ctx, func(ctx context.Context) error {
		if err := w.banks[0](ctx, account, -1); err != nil {
			return err
		}
		return w.banks[databases-1](ctx, account+1, 1)
	})
}

// transferPlainly commits a local transaction in each database, so it is not atomic.
func (w *goWorker) transferPlainly(ctx context.Context, account int) error {
	return pgx.BeginFunc(ctx, w.pools[0], func(first pgx.Tx) error {
		if _, err := first.Exec(ctx, addSQL, -1, account); err != nil {
			return err
		}
		return pgx.BeginFunc(ctx, w.pools[1], func(second pgx.Tx) error {
			_, err := second.Exec(ctx, addSQL, 1, account+1)
			return err
		})
	})
}
