//go:build soak

package storm_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

const replicas = 3

func TestMain(m *testing.M) {
	apphost.RunIfChild(setUpApp)
	testmain.Run(m)
}

// rig has the servers and processes of one test. Only replicas and history are for other
// goroutines than the test's.
type rig struct {
	t     *testing.T
	banks [2]*pgx.Conn
	// address leads to primary.
	address          *proxy.Relay
	primary, standby *pghost.Server
	logSettings      map[string]string
	config           appConfig
	logDir           string
	replicas         [replicas]atomic.Pointer[apphost.Process]
	history          *history
}

// newRig starts everything. A synchronous standby goes with the declaration that it is lossless.
func newRig(t *testing.T, isSynchronous bool) *rig {
	r := &rig{t: t, history: newHistory(), logDir: t.ArtifactDir()}
	r.config.BankA = r.startBank(0, crash.ResourceA)
	r.config.BankB = r.startBank(1, crash.ResourceB)
	r.startLog(isSynchronous)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, m *http.Request) {
		body, err := io.ReadAll(m.Body)
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		r.history.addMessage(string(body))
	}))
	t.Cleanup(receiver.Close)
	r.config.Receiver = receiver.URL
	t.Cleanup(r.killReplicas)
	for i := range replicas {
		r.startReplica(i)
	}
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) startServer(conf pghost.Config) *pghost.Server {
	s, err := pghost.Start(r.t.Context(), conf)
	r.must(err)
	r.t.Cleanup(func() { r.removeServer(s) })
	return s
}

func (r *rig) removeServer(s *pghost.Server) {
	s.Kill()
	r.must(s.Stop(context.Background()))
}

func (r *rig) startBank(i int, name string) (dsn string) {
	s := r.startServer(pghost.Config{Name: name,
		Settings: map[string]string{"max_connections": "200"}})
	schema := slices.Concat([]string{crash.SchemaSQL()}, pgbranch.WitnessSchema("postgres"),
		pgbranch.MarkerSchema("postgres"), pgbranch.OutboxSchema("postgres"))
	r.must(s.Exec(r.t.Context(), "postgres", strings.Join(schema, ";")))
	conn, err := pgx.Connect(r.t.Context(), s.DSN("postgres"))
	r.must(err)
	r.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	r.banks[i] = conn
	return s.DSN("postgres")
}

func (r *rig) startLog(isSynchronous bool) {
	r.logSettings = map[string]string{"wal_retrieve_retry_interval": "50ms",
		"wal_keep_size": "64MB", "shared_buffers": "32MB"}
	if isSynchronous {
		r.logSettings["synchronous_standby_names"] = "*"
	}
	r.primary = r.startServer(pghost.Config{Name: "log", Settings: r.logSettings})
	r.startStandby()
	var err error
	r.address, err = proxy.Listen(addressOf(r.primary))
	r.must(err)
	r.t.Cleanup(func() { _ = r.address.Close() })
	dsn, err := url.Parse(r.primary.TCPDSN("postgres"))
	r.must(err)
	dsn.Host = r.address.Addr()
	r.config.Log = dsn.String()
	log, err := pglog.Dial(pglog.Config{DSN: r.config.Log})
	r.must(err)
	defer log.Close()
	_, err = log.Init(r.t.Context(), isSynchronous)
	r.must(err)
}

func addressOf(s *pghost.Server) string { return fmt.Sprint("127.0.0.1:", s.Port()) }

func (r *rig) startStandby() {
	r.standby = r.startServer(pghost.Config{Name: "log", Settings: r.logSettings,
		StandbyOf: r.primary})
}

// promoteStandby leads the log's address to the standby, and returns the old primary.
func (r *rig) promoteStandby() (old *pghost.Server) {
	// As a name in DNS may, the address changes before the server accepts writes.
	r.address.SetTarget(addressOf(r.standby))
	r.must(r.standby.Promote(r.t.Context()))
	old, r.primary, r.standby = r.primary, r.standby, nil
	return old
}

func (r *rig) logFile(i int) string {
	return filepath.Join(r.logDir, fmt.Sprintf("replica-%d.log", i))
}

func (r *rig) startReplica(i int) {
	p, err := apphost.Start(r.t.Context(), r.config, r.logFile(i))
	r.must(err)
	r.replicas[i].Store(p)
}

func (r *rig) processes() (all []*apphost.Process) {
	for i := range replicas {
		if p := r.replicas[i].Load(); p != nil {
			all = append(all, p)
		}
	}
	return all
}

func (r *rig) killReplicas() {
	for _, p := range r.processes() {
		p.Kill()
	}
}

func (r *rig) awaitOwner() int {
	ctx, cancel := context.WithTimeout(r.t.Context(), healTimeout)
	defer cancel()
	owner, err := apphost.AwaitOwner(ctx, r.processes())
	r.must(err)
	return owner
}

// queryColumn returns the only column of a query.
func queryColumn[T any](r *rig, conn *pgx.Conn, sql string) []T {
	rows, _ := conn.Query(r.t.Context(), sql) // CollectRows returns the error.
	all, err := pgx.CollectRows(rows, pgx.RowTo[T])
	r.must(err)
	return all
}

// queryServer is queryColumn on a new connection.
func queryServer[T any](r *rig, s *pghost.Server, sql string) []T {
	conn, err := pgx.Connect(r.t.Context(), s.DSN("postgres"))
	r.must(err)
	defer conn.Close(context.Background())
	return queryColumn[T](r, conn, sql)
}

// listPrepared returns the names of the prepared branches at both banks.
func (r *rig) listPrepared() (all []string) {
	for _, bank := range r.banks {
		all = append(all, queryColumn[string](r, bank,
			`SELECT gid FROM pg_prepared_xacts WHERE gid NOT LIKE 'gavelprobe.%'`)...)
	}
	return all
}
