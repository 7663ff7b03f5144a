package relay_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/relay/broker"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m, rig.Share()) }

// world is an HTTP server that receives the messages of a database. Applications and relays have
// the roles of gavel init.
type world struct {
	t        testing.TB
	database *rig.Database
	// conn belongs to the superuser.
	conn *pgx.Conn
	site *httptest.Server

	mu sync.Mutex
	// got are the payloads that were answered with 200, by topic and key.
	got map[string][]string
	// ids are the payloads by message id, and copies how many arrived twice.
	ids    map[string]string
	copies int
	// answer is the status for a payload. It may do something else first.
	answer func(topic, payload string) int
	// retryAfter is sent with every answer, if it is set.
	retryAfter string
	// firstPause and lastPause are those of relays.
	firstPause, lastPause time.Duration
}

func newWorld(t testing.TB) *world { return newWorldIn(t, rig.DatabaseConfig{}) }

func newWorldIn(t testing.TB, config rig.DatabaseConfig) *world {
	t.Helper()
	r := rig.New(t, rig.Config{Template: true, Databases: []rig.DatabaseConfig{config}})
	w := &world{t: t, database: r.Databases[0],
		got: map[string][]string{}, ids: map[string]string{},
		answer:     func(string, string) int { return http.StatusOK },
		firstPause: time.Millisecond, lastPause: 20 * time.Millisecond}
	w.conn = w.connectAsAdmin()
	w.site = httptest.NewServer(w)
	t.Cleanup(w.site.Close)
	return w
}

func (w *world) connectAsAdmin() *pgx.Conn {
	w.t.Helper()
	conn, err := pgx.Connect(w.t.Context(), w.database.AdminURL())
	rig.Must(w.t, err)
	w.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (w *world) exec(sql string, args ...any) {
	w.t.Helper()
	if _, err := w.conn.Exec(w.t.Context(), sql, args...); err != nil {
		w.t.Fatalf("%s: %v", sql, err)
	}
}

// write commits a message. An empty key is none.
func (w *world) write(topic, key, payload string) {
	w.t.Helper()
	_, err := w.database.Pool.Exec(w.t.Context(), pgbranch.PutMessage, topic, key,
		[]byte(payload), "{}")
	rig.Must(w.t, err)
}

// fill commits n messages. key is an expression of their number i.
func (w *world) fill(topic, key, payload string, n int) {
	w.t.Helper()
	w.exec(`INSERT INTO gavel.message (topic, key, payload) SELECT $1, `+key+`, $2
		FROM generate_series(1, $3::int) AS i`, topic, []byte(payload), n)
}

// relay starts one for the topics.
func (w *world) relay(topics ...string) *relay.Relay {
	w.t.Helper()
	to, err := broker.Open(w.site.URL)
	if err != nil {
		w.t.Fatal(err)
	}
	brokers := broker.Brokers{}
	for _, topic := range topics {
		brokers[topic] = to
	}
	r := relay.Start(relay.Config{Resource: "bank", Database: w.db(), Brokers: brokers,
		Logger: slog.New(slog.DiscardHandler), FirstPause: w.firstPause, LastPause: w.lastPause})
	w.t.Cleanup(func() {
		_ = r.Close()
		http.DefaultClient.CloseIdleConnections()
		_ = to.Close()
	})
	return r
}

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	payload, err := io.ReadAll(r.Body)
	if err != nil {
		return // The relay has ended.
	}
	var headers map[string]string
	if err := json.Unmarshal([]byte(r.Header.Get("Message-Metadata")), &headers); err != nil {
		w.t.Error(err)
	}
	topic, id := headers["gavel_topic"], r.Header.Get("Message-Uuid")
	status := w.answer(topic, string(payload))
	w.mu.Lock()
	defer w.mu.Unlock()
	if first, again := w.ids[id]; again {
		w.copies++
		if first != string(payload) {
			w.t.Errorf("id %s is that of %q and %q", id, first, payload)
		}
	} else if status == http.StatusOK {
		w.ids[id] = string(payload)
		lane := topic + "/" + headers["gavel_key"]
		w.got[lane] = append(w.got[lane], string(payload))
	}
	if w.retryAfter != "" {
		out.Header().Set("Retry-After", w.retryAfter)
	}
	out.WriteHeader(status)
}

// received are the first copies of a topic and key, in the order of their arrival.
func (w *world) received(lane string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.got[lane], " ")
}

// await waits for messages of a topic and key.
func (w *world) await(lane, want string) {
	w.t.Helper()
	testmain.Await(w.t, lane+": "+want, func() bool { return w.received(lane) == want })
}

// awaitPayload waits for one message of a topic and key.
func (w *world) awaitPayload(lane, want string) {
	w.t.Helper()
	testmain.Await(w.t, want, func() bool { return strings.Contains(w.received(lane), want) })
}

// count is how many rows of the table fulfil a condition.
func (w *world) count(where string) int {
	w.t.Helper()
	return rig.Value[int](w.t, w.database, "SELECT count(*) FROM gavel.message WHERE "+where)
}

// newWorldConn is a second connection to the database, for the handler of the server.
func newWorldConn(t testing.TB, w *world) func(sql string) {
	t.Helper()
	conn := w.connectAsAdmin()
	return func(sql string) {
		if _, err := conn.Exec(context.Background(), sql); err != nil {
			t.Error(err)
		}
	}
}

func (w *world) db() relay.Database {
	return relay.Database{DSN: w.database.URL(rig.CoordinatorRole)}
}
