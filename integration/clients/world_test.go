//go:build integration || soak

package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// names counts the names of accounts and locks, which are unique over all tests.
var names atomic.Int64

func newName() string { return fmt.Sprint("n", names.Add(1)) }

// world is an installation with two coordinators, and the proxies through which drivers reach it.
type world struct {
	*rig.Rig
	t *testing.T
	// server is private, because the clients' tests change roles and use fixed database names.
	server *pghost.Server
	// direct is the address of server. pooler is the address of pgbouncer, in transaction mode.
	direct, pooler string
	admin          map[string]*pgxpool.Pool
	// mysql has the banks that are at MySQL or MariaDB instead of PostgreSQL.
	mysql map[string]*rig.Database
	// hasMarkers is set if gavel init markers has run for those banks.
	hasMarkers bool
	// delegate is the bank at PostgreSQL that gavel init --delegate has chosen, or "". Only that
	// bank is at server, which can prepare transactions if hasSlots is set.
	delegate string
	hasSlots bool

	// releaseOwner ends a [testdb.KeepOwner]. Without that, a stall of two seconds leads to a
	// takeover, which rolls back what the tests want committed.
	releaseOwner atomic.Pointer[func()]

	// serial is held while a serializable transaction runs.
	serial sync.Mutex

	mu     sync.Mutex
	fronts map[*library]*front
}

// A server may close an idle connection just as it is reused, and a POST is not retried.
var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// newServerConfig also serves a standby, which needs at least the limits of its primary.
func newServerConfig(standbyOf *pghost.Server) pghost.Config {
	return pghost.Config{Name: "clients", StandbyOf: standbyOf, Settings: map[string]string{
		"max_connections": "900", "max_prepared_transactions": "900"}}
}

func newWorld(t *testing.T, edits ...func(*rig.Config)) *world {
	t.Helper()
	var server *pghost.Server
	testmain.Provide(t, testdb.Postgres(&server, newServerConfig(nil)))
	return newWorldAt(t, server, edits...)
}

func newWorldAt(t *testing.T, server *pghost.Server, edits ...func(*rig.Config)) *world {
	t.Helper()
	// The rollback of silent clients would hide a branch that a client has left.
	config := rig.Config{Schema: []string{schema}, Log: rig.LogInEtcd, Coordinators: 2,
		Flags: []string{"--grace", "1s", "--silent-client", "0s"}}
	pooled := map[string]string{}
	for _, bank := range banks {
		config.Databases = append(config.Databases,
			rig.DatabaseConfig{Database: bank, Server: server, Execute: true, MaxConns: 80})
		pooled[bank] = "dbname=" + bank + " user=app pool_mode=transaction pool_size=50"
	}
	for _, edit := range edits {
		edit(&config)
	}
	w := &world{Rig: rig.New(t, config), t: t, server: server,
		direct: fmt.Sprint("127.0.0.1:", server.Port()), fronts: map[*library]*front{},
		admin: map[string]*pgxpool.Pool{}, mysql: map[string]*rig.Database{}}
	w.keepOwner()
	t.Cleanup(func() { (*w.releaseOwner.Load())() })
	testmain.Provide(t, testdb.Pgbouncer(&w.pooler, &server, pooled))
	for _, d := range w.Databases {
		if d.MariaDB != nil {
			w.mysql[d.Name] = d
		} else {
			w.admin[d.Name] = d.Admin
			rig.Must(t, d.Exec(t.Context(), "GRANT ALL ON acct, ledger TO "+rig.OwnerRole))
		}
	}
	w.createUnregistered()
	return w
}

// createUnregistered creates a database and a role that gavel init has not set up.
func (w *world) createUnregistered() {
	testdb.CreateDatabase(w.t, w.server, unregistered,
		testdb.Accounts+"GRANT ALL ON acct TO PUBLIC; CREATE ROLE stranger")
	pool, err := pgxpool.New(w.t.Context(), w.server.DSN(unregistered)+"&pool_max_conns=80")
	rig.Must(w.t, err)
	w.t.Cleanup(pool.Close)
	w.admin[unregistered] = pool
}

// locateBanks returns the banks' addresses for a route to server, such as direct or pooler.
func (w *world) locateBanks(route string) map[string]string {
	addresses := w.withMySQL(banksAt(route))
	if w.delegate != "" && len(w.mysql) == 0 {
		other := otherBank(w.delegate)
		addresses[other] = dsn(w.Database(other).Addr(), other)
	}
	return addresses
}

