//go:build integration || soak

package edges

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	roles  = "CREATE ROLE gavel LOGIN"
	logDir = "/log"
	// total is the sum of the balances at two banks.
	total = 2000
)

var server *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.Postgres(&server, pghost.Config{Name: "banks",
		Settings: map[string]string{"max_connections": "200"}}, roles),
		testdb.SharedGavel(&program))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bank is a database with one account.
type bank struct {
	*pgxtx.DB
	name, database, dsn string
	pool                *pgxpool.Pool
}

func newBank(t *testing.T, srv *pghost.Server, name string) *bank {
	t.Helper()
	schema := append(pgbranch.MarkerSchema("gavel"), pgbranch.FenceSchema("gavel")...)
	b := &bank{name: name, database: testdb.NewDatabase(t, srv, strings.Join(schema, ";"),
		"CREATE TABLE acct AS SELECT 1000 AS bal")}
	b.connect(t, srv)
	return b
}

// connect lets the application, and coordinators that start later, use a server.
func (b *bank) connect(t *testing.T, srv *pghost.Server) {
	t.Helper()
	b.dsn = srv.DSN(b.database)
	config, err := pgxpool.ParseConfig(b.dsn)
	must(t, err)
	config.MaxConns = 4
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	must(t, err)
	t.Cleanup(pool.Close)
	b.pool, b.DB = pool, pgxtx.New(b.name, pool)
}

func (b *bank) number(t *testing.T, sql string, args ...any) (n int) {
	t.Helper()
	must(t, b.pool.QueryRow(t.Context(), sql, args...).Scan(&n))
	return n
}

func (b *bank) balance(t *testing.T) int { return b.number(t, "SELECT bal FROM acct") }

func (b *bank) prepared(t *testing.T) int {
	return b.number(t, `SELECT count(*) FROM pg_prepared_xacts
		WHERE database = $1 AND gid NOT LIKE 'gavelprobe.%'`, b.database)
}

// awaitGone waits until the server has ended the sessions of a log.
func (b *bank) awaitGone(t *testing.T, log txn.LogID) {
	t.Helper()
	testmain.Await(t, "the sessions have ended", func() bool {
		return b.number(t, `SELECT count(*) FROM pg_stat_activity
			WHERE datname = $1 AND application_name LIKE $2`, b.database,
			"gavel/"+log.String()+"/%") == 0
	})
}

// conn returns a connection for statements by hand.
func (b *bank) conn(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), b.dsn)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// volume is the disk of a log.
type volume struct {
	*vfs.Mem
	log txn.LogID
}

func newVolume(t *testing.T) volume {
	t.Helper()
	id, err := txn.NewLogID()
	must(t, err)
	v := volume{vfs.NewMem(), id}
	must(t, txlog.Init(v.Mem, logDir, id, txlog.InitOptions{SegmentSize: testdb.SegmentSize}))
	return v
}

// snapshot copies the volume block by block.
func (v volume) snapshot() volume { return volume{v.KillClone(), v.log} }

// node is an application with an embedded coordinator.
type node struct {
	*coordinator.Coordinator
	app      *client.Client
	managers []participant.Resource
	lines    *testmain.Buffer
}

// start opens a coordinator, and returns when it has listed its banks.
func start(t *testing.T, v volume, banks []*bank, edits ...func(*coordinator.Config)) *node {
	t.Helper()
	n := open(t, v, banks, edits...)
	n.await(t, "the banks are listed", func(r coordinator.ResourceStatus) bool { return r.Up })
	return n
}

func open(t *testing.T, v volume, banks []*bank, edits ...func(*coordinator.Config)) *node {
	t.Helper()
	n := &node{lines: &testmain.Buffer{}}
	cfg := coordinator.Config{Dir: logDir, FS: v.Mem, SegmentSize: testdb.SegmentSize,
		SweepEvery: 50 * time.Millisecond, Grace: 50 * time.Millisecond, CallTimeout: time.Minute,
		Logger: slog.New(slog.NewTextHandler(n.lines, nil))}
	for _, b := range banks {
		r, err := postgres.New(postgres.Config{Name: b.name, DSN: b.dsn})
		must(t, err)
		n.managers = append(n.managers, r)
		cfg.Resources = append(cfg.Resources, coordinator.Resource{Name: b.name, Manager: r,
			AcceptForeign: true})
	}
	for _, edit := range edits {
		edit(&cfg)
	}
	var err error
	n.Coordinator, err = coordinator.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(n.kill)
	n.app = client.New(n.Coordinator, client.AskFor(time.Minute), client.Timeout(time.Minute))
	return n
}

// kill ends the coordinator and its sessions at once.
func (n *node) kill() {
	_ = n.Close() // A deposed coordinator returns why it has stopped.
	for _, r := range n.managers {
		_ = r.(participant.Closer).Close()
	}
}

// await waits until something holds for each resource.
func (n *node) await(t *testing.T, what string, holds func(coordinator.ResourceStatus) bool) {
	t.Helper()
	testmain.Await(t, what, func() bool {
		all, err := n.Resources(t.Context())
		must(t, err)
		for _, r := range all {
			if !holds(r) {
				return false
			}
		}
		return true
	})
}

// transfer moves 1 from a to b.
func (n *node) transfer(ctx context.Context, a, b *bank, opts ...client.Option) error {
	return n.app.InTx(ctx, func(ctx context.Context) error {
		if _, err := a.Exec(ctx, "UPDATE acct SET bal = bal - 1"); err != nil {
			return err
		}
		_, err := b.Exec(ctx, "UPDATE acct SET bal = bal + 1")
		return err
	}, opts...)
}

// audit reads two banks at one moment. A wrong sum is a failure of the test.
func (n *node) audit(t *testing.T, a, b *bank, opts ...client.ReadOption) error {
	return n.app.ReadTx(t.Context(), func(ctx context.Context) error {
		var x, y int
		if err := a.QueryRow(ctx, "SELECT bal FROM acct").Scan(&x); err != nil {
			return err
		}
		if err := b.QueryRow(ctx, "SELECT bal FROM acct").Scan(&y); err != nil {
			return err
		}
		if x+y != total {
			t.Errorf("a wrong sum: %d and %d", x, y)
		}
		return nil
	}, append(opts, a.DB, b.DB)...)
}

// prepareByHand begins a transfer, and prepares its branch at b.
func (n *node) prepareByHand(t *testing.T, a, b *bank) txn.Begun {
	t.Helper()
	begun, err := n.Begin(t.Context(), txn.BeginRequest{Resources: []string{a.name, b.name}})
	must(t, err)
	_, err = b.conn(t).Exec(t.Context(), fmt.Sprintf(
		"BEGIN; UPDATE acct SET bal = bal + 1; PREPARE TRANSACTION '%s'", begun.Branches[1].Name))
	must(t, err)
	return begun
}
