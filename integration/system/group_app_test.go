//go:build integration || soak

package system

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/txn"
)

type appConfig struct {
	Coordinator string
	Banks       [2]string
}

// stop names a moment of a transaction: before or after the nth exchange with a peer.
type stop struct {
	Peer    string
	N       int
	IsAfter bool
}

func (s stop) String() string {
	return fmt.Sprintf("%s %s %d", map[bool]string{false: "before", true: "after"}[s.IsAfter],
		s.Peer, s.N)
}

// app is a process that runs one group, and can wait in the middle of it.
type app struct {
	client *client.Client
	dbs    []*pgxtx.DB

	mu        sync.Mutex
	stop      stop
	exchanges map[string]int
	// isFull is closed when all members wait, and resumed when the stop is over.
	isFull, resumed chan struct{}
	// hasStopped receives false if the group has ended without a stop.
	hasStopped chan bool
}

func setUpApp(ctx context.Context, host *apphost.App, cfg appConfig) error {
	a := &app{resumed: make(chan struct{}), hasStopped: make(chan bool, 2)}
	conn, err := remote.Dial(cfg.Coordinator, remote.WithPatience(time.Minute))
	if err != nil {
		return err
	}
	a.client = client.New(stoppingDecider{conn, a}, client.AskFor(groupTimeout))
	for i, dsn := range cfg.Banks {
		config, err := pgxpool.ParseConfig(dsn)
		if err != nil {
			return err
		}
		var isDialed atomic.Bool
		dialPatiently := config.ConnConfig.DialFunc
		config.MaxConns = 1
		config.ConnConfig.DialFunc = func(ctx context.Context, nw, addr string) (net.Conn, error) {
			c, err := dialPatiently(ctx, nw, addr)
			if err != nil || isDialed.Swap(true) {
				return c, err
			}
			return &stoppingConn{Conn: c, app: a, peer: bankNames[i]}, nil
		}
		pool, err := pgxpool.NewWithConfig(ctx, config)
		if err != nil {
			return err
		}
		a.dbs = append(a.dbs, pgxtx.New(bankNames[i], pool))
	}
	apphost.Handle(host, "run", a.run)
	apphost.Handle(host, "await", func(context.Context, any) (bool, error) {
		return <-a.hasStopped, nil
	})
	apphost.Handle(host, "resume", func(context.Context, any) (any, error) {
		close(a.resumed)
		return nil, nil
	})
	return nil
}

// pass is called before and after each exchange.
func (a *app) pass(peer string, isAfter bool) {
	a.mu.Lock()
	isArmed, isFull := a.exchanges != nil, a.isFull
	if isArmed && !isAfter {
		a.exchanges[peer]++
	}
	isStop := isArmed && a.stop == stop{peer, a.exchanges[peer], isAfter}
	a.mu.Unlock()
	if isArmed {
		<-isFull
	}
	if isStop {
		a.hasStopped <- true
		<-a.resumed
	}
}

type stoppingConn struct {
	net.Conn
	app     *app
	peer    string
	hasSent atomic.Bool
}

func (c *stoppingConn) Write(b []byte) (int, error) {
	c.app.pass(c.peer, false)
	c.hasSent.Store(true)
	return c.Conn.Write(b)
}

func (c *stoppingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.hasSent.Swap(false) {
		c.app.pass(c.peer, true)
	}
	return n, err
}

type stoppingDecider struct {
	*remote.Client
	app *app
}

func (d stoppingDecider) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	d.app.pass("coordinator", false)
	defer d.app.pass("coordinator", true)
	return d.Client.Begin(ctx, r)
}

func (d stoppingDecider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	d.app.pass("coordinator", false)
	defer d.app.pass("coordinator", true)
	return d.Client.Commit(ctx, r)
}

// members is how many a run has. Those from firstFaulty on fail, at one database or the other.
const members, firstFaulty = 8, 4

func (a *app) newMember(n int, prefix string) *pgxtx.Member {
	var m pgxtx.Member
	for _, db := range a.dbs {
		m.QueueExactly(db, 1, `INSERT INTO ledger VALUES ($1)`, fmt.Sprint(prefix, n))
	}
	switch {
	case n < firstFaulty:
		m.QueueExactly(a.dbs[0], 1, `UPDATE acct SET bal = bal + $1 WHERE id = $2`, 0, 0)
	case n%2 == 0:
		m.QueueExactly(a.dbs[0], 1, `UPDATE acct SET bal = bal + $1 WHERE id = $2`, 999, 0)
	default:
		m.QueueExactly(a.dbs[1], 1, `UPDATE acct SET bal = bal + $1 WHERE id = $2`, 0, -1)
	}
	return &m
}

// run returns the answer to each member. Their names in the ledgers begin with "m".
func (a *app) run(ctx context.Context, at stop) (map[string]string, error) {
	defer func() { a.hasStopped <- false }()
	// Without the queued path, the first member waits for the others too.
	g := pgxtx.NewGroup(a.client, a.dbs, pgxtx.GroupConfig{Timeout: groupTimeout,
		MaxWaiting: members - 1, Setup: map[string]string{bankNames[0]: ""}})
	// This one prepares the statements.
	if err := g.Do(ctx, a.newMember(members-1, "m")); !errors.Is(err, pgxtx.ErrRows) {
		return nil, err
	}
	a.mu.Lock()
	a.stop, a.exchanges, a.isFull = at, map[string]int{}, make(chan struct{})
	a.mu.Unlock()
	answers := map[string]string{}
	var callers sync.WaitGroup
	for n := range members {
		callers.Go(func() {
			err := g.Do(ctx, a.newMember(n, "m"))
			if errors.Is(err, pgxtx.ErrGroupFull) {
				close(a.isFull)
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			answers[fmt.Sprint("m", n)] = describeAnswer(err)
		})
	}
	callers.Wait()
	return answers, nil
}

func describeAnswer(err error) string {
	_, isAborted := errors.AsType[*client.AbortedError](err)
	switch {
	case err == nil:
		return "committed"
	case isAborted, errors.Is(err, pgxtx.ErrGroupFull):
		return "rolled back"
	}
	return err.Error()
}
