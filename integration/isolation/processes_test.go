//go:build integration || soak

package isolation_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// node is a coordinator process. After a kill it starts again at the same address.
type node struct {
	binary, journal string
	args, env       []string
	address, http   string
	proc            *testproc.Process
}

func (n *node) start() (err error) {
	cmd := testproc.Command(n.env, append([]string{n.binary}, n.args...)...)
	cmd.Args = append(cmd.Args, "--grpc", n.address, "--http", n.http)
	if n.proc, err = testproc.Launch(cmd, n.journal); err != nil {
		return err
	}
	return n.proc.AwaitBanner()
}

// launch is the first start. The node ends with the test.
func (n *node) launch(t *testing.T) {
	t.Helper()
	n.address, n.http = testmain.ReservedAddr(t), testmain.ReservedAddr(t)
	n.journal = filepath.Join(t.TempDir(), "log")
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.proc.Kill() })
}

// side is a database that fails over to a standby. Clients find the primary by a hook of their
// pool, and coordinators through a relay.
type side struct {
	name    string
	primary atomic.Pointer[pghost.Server]
	standby *pghost.Server
	relay   *proxy.Relay
	pool    *pgxpool.Pool
	db      *pgxtx.DB
}

func newSide(t *testing.T, name string, sql ...string) *side {
	t.Helper()
	s := &side{name: name}
	t.Cleanup(func() {
		if err := pghost.StopAll(context.Background(), s.standby, s.primary.Load()); err != nil {
			t.Error(err)
		}
	})
	srv, err := pghost.Start(t.Context(), pghost.Config{Name: name, Settings: bankSettings()})
	if err != nil {
		t.Fatal(err)
	}
	s.primary.Store(srv)
	for _, text := range sql {
		testdb.Exec(t, srv, "postgres", text)
	}
	if err := s.protect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s.relay, err = proxy.Listen(address(srv)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.relay.Close() })
	s.connect(t)
	return s
}

func bankSettings() map[string]string {
	return map[string]string{"max_connections": "150",
		// A crash of the server alone needs no sync of every file, one by one.
		"recovery_init_sync_method": "syncfs"}
}

// connect makes the pool of readers and writers.
func (s *side) connect(t *testing.T) {
	t.Helper()
	conf, err := pgxpool.ParseConfig(s.primary.Load().DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	conf.MaxConns = tellers + 2*auditors
	conf.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		now, err := pgx.ParseConfig(s.primary.Load().DSN("postgres"))
		if err == nil {
			c.Host, c.Port = now.Host, now.Port
		}
		return err
	}
	if s.pool, err = pgxpool.NewWithConfig(t.Context(), conf); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.pool.Close)
	s.db = pgxtx.New(s.name, s.pool)
}

// protect makes a standby that has each commit before its client knows of it.
func (s *side) protect(ctx context.Context) (err error) {
	primary := s.primary.Load()
	s.standby, err = pghost.Start(ctx, pghost.Config{Name: s.name, Settings: bankSettings(),
		StandbyOf: primary})
	if err != nil {
		return err
	}
	return primary.Configure(ctx, map[string]string{"synchronous_standby_names": "*"})
}

// restart kills the primary, which comes back.
func (s *side) restart(ctx context.Context, gate sync.Locker) error {
	s.primary.Load().Kill()
	gate.Lock()
	defer gate.Unlock()
	return s.primary.Load().Restart(ctx)
}

// failOver kills the primary, and its standby takes over and gets a new standby.
func (s *side) failOver(ctx context.Context, gate sync.Locker) error {
	dead := s.primary.Load()
	dead.Kill()
	gate.Lock()
	err := s.standby.Promote(ctx)
	s.primary.Store(s.standby)
	s.relay.SetTarget(address(s.standby))
	gate.Unlock()
	if err != nil {
		return err
	}
	if err := dead.Stop(ctx); err != nil {
		return err
	}
	return s.protect(ctx)
}

func address(s *pghost.Server) string { return fmt.Sprint("127.0.0.1:", s.Port()) }

// dsn is the address of the primary for another process. Through a relay it has a password in it.
func (s *side) dsn() string {
	srv := s.primary.Load()
	if s.relay == nil {
		return srv.DSN("postgres")
	}
	return strings.Replace(srv.TCPDSN("postgres"), "@"+address(srv)+"/", "@"+s.relay.Addr()+"/", 1)
}
