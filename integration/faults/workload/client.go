// Package workload has the programs that the fault tests kill in addition to gavel: a client that
// makes transfers, and a service that takes part in them. They close nothing, because they are
// always killed.
package workload

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// TransferTimeout is short, because the branches of a killed client hold their locks that long.
	TransferTimeout = 600 * time.Millisecond
	// Stopped is the line that answers the command stop.
	Stopped = "stopped"

	callers = 4
)

// Config configures the client and the service.
type Config struct {
	Coordinator string
	// Databases has the application's DSN for each of the two databases.
	Databases []string
	// IsStorm makes odd transfers update the counters, and some callers cancel early.
	IsStorm bool
	// HasDelegate is true if the second database is MySQL or MariaDB with markers.
	HasDelegate bool
	// HasChosenDelegate is true if the operator has chosen the first database as the delegate.
	HasChosenDelegate bool

	// The other fields are set only for the ring. The first three are addresses.
	KV, ServiceGRPC, ServiceHTTP string
	ServiceDir                   string
	// HasOneFile keeps the service's journal in its data file.
	HasOneFile bool
	// DropsCommits makes the service acknowledge commits without applying them.
	DropsCommits bool
}

// application makes transfers and reports their events.
type application struct {
	config Config
	client *client.Client
	// output writes each line in one piece, so a killed client has reported all that it knew.
	output *log.Logger

	postgres []*pgxtx.DB
	mariaDB  *sqltx.DB
	kv       *kvtx.DB
}

// RunClient writes each rig.Event as a line of JSON. It reads these commands:
//
//	start N    make transfers, numbered from N
//	single N   make transfer N, with a timeout that does not expire
//	cancel     cancel the context of the last start or single
//	stop       let the running transfers finish, and write Stopped
func RunClient(ctx context.Context, config Config, in io.Reader, out io.Writer) error {
	a := &application{config: config, output: log.New(out, "", 0)}
	if err := a.connect(ctx); err != nil {
		return err
	}
	stop, cancel := func() {}, func() {}
	commands := bufio.NewScanner(in)
	for commands.Scan() {
		verb, argument, _ := strings.Cut(commands.Text(), " ")
		n, err := strconv.ParseInt(argument, 10, 64)
		switch {
		case (verb == "start" || verb == "single") && err == nil:
			stop, cancel = a.startTransfers(ctx, n, verb == "single")
		case verb == "cancel":
			cancel()
		case verb == "stop":
			stop()
			a.output.Print(Stopped)
		default:
			return fmt.Errorf("invalid command %q", commands.Text())
		}
	}
	return commands.Err()
}

func (a *application) startTransfers(
	ctx context.Context, first int64, isSingle bool,
) (stop, cancel func()) {
	ctx, cancel = context.WithCancel(ctx)
	if isSingle {
		var caller sync.WaitGroup
		// The event has the error.
		caller.Go(func() { _ = a.transfer(ctx, first, time.Minute) })
		return caller.Wait, cancel
	}
	return rig.Repeat(ctx, callers, func(call int64) error {
		return a.transfer(ctx, first+call, TransferTimeout)
	}).Stop, cancel
}

// ShortPauses makes a connection notice a restarted coordinator soon.
func ShortPauses() remote.Option {
	return remote.WithPauses(remote.Pauses{First: 5 * time.Millisecond,
		Most: 40 * time.Millisecond})
}

func (a *application) connect(ctx context.Context) error {
	conn, err := remote.Dial(a.config.Coordinator, ShortPauses())
	if err != nil {
		return err
	}
	a.client = client.New(conn)
	names := []string{rig.BankA, rig.BankB}
	if a.config.KV != "" {
		names = []string{PostgreSQL.String()}
		if err := a.connectRing(); err != nil {
			return err
		}
	}
	if a.config.HasDelegate {
		names = names[:1]
		if err := a.connectDelegate(); err != nil {
			return err
		}
	}
	for i, name := range names {
		pool, err := pgxpool.New(ctx, a.config.Databases[i])
		if err != nil {
			return err
		}
		a.postgres = append(a.postgres, pgxtx.New(name, pool))
	}
	return nil
}

func (a *application) transfer(ctx context.Context, n int64, timeout time.Duration) error {
	variant, work, isPlain := VariantOf(n), a.moveBetweenBanks, false
	if a.kv != nil {
		variant.Delegate, work, isPlain = "", a.moveInRing, SpecOf(n).IsPlain()
	} else if a.config.HasDelegate {
		variant.Plan, variant.Delegate, work = txn.PlanUnset, "", a.moveToDelegate
	} else if a.config.HasChosenDelegate {
		variant.Plan, variant.Delegate = txn.PlanUnset, ""
	} else if a.config.IsStorm && variant.CancelsEarly {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cancelAfter)
		defer cancel()
	}
	err := a.client.InTx(ctx, func(ctx context.Context) error {
		var id txn.ID
		err := work(ctx, n, rand.New(rand.NewPCG(uint64(n), 0)))
		if err == nil && !isPlain {
			id, err = client.IDFrom(ctx)
		}
		if err == nil {
			a.report(rig.Event{N: n, ID: id, At: rig.Now()})
		}
		return err
	}, client.Timeout(timeout), client.Name(fmt.Sprint("transfer ", n)), client.Ack(variant.Ack),
		client.Plan(variant.Plan), client.Delegate(variant.Delegate))
	a.report(rig.NewAnswerEvent(n, err))
	return err
}

// report panics after an error, because the audit would miss transfers.
func (a *application) report(e rig.Event) {
	line, err := json.Marshal(e)
	if err == nil {
		err = a.output.Output(0, string(line))
	}
	if err != nil {
		panic(err)
	}
}
