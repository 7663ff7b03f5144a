//go:build integration || soak

package rotation_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// maria is a MariaDB whose account gavel has a password.
type maria struct {
	*role
	root, app *sql.DB
	url       string
}

func startMaria(t *testing.T) *maria {
	t.Helper()
	s := testdb.StartMariaDB(t,
		mariahost.Config{Settings: []string{"group-concat-max-len=16777216"}})
	statements := append(xabranch.Schema(), "CREATE DATABASE m",
		"CREATE TABLE m.transfer (id INT PRIMARY KEY) ENGINE = InnoDB",
		"CREATE USER app@localhost", "CREATE USER gavel@localhost",
		"GRANT ALL ON m.* TO app@localhost", "GRANT SELECT ON m.* TO gavel@localhost")
	must(t, s.Exec(t.Context(),
		append(statements, xabranch.Grants("app@localhost", "gavel@localhost")...)...))
	open := func(account string) *sql.DB {
		db, err := sql.Open("mysql", s.DSN(account, "m"))
		must(t, err)
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	m := &maria{role: &role{files: map[string]string{}}, root: open("root"), app: open("app")}
	m.changePassword(t)
	config, err := mysql.ParseDSN(s.DSN("gavel", "m"))
	must(t, err)
	m.url = "mysql://gavel@/m?socket=" + config.Addr + "&gavel_password_file=" + m.addFile(t, "%s")
	return m
}

func (m *maria) changePassword(t *testing.T) {
	t.Helper()
	m.password = newName(planted)
	_, err := m.root.Exec("ALTER USER gavel@localhost IDENTIFIED BY '" + m.password + "'")
	must(t, err)
	testmain.Await(t, "the sessions at MariaDB end", func() bool {
		var id int
		err := m.root.QueryRow("SELECT id FROM information_schema.processlist " +
			"WHERE user = 'gavel'").Scan(&id)
		if err == nil {
			_, _ = m.root.Exec(fmt.Sprint("KILL ", id)) // it may have ended
		}
		return errors.Is(err, sql.ErrNoRows)
	})
}

// receiver is an HTTP broker that keeps the payloads.
type receiver struct{ payloads sync.Map }

func startReceiver(t *testing.T) (*receiver, string) {
	r := &receiver{}
	site := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		if body, err := io.ReadAll(req.Body); err == nil {
			r.payloads.Store(string(body), true)
		}
	}))
	t.Cleanup(site.Close)
	return r, site.URL
}

func (r *receiver) has(payload string) bool {
	_, ok := r.payloads.Load(payload)
	return ok
}

// load runs transfers until stop is called, and keeps the ids of those that were acknowledged.
type load struct {
	stop      func()
	mu        sync.Mutex
	committed []int64
}

func startLoad(t *testing.T, app *client.Client, work func(context.Context, int64) error) *load {
	var next atomic.Int64
	var clients sync.WaitGroup
	running, cancel := context.WithCancel(t.Context())
	l := &load{stop: func() { cancel(); clients.Wait() }}
	t.Cleanup(l.stop)
	for range 4 {
		clients.Go(func() {
			for running.Err() == nil {
				id := next.Add(1)
				transfer := func(ctx context.Context) error { return work(ctx, id) }
				if app.InTx(t.Context(), transfer) != nil {
					pause.For(running, 20*time.Millisecond)
					continue
				}
				l.mu.Lock()
				l.committed = append(l.committed, id)
				l.mu.Unlock()
			}
		})
	}
	return l
}

// awaitCommits waits for more commits than can have been under way.
func (l *load) awaitCommits(t *testing.T) {
	t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.committed)
	}
	want := count() + 20
	testmain.Await(t, "transfers commit again", func() bool { return count() >= want })
}

