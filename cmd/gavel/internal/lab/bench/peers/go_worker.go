package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

// goWorker makes transfers with the Go SDK. Its connections close when the process exits.
type goWorker struct {
	client *client.Client
	dbs    [2]*pgxtx.DB
}

func serveGoWorker(ctx context.Context, in io.Reader, out io.Writer) error {
	var w goWorker
	commands := bufio.NewScanner(in)
	for commands.Scan() {
		verb, args, _ := strings.Cut(commands.Text(), " ")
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

func (w *goWorker) connect(ctx context.Context, args string) (string, error) {
	var urls [2]string
	var grpc, http, size string
	if _, err := fmt.Sscan(args, &urls[0], &urls[1], &grpc, &http, &size); err != nil {
		return "", err
	}
	for i, name := range []string{"bank_a", "bank_b"} {
		pool, err := pgxpool.New(ctx, urls[i]+"&pool_max_conns="+size)
		if err != nil {
			return "", err
		}
		w.dbs[i] = pgxtx.New(name, pool)
	}
	conn, err := remote.Dial(grpc)
	if err != nil {
		return "", err
	}
	w.client = client.New(conn)
	return "ok", nil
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
	const add = "UPDATE acct SET bal = bal + $1 WHERE id = $2"
	return w.client.InTx(ctx, func(ctx context.Context) error {
		if _, err := w.dbs[0].Exec(ctx, add, -1, account); err != nil {
			return err
		}
		_, err := w.dbs[databases-1].Exec(ctx, add, 1, account+1)
		return err
	})
}
