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
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// world is two coordinators on one log, and the test's own connections to the banks.
type world struct {
	t            *testing.T
	gavel, log   string
	flags        []string
	admin        map[string]*pgxpool.Pool
	coordinators [2]atomic.Pointer[testproc.Process]
	http         *http.Client

	// mysql has the banks that are at MySQL or MariaDB instead of PostgreSQL.
	mysql map[string]*mysqlBank

	etcd *etcdhost.Cluster
	// releaseOwner ends a [testdb.KeepOwner]. Without that, a stall of two seconds leads to a
	// takeover, which rolls back what the tests want committed.
	releaseOwner atomic.Pointer[func()]

	// serial is held while a serializable transaction runs.
	serial sync.Mutex

	mu     sync.Mutex
	fronts map[*library]*front
}

// names counts the names of accounts and locks, which are unique over all tests.
var names atomic.Int64

func newName() string { return fmt.Sprint("n", names.Add(1)) }

func newWorld(t *testing.T, flags ...string) *world {
	t.Helper()
	return newWorldWith(t, nil, flags...)
}

func newWorldWith(t *testing.T, mysql map[string]*mysqlBank, flags ...string) *world {
	t.Helper()
	etcd := testdb.Etcd(t, etcdhost.Config{})
	w := &world{t: t, gavel: testdb.Gavel(t), admin: map[string]*pgxpool.Pool{}, flags: flags,
		etcd: etcd, log: etcd.URL(logName), fronts: map[*library]*front{}, mysql: mysql,
		// A server may close an idle connection just as it is reused, and a POST is not repeated.
		http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	for _, bank := range databases {
		pool, err := pgxpool.New(t.Context(), server.DSN(bank)+"&pool_max_conns=80")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		t.Cleanup(func() { rollBackPrepared(t, pool) })
		w.admin[bank] = pool
	}
	languages.Output(t, w.gavel, "log", "init", w.log)
	for i := range w.coordinators {
		if err := w.startCoordinator(i); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.awaitOwner(); err != nil {
		t.Fatal(err)
	}
	w.keepOwner()
	t.Cleanup(func() { (*w.releaseOwner.Load())() })
	return w
}

const logName = "bank"

func (w *world) keepOwner() {
	release := testdb.KeepOwner(w.t, w.etcd, logName)
	if before := w.releaseOwner.Swap(&release); before != nil {
		(*before)()
	}
}

// rollBackPrepared ends the branches that a world has left, such as those of a mutant. The
// coordinators of the next world have another log, and would refuse the database.
func rollBackPrepared(t *testing.T, pool *pgxpool.Pool) {
	ctx := context.WithoutCancel(t.Context())
	rows, _ := pool.Query(ctx, `SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts
		WHERE database = current_database() AND gid NOT LIKE 'gavelprobe.%'`)
	statements, err := pgx.CollectRows(rows, pgx.RowTo[string])
	for _, statement := range statements {
		_, failure := pool.Exec(ctx, statement)
		err = errors.Join(err, failure)
	}
	if err != nil {
		t.Error(err)
	}
}

func (w *world) startCoordinator(i int) error {
	args := []string{"coordinator", "--data", w.log, "--witness", w.t.TempDir(),
		"--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0", "--sweep", "1s", "--grace", "1s"}
	for _, bank := range banks {
		if m := w.mysql[bank]; m != nil {
			args = append(args, "--resource", bank+"="+m.resourceURL())
			continue
		}
		args = append(args, "--resource",
			bank+"="+server.DSN(bank)+"&user=gavel&gavel_owner_role=gavel_owner",
			"--execute", bank+"="+dsn(direct(), bank))
	}
	p, err := startProcess(w.t, exec.Command(w.gavel, append(args, w.flags...)...), "HTTP")
	if err == nil {
		w.coordinators[i].Store(p)
	}
	return err
}

// awaitOwner returns the index of the coordinator that begins transactions at both banks.
func (w *world) awaitOwner() (owner int, err error) {
	testmain.Poll(hang, func() bool {
		err = nil
		for owner = range w.coordinators {
			url := w.coordinators[owner].Load().URL() + web.Path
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
	w.coordinators[owner].Load().Kill()
	if _, err := w.awaitOwner(); err != nil {
		return err
	}
	w.keepOwner()
	return w.startCoordinator(owner)
}

// object is one of JSON.
type object = map[string]any

// ask calls a method of the API at the coordinator that serves.
func (w *world) ask(path string, request, answer any) (err error) {
	for i := range w.coordinators {
		failure := w.post(w.t.Context(), w.coordinators[i].Load().URL()+path, request, answer)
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
	response, err := w.http.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// direct is the address of PostgreSQL.
func direct() string { return fmt.Sprint("127.0.0.1:", server.Port()) }

// dsn is the application's address of a bank.
func dsn(address, bank string) string { return "postgres://app:secret@" + address + "/" + bank }

// expectTransfer runs a user's program, and wants it to move 30 from alice to bob. The program
// finds its servers in GAVEL_URL, BANK_A, BANK_B, JDBC_A and JDBC_B.
func (w *world) expectTransfer(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	owners := map[string]string{bankA: "alice", bankB: "bob"}
	for bank, id := range owners {
		if _, err := w.admin[bank].Exec(t.Context(), `INSERT INTO acct VALUES ($1, 100)
			ON CONFLICT (id) DO UPDATE SET bal = 100`, id); err != nil {
			t.Fatal(err)
		}
	}
	a, b := dsn(direct(), bankA), dsn(direct(), bankB)
	cmd.Env = append(cmd.Environ(), "BANK_A="+a, "BANK_B="+b,
		"JDBC_A="+languages.JDBC(t, a), "JDBC_B="+languages.JDBC(t, b),
		"GAVEL_URL="+w.coordinators[0].Load().URL()+","+w.coordinators[1].Load().URL())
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
