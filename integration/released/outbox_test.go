//go:build integration || soak

package released

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// dial returns a connection that ends with the test.
func dial(t *testing.T, dsn string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// execute runs SQL, and returns the number of rows that it has changed or returned.
func execute(t *testing.T, conn *pgx.Conn, sql string, args ...any) int64 {
	t.Helper()
	tag, err := conn.Exec(t.Context(), sql, args...)
	must(t, err)
	return tag.RowsAffected()
}

// TestStoredOutbox: a coordinator sends the notifications and messages that a release has left in
// its tables, before newer ones with the same key, and consumers still recognize copies. The tables
// are used as they are: an update does not run the set-up again.
func TestStoredOutbox(t *testing.T) {
	stored{file: "outbox.sql", make: makeOutbox, tell: continueOutbox,
		damage: []planted{{"'order 7'", "'order 8'", "message 3 of order 7 is gone"}},
	}.check(t)
}

func makeOutbox(t *testing.T) string {
	dsn := newDatabase(t, strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";\n"))
	app := dial(t, dsn+"&user=app")
	execute(t, app, pgbranch.PutNotification, "orders", "first")
	execute(t, app, "SELECT gavel.pg_notify('orders', 'second')")
	for i, key := range []string{"order 7", "order 7", "", "dead"} {
		execute(t, app, pgbranch.PutMessage, "orders", key, fmt.Append(nil, "stored ", i+1),
			`{"Content-Type": "text/plain"}`)
	}
	execute(t, app, pgbranch.PutReceived, "billing", "message 1")
	// The relay has failed at the first message, and has given the last one up.
	execute(t, dial(t, dsn), `UPDATE gavel.message SET attempts = 2, error = 'timeout',
			next = '2020-01-01Z' WHERE id = 1;
		UPDATE gavel.message SET attempts = 8, refusals = 8, error = 'refused', dead = now()
			WHERE key = 'dead'`)
	return dumpPostgres(t, dsn)
}

func continueOutbox(t *testing.T, store string) string {
	var b strings.Builder
	dsn := newDatabase(t, store)
	app, admin := dial(t, dsn+"&user=app"), dial(t, dsn)
	for _, message := range []string{"message 1", "message 2"} {
		fmt.Fprintf(&b, "receiving %s = new %t\n", message,
			execute(t, app, pgbranch.PutReceived, "billing", message) == 1)
	}
	execute(t, app, pgbranch.PutNotification, "orders", "last")
	execute(t, app, pgbranch.PutMessage, "orders", "order 7", []byte("new"), "{}")
	execute(t, app, "LISTEN orders")

	to := &broker{count: map[string]int{}}
	server := httptest.NewServer(to)
	t.Cleanup(server.Close)
	coordinate(t, []string{"BANK=" + dsn + "&user=gavel"}, "--resource", "bank_a=env:BANK",
		"--publish", "orders="+server.URL)
	testmain.Await(t, "empty tables", func() bool {
		return execute(t, admin, `SELECT FROM gavel.outbox UNION ALL
			SELECT FROM gavel.message WHERE dead IS NULL`) == 0
	})
	for i, payload := 1, ""; payload != "last"; i++ {
		n, err := app.WaitForNotification(t.Context())
		must(t, err)
		payload = n.Payload
		fmt.Fprintf(&b, "notification %d = %s\n", i, payload)
	}
	fmt.Fprintf(&b, "dead letters = %d\n", execute(t, admin, "SELECT FROM gavel.message"))
	// An operator may run the set-up of this tree over that of the release.
	execute(t, admin, strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";\n"))
	to.mu.Lock()
	defer to.mu.Unlock()
	return sorted(b.String() + to.received)
}

// broker receives messages over HTTP, and numbers those of each key.
type broker struct {
	mu       sync.Mutex
	count    map[string]int
	received string
}

func (b *broker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	payload, err := io.ReadAll(r.Body)
	var metadata map[string]string
	if err == nil {
		err = json.Unmarshal([]byte(r.Header.Get("Message-Metadata")), &metadata)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	id, key := r.Header.Get("Idempotency-Key"), cmp.Or(metadata["gavel_key"], "no key")
	if string(payload) == "new" {
		id = "random"
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count[key]++
	b.received += fmt.Sprintf("message %d of %s = %q, topic %s, type %q, id %s\n", b.count[key],
		key, payload, metadata["gavel_topic"], r.Header.Get("Content-Type"), id)
}

// TestStoredLockFence: a database still refuses the holder of a lock whose token is older than one
// that a release has stored there.
func TestStoredLockFence(t *testing.T) {
	lock := func(token uint64) []txn.LockToken {
		return []txn.LockToken{{Name: "leader", Token: token}}
	}
	setup := strings.Join(pgbranch.FenceSchema("gavel", "app"), ";\n")
	stored{
		file: "lockfence.sql",
		make: func(t *testing.T) string {
			dsn := newDatabase(t, setup)
			execute(t, dial(t, dsn), "SELECT gavel.raise_fence('old', 5), gavel.prune_fence('1s')")
			must(t, pgbranch.Fence{Locks: lock(7), Log: ours}.Raise(t.Context(),
				dial(t, dsn+"&user=app").PgConn(), time.Minute))
			return dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) (result string) {
			dsn := newDatabase(t, store)
			app := dial(t, dsn+"&user=app")
			try := func(when string, token uint64) {
				raised := pgbranch.Raise(t.Context(), app.PgConn(), time.Minute, lock(token))
				begun := pgbranch.Begin(t.Context(), app.PgConn(),
					pgbranch.BeginOptions{Fence: pgbranch.NewFence(lock(token))})
				execute(t, app, "ROLLBACK")
				result += fmt.Sprintf("%s, token %d = raised %t %q, begun %t %q\n", when, token,
					raised == nil, pgbranch.SQLState(raised), begun == nil,
					pgbranch.SQLState(begun))
			}
			for _, token := range []uint64{6, 7, 8} {
				try("as stored", token)
			}
			execute(t, dial(t, dsn), setup)
			for _, token := range []uint64{7, 9} {
				try("after a new set-up", token)
			}
			_, err := app.Exec(t.Context(), "SELECT gavel.raise_fence('old', 4)")
			return result + fmt.Sprintf("below a pruned token = %q\n", pgbranch.SQLState(err))
		},
		damage: []planted{{"('leader', 7", "('leader', 6", "token 6 was raised false"}},
	}.check(t)
}