// listEnv returns the variables in which programs find the servers.
func (w *world) listEnv() []string {
	a, b := dsn(w.direct, bankA), dsn(w.direct, bankB)
	if at := w.locateBanks(w.direct); w.delegate != "" {
		a, b = at[bankA], at[bankB]
	}
	jdbc := w.withMySQL(map[string]string{
		bankA: languages.JDBC(w.t, a), bankB: languages.JDBC(w.t, b)})
	return []string{"GAVEL_URL=" + w.URL(), "BANK_A=" + a, "BANK_B=" + b,
		"POOLED_A=" + dsn(w.pooler, bankA), "JDBC_A=" + jdbc[bankA], "JDBC_B=" + jdbc[bankB]}
}

// withEnv returns a command line with those variables. It may start with more assignments.
func (w *world) withEnv(line ...string) []string {
	return slices.Concat([]string{"env"}, w.listEnv(), line)
}

// runProgram returns the output of a command line of withEnv, which must succeed.
func (w *world) runProgram(t *testing.T, line ...string) string {
	t.Helper()
	return languages.Output(t, w.withEnv(line...)...)
}

func (w *world) keepOwner() {
	release := testdb.KeepOwner(w.t, w.Etcd, w.LogName)
	if before := w.releaseOwner.Swap(&release); before != nil {
		(*before)()
	}
}

// awaitOwner returns the index of the coordinator that begins transactions at both banks.
func (w *world) awaitOwner() (owner int, err error) {
	testmain.Poll(hang, func() bool {
		err = nil
		for owner = range w.Coordinators {
			url := w.Coordinators[owner].URL() + web.Path
			var begun struct {
				ID string `json:"transactionId"`
			}
			ctx := w.t.Context()
			refusal := w.post(ctx, url+"BeginTransaction", object{"resources": banks}, &begun)
			if refusal == nil {
				err = w.post(ctx, url+"RollbackTransaction", begun, &object{})
				break
			}
			err = errors.Join(err, refusal)
		}
		return err == nil
	})
	return owner, err
}

// failOver kills the owner of the log, and starts it again once the other one has taken over.
func (w *world) failOver() error {
	owner, err := w.awaitOwner()
	if err != nil {
		return err
	}
	(*w.releaseOwner.Load())()
	w.Coordinators[owner].Kill()
	if _, err := w.awaitOwner(); err != nil {
		return err
	}
	w.keepOwner()
	return w.Coordinators[owner].Restart(w.t.Context())
}

// object is one of JSON.
type object = map[string]any

// ask calls a method of the API at the coordinator that serves.
func (w *world) ask(path string, request, answer any) (err error) {
	for i := range w.Coordinators {
		failure := w.post(w.t.Context(), w.Coordinators[i].URL()+path, request, answer)
		if failure == nil {
			return nil
		}
		err = errors.Join(err, failure)
	}
	return err
}

func (w *world) post(ctx context.Context, url string, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	status, body, err := w.send(ctx, http.MethodPost, url, body)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("%s: HTTP %d: %s", url, status, body)
	}
	return json.Unmarshal(body, answer)
}

func (w *world) send(ctx context.Context, method, url string, body []byte) (int, []byte, error) {
	return w.sendWith(ctx, method, url, http.Header{}, body)
}

func (w *world) sendWith(
	ctx context.Context, method, url string, header http.Header, body []byte,
) (int, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header = header
	request.Header.Set("Content-Type", "application/json")
	response, err := httpClient.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// dsn is the application's address of a bank.
func dsn(address, bank string) string { return "postgres://app:secret@" + address + "/" + bank }

// expectTransfer runs a user's program, and wants it to move 30 from alice to bob.
func (w *world) expectTransfer(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	owners := map[string]string{bankA: "alice", bankB: "bob"}
	for bank, id := range owners {
		if _, err := w.admin[bank].Exec(t.Context(), `INSERT INTO acct VALUES ($1, 100)
			ON CONFLICT (id) DO UPDATE SET bal = 100`, id); err != nil {
			t.Fatal(err)
		}
	}
	cmd.Env = append(cmd.Environ(), w.listEnv()...)
	testproc.MustRun(t, cmd)
	for bank, want := range map[string]int{bankA: 70, bankB: 130} {
		var got int
		err := w.admin[bank].QueryRow(t.Context(), `SELECT bal FROM acct WHERE id = $1`,
			owners[bank]).Scan(&got)
		if err != nil || got != want {
			t.Errorf("%s has %d, want %d (%v)", owners[bank], got, want, err)
		}
	}
}
