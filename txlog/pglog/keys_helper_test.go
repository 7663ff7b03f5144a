//go:build integration || soak

package pglog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// keyDB is a database for one test, because the logs of a database share their slots.
type keyDB struct {
	t   *testing.T
	dsn string
	// admin is a session for the test's own goroutine.
	admin *pgx.Conn
	log   txn.LogID
}

// newEmptyKeyDB has no log yet.
func newEmptyKeyDB(t *testing.T, server *pghost.Server) *keyDB {
	t.Helper()
	name := testdb.NewDatabase(t, server)
	db := &keyDB{t: t, dsn: server.DSN(name)}
	db.admin = db.connect()
	return db
}

func newKeyDB(t *testing.T, server *pghost.Server) *keyDB {
	t.Helper()
	db := newEmptyKeyDB(t, server)
	var err error
	if db.log, err = db.dial().Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	return db
}

// startKeyServer starts a server that a test may stop or change.
func startKeyServer(t *testing.T, settings map[string]string) *pghost.Server {
	t.Helper()
	server := testdb.StartPostgres(t, pghost.Config{Name: "keys", Settings: settings})
	return server
}

func (db *keyDB) must(err error) {
	db.t.Helper()
	if err != nil {
		db.t.Fatal(err)
	}
}

func (db *keyDB) connect() *pgx.Conn {
	db.t.Helper()
	conn, err := pgx.Connect(db.t.Context(), db.dsn)
	db.must(err)
	db.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (db *keyDB) dial() *pglog.Client {
	db.t.Helper()
	c, err := pglog.Dial(pglog.Config{DSN: db.dsn, Logger: slog.New(slog.DiscardHandler)})
	db.must(err)
	db.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (db *keyDB) exec(sql string) {
	db.t.Helper()
	_, err := db.admin.Exec(db.t.Context(), sql)
	db.must(err)
}

func (db *keyDB) queryInt(sql string) (n int64) {
	db.t.Helper()
	db.must(db.admin.QueryRow(db.t.Context(), sql).Scan(&n))
	return n
}

// hold runs SQL in a transaction that stays open until release is called.
func (db *keyDB) hold(sql string) (release func()) {
	db.t.Helper()
	conn := db.connect()
	_, err := conn.Exec(db.t.Context(), "BEGIN; "+sql)
	db.must(err)
	return func() {
		_, err := conn.Exec(db.t.Context(), "ROLLBACK")
		db.must(err)
	}
}

// countWaits counts the sessions that wait for an event, or for a type of events.
func (db *keyDB) countWaits(event string) int64 {
	return db.queryInt(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
		AND '` + event + `' IN (wait_event, wait_event_type)`)
}

// slotBytes is the size of all relations with keys.
func (db *keyDB) slotBytes() int64 {
	return db.queryInt(`SELECT coalesce(sum(pg_total_relation_size(oid)), 0)::bigint FROM pg_class
		WHERE relname ~ '^log_keys_\d+$'`)
}

// takeKeyStore takes the log as a new process, also from a running owner.
func (db *keyDB) takeKeyStore() keytable.Store {
	db.t.Helper()
	store := db.dial().Store()
	log, err := store.Open(db.t.Context(), txlog.Events{})
	for errors.Is(err, txlog.ErrMoved) {
		log, err = store.Open(db.t.Context(), txlog.Events{})
	}
	db.must(err)
	db.t.Cleanup(func() { _ = log.Close() })
	return log.KeyStore()
}

func (db *keyDB) write(s keytable.Store, number uint64, content string) {
	db.t.Helper()
	db.must(s.Write(db.t.Context(), number, strings.NewReader(content)))
}

// wantTable reads a table as a new process.
func (db *keyDB) wantTable(number uint64, want string) {
	db.t.Helper()
	c := db.dial()
	defer c.Close()
	r, err := c.Store().KeyStore(db.log).Open(db.t.Context(), number)
	var got []byte
	if err == nil {
		got = make([]byte, r.Size())
		err = r.ReadAt(db.t.Context(), got, 0)
	}
	if err != nil || !bytes.Equal(got, []byte(want)) {
		db.t.Fatalf("table %d is not as it was written: got %.20q, %v; want %.20q", number, got,
			err, want)
	}
}

// keyOwner is a coordinator without resources. It logs a transaction because that has a key.
type keyOwner struct {
	*coordinator.Coordinator
	t     *testing.T
	place coordinator.Reader
}

// openKeyOwner moves every fourth key to a table, unless cfg says otherwise.
func openKeyOwner(t *testing.T, place coordinator.Reader, cfg coordinator.Config) keyOwner {
	t.Helper()
	if cfg.Logger = slog.New(slog.DiscardHandler); cfg.KeysInMemory == 0 {
		cfg.KeysInMemory = 4
	}
	c, err := coordinator.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return keyOwner{c, t, place}
}

// takeOver starts a coordinator as a new process, also from a running owner.
func (db *keyDB) takeOver(cfg coordinator.Config) keyOwner {
	db.t.Helper()
	store := db.dial().Store()
	cfg.Tenure = pglog.Tenure{Store: store}
	return openKeyOwner(db.t, store, cfg)
}

func keyRequest(n int) txn.BeginRequest {
	return txn.BeginRequest{Key: fmt.Sprint("order ", n), Body: []byte("body"),
		Timeout: time.Hour}
}

// begin repeats a refusal that clients repeat.
func (o keyOwner) begin(r txn.BeginRequest) (b txn.Begun, err error) {
	o.t.Helper()
	testmain.Await(o.t, "a Begin is admitted", func() bool {
		b, err = o.Begin(o.t.Context(), r)
		return txn.ReasonOf(err) != txn.ReasonOverloaded &&
			txn.ReasonOf(err) != txn.ReasonLogUnreachable
	})
	return b, err
}

// commitKeys appends the transactions of n more keys to ids, which has those of the keys before.
func (o keyOwner) commitKeys(ids []txn.ID, n int) []txn.ID {
	o.t.Helper()
	for range n {
		b, err := o.begin(keyRequest(len(ids)))
		if err != nil || b.Existing != nil {
			o.t.Fatalf("new key %d: %+v, %v", len(ids), b, err)
		}
		r, err := o.Commit(o.t.Context(), txn.CommitRequest{ID: b.ID, Ack: txn.AckApplied})
		if err != nil || r.Outcome != txn.OutcomeCommitted {
			o.t.Fatalf("commit with key %d: %+v, %v", len(ids), r, err)
		}
		ids = append(ids, b.ID)
	}
	return ids
}

func (o keyOwner) wantKeys(ids []txn.ID) {
	o.t.Helper()
	for n, id := range ids {
		if b, err := o.begin(keyRequest(n)); err != nil || b.ID != id || b.Existing == nil {
			o.t.Fatalf("key %d stands for %+v, %v; want %s", n, b, err, id)
		}
	}
}

// awaitKeysInTables waits until the durable log has at least n keys in tables.
func (o keyOwner) awaitKeysInTables(n int) {
	o.t.Helper()
	testmain.Await(o.t, "keys move to a table", func() bool {
		state, _, err := coordinator.ReadStateFrom(o.t.Context(), o.place)
		if err != nil {
			return false // A snapshot has replaced what was being read.
		}
		inTables := 0
		for _, table := range state.Tables() {
			inTables += int(table.Keys)
		}
		return inTables >= n
	})
}

// fillKeyTables commits keys and closes the coordinator. There are two to four tables then, and
// too few keys for another one. The first table has key 0.
func (o keyOwner) fillKeyTables() (ids []txn.ID) {
	o.t.Helper()
	for range 2 {
		ids = o.commitKeys(ids, 8)
		o.awaitKeysInTables(len(ids) - 3)
	}
	if err := o.Close(); err != nil {
		o.t.Fatal(err)
	}
	return ids
}