// Each connection of gavel gets its password in another way.
func TestRotationUnderLoadLeavesNothingInDoubt(t *testing.T) {
	bankA, bankB, logDB, m := newBank(t), newBank(t), newBank(t), startMaria(t)
	gavel, runner := newRole(t, "IN ROLE gavel_owner"), newRole(t, "IN ROLE app")
	keeper := newRole(t, "")
	execSQL(t, logDB, "GRANT CREATE ON DATABASE "+logDB+" TO "+keeper.name)
	log := "file:" + keeper.addFile(t, keeper.url(":%s", logDB))
	byCommand := "&gavel_password_command=cat " + gavel.addFile(t, "%s")
	execSQL(t, bankA, "GRANT CREATE ON DATABASE "+bankA+" TO "+gavel.name)
	clitest.Run(t, "outbox", "--resource", "a="+gavel.url("", bankA)+byCommand,
		"--application", "app", "--apply").Want(t, exit.OK)
	clitest.Run(t, "log", "init", log).Want(t, exit.OK)
	messages, broker := startReceiver(t)
	sidecar := start(t, "participant", "--name", "b", "--data", t.TempDir(),
		"--postgres", gavel.url("", bankB)+owned+byCommand,
		"--sql", runner.url("", bankB)+"&gavel_password_file="+runner.addFile(t, "%s"))
	c := start(t, "coordinator", "--data", log, "--witness", t.TempDir(), "--sweep", "500ms",
		"--resource", "a=file:"+gavel.addFile(t, gavel.url(":%s", bankA)+owned),
		"--execute", "a="+runner.url("", bankA)+"&passfile="+runner.addFile(t, "*:*:*:*:%s"),
		"--resource", "b=grpc://"+sidecar.GRPC, "--execute", "b", "--resource", "m="+m.url,
		"--publish", "*="+broker)
	a, b := appDB(t, "a", bankA), appDB(t, "b", bankB)
	bankM := sqltx.New("m", m.app, sqltx.MariaDB)
	l := startLoad(t, dial(t, c), func(ctx context.Context, id int64) error {
		_, err := bankM.ExecContext(ctx, "INSERT INTO transfer VALUES (?)", id)
		if err == nil {
			err = a.Publish(ctx, pgxtx.Message{Topic: "ids", Payload: fmt.Append(nil, id)})
		}
		if err != nil {
			return err
		}
		return insertAll(ctx, id, a, b)
	})
	l.awaitCommits(t)
	for range 3 {
		m.changePassword(t)
		for _, r := range []*role{gavel, runner, keeper} {
			r.changePassword(t)
		}
		for _, r := range []*role{m.role, gavel, runner, keeper} {
			r.writeFiles(t)
		}
		l.awaitCommits(t)
		testmain.Await(t, "sessions for SQL are opened again", func() bool {
			return clitest.Run(t, "exec", "--coordinator", c.GRPC, "a", "SELECT 1", "b",
				"SELECT 1").Code == exit.OK
		})
	}
	l.stop()
	wantAtomic(t, l.committed, m, bankA, bankB)
	for _, id := range l.committed {
		testmain.Await(t, "each message arrives", func() bool {
			return messages.has(fmt.Sprint(id))
		})
	}
	get(t, "http://"+c.HTTP+"/metrics")
}

// wantAtomic checks that nothing stays prepared, and that all databases have the same transfers.
func wantAtomic(t *testing.T, committed []int64, m *maria, banks ...string) {
	t.Helper()
	testmain.Await(t, "nothing is in doubt", func() bool {
		var column any
		err := m.root.QueryRow("XA RECOVER").Scan(&column, &column, &column, &column)
		return errors.Is(err, sql.ErrNoRows) && countPrepared(t, banks...) == 0
	})
	var ids string
	must(t, m.root.QueryRow("SELECT GROUP_CONCAT(id) FROM transfer").Scan(&ids))
	acknowledged := strings.ReplaceAll(strings.Trim(fmt.Sprint(committed), "[]"), " ", ",")
	for _, bank := range banks {
		if queryInt(t, bank, fmt.Sprintf(`SELECT (all_ids @> '{%[1]s}' AND all_ids <@ '{%[1]s}'
			AND all_ids @> '{%[2]s}')::int
			FROM (SELECT array_agg(id) AS all_ids FROM transfer) AS t`, ids, acknowledged)) != 1 {
			t.Errorf("%s differs from MariaDB, or lacks an acknowledged transfer", bank)
		}
	}
}
