//go:build integration || soak

package pgsession_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/session/pgsession"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "sessions"}, schema))
}

// schema is a set-up as a user has it: the role that runs SQL, and that of the participant, neither
// a superuser, both members of a role that owns the branches; and a role without rights.
const schema = `CREATE TABLE effects (key text PRIMARY KEY);
	CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN;
	CREATE ROLE stranger LOGIN;
	GRANT gavel_owner TO app, gavel;
	GRANT ALL ON effects TO app, stranger, gavel`

func dsn(role string) string { return srv.DSN("postgres") + "&user=" + role }

// open creates an adapter with sessions. change may edit their configuration.
func open(
	ctx context.Context, change func(*pgsession.Config, *session.Config),
) (*session.Keeper, error) {
	inner, err := postgres.Open(ctx, postgres.Config{Name: "bank_a", DSN: dsn("gavel"),
		OwnerRole: "gavel_owner"})
	if err != nil {
		return nil, err
	}
	c := pgsession.Config{DSN: dsn("app"), OwnerRole: "gavel_owner", Finisher: "gavel"}
	k := session.Config{Resource: inner, Identity: func() txn.Identity {
		identity, _ := inner.Seen()
		return identity
	}}
	if change != nil {
		change(&c, &k)
	}
	sessions, err := pgsession.New(c)
	if err != nil {
		return nil, errors.Join(err, inner.Close())
	}
	k.Database = sessions
	return session.New(k)
}

// start is open for one test.
func start(t *testing.T, change func(*pgsession.Config, *session.Config)) *session.Keeper {
	t.Helper()
	s, err := open(t.Context(), change)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// sidecar is a keeper in a process of its own, and the client by which it is reached.
type sidecar struct {
	*remote.Client
	close func() error
}

func (s *sidecar) Close() error { return s.close() }

// startSidecar serves a keeper whose fences are remembered in dir.
func startSidecar(ctx context.Context, dir string) (*sidecar, error) {
	s, err := open(ctx, nil)
	if err != nil {
		return nil, err
	}
	server, err := remote.NewServer(remote.Config{Name: "bank_a", Resource: s, SQL: s,
		FenceFile: filepath.Join(dir, "fences")})
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	g := grpc.NewServer(
		transport.ServerOptions(transport.Limits{}, insecure.NewCredentials(), nil)...)
	server.Register(g)
	lis := bufconn.Listen(1 << 20)
	done := make(chan error, 1)
	go func() {
		err := g.Serve(lis)
		if errors.Is(err, grpc.ErrServerStopped) {
			err = nil // the test was over before it began
		}
		done <- err
	}()
	client, err := remote.Dial("passthrough:///bufconn", remote.WithInsecure(),
		remote.WithResource("bank_a"), remote.WithDialOptions(grpc.WithContextDialer(
			func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) })))
	return &sidecar{Client: client, close: sync.OnceValue(func() error {
		err := client.Close()
		s.Drain()
		g.Stop()
		return errors.Join(err, <-done, server.Close(), s.Close())
	})}, err
}

const testLog txn.LogID = 0x7777

var lastSeq txn.Seq

// newName is a name that was never used. Tests here are not parallel.
func newName() txn.Name {
	lastSeq++
	return txn.Name{Log: testLog, Seq: lastSeq, Branch: 1}
}

// fence is that of the only epoch of the test log.
func fence() txn.Fence { return txn.Fence{Log: testLog, Epoch: 1, LSN: 1} }

// attach begins a branch that is closed with the test.
func attach(t *testing.T, r session.Runner, n txn.Name, o session.Options) session.Branch {
	t.Helper()
	b, err := r.Attach(t.Context(), session.Attachment{Name: n, Options: o})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// exec runs a statement that must succeed.
func exec(t *testing.T, b session.Branch, sql string, args ...any) session.Result {
	t.Helper()
	r, err := b.Execute(t.Context(), session.Statement{SQL: sql, Args: args}, nil)
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return r
}

func vote(t *testing.T, r participant.Resource, n txn.Name) participant.Vote {
	t.Helper()
	votes, err := r.Prepare(t.Context(), fence(), []participant.Branch{{Name: n}})
	if err != nil {
		t.Fatal(err)
	}
	return votes[0]
}

// query asks as an operator, and returns the first column of the first row.
func query(t *testing.T, sql string) (text string) {
	t.Helper()
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, srv.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if err := conn.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&text); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return text
}

func effect(t *testing.T, key string) bool {
	t.Helper()
	return query(t, fmt.Sprintf("SELECT count(*)::text FROM effects WHERE key = '%s'", key)) == "1"
}

var await = testmain.Await

// awaitNoWork waits until no session of a client is in a transaction.
func awaitNoWork(t *testing.T) {
	t.Helper()
	await(t, "the end of all sessions' work", func() bool {
		return query(t, `SELECT count(*)::text FROM pg_stat_activity
			WHERE application_name = 'gavel sql' AND xact_start IS NOT NULL`) == "0"
	})
}
