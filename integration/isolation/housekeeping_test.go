//go:build soak

package isolation_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// shop is an application without local transactions: each one writes at both of its databases.
type shop struct {
	// outbox: transfers send messages and notifications. delegate: bank_a decides them. locks: each
	// one has its own lock.
	outbox, delegate, locks bool

	conn   *counted
	client *client.Client
	dbs    [2]*pgxtx.DB
	// paid counts transfers, and sent the messages that have arrived.
	paid, sent atomic.Int64
}

// TestStrictReadsWithoutLocalTransactions: no read ends with ErrLocalCommits, whatever gavel itself
// commits at the databases.
func TestStrictReadsWithoutLocalTransactions(t *testing.T) {
	for name, s := range map[string]*shop{"plain": {}, "outbox": {outbox: true},
		"delegate": {delegate: true}, "everything": {outbox: true, delegate: true, locks: true}} {
		t.Run(name, func(t *testing.T) {
			s.open(t, name)
			reads := int64(5000)
			if s.delegate {
				reads = 1000 // They are slower.
			}
			if os.Getenv("GAVEL_FULL") == "" {
				reads /= 10
			}
			s.run(t, reads)
		})
	}
}

func (s *shop) open(t *testing.T, database string) {
	t.Helper()
	broker := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		s.sent.Add(1)
	}))
	t.Cleanup(broker.Close)
	n := &node{binary: testdb.Gavel(t),
		args: []string{"coordinator", "--data", testdb.Log(t)}}
	schema := slices.Concat([]string{accountSQL}, pgbranch.MarkerSchema("postgres"),
		pgbranch.FenceSchema("postgres"))
	if s.outbox {
		schema = append(schema, pgbranch.OutboxSchema("postgres")...)
		n.args = append(n.args, "--publish", "*="+broker.URL)
	}
	for i, name := range []string{"bank_a", "bank_b"} {
		dsn := servers[i].DSN(database)
		testdb.CreateDatabase(t, servers[i], database, strings.Join(schema, ";"))
		conf, err := pgxpool.ParseConfig(dsn)
		if err != nil {
			t.Fatal(err)
		}
		conf.MaxConns = 2 * tellers
		pool, err := pgxpool.NewWithConfig(t.Context(), conf)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		s.dbs[i] = pgxtx.New(name, pool)
		n.args = append(n.args, "--resource", name+"=env:AT_"+name)
		n.env = append(n.env, "AT_"+name+"="+dsn)
	}
	n.launch(t)
	conn, err := remote.Dial(n.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	awaitResources(t, conn, "bank_a", "bank_b")
	s.conn = &counted{Client: conn}
	s.client = client.New(s.conn)
}

// run makes strict reads while money moves.
func (s *shop) run(t *testing.T, reads int64) {
	const readers = 4
	var writing, reading sync.WaitGroup
	var begun, refused atomic.Int64
	for teller := range tellers {
		writing.Go(func() {
			for n := 0; begun.Load() < reads; n++ {
				if err := s.pay(t.Context(), teller, n); err != nil {
					t.Errorf("transfer: %v", err)
					return
				}
				s.paid.Add(1)
			}
		})
	}
	for range readers {
		reading.Go(func() {
			for begun.Add(1) <= reads {
				if err := s.audit(t.Context()); err != nil && refused.Add(1) <= 3 {
					t.Errorf("read: %v", err)
				}
			}
		})
	}
	reading.Wait()
	writing.Wait()
	t.Logf("%d of %d reads failed, with %d holds; %d transfers, %d messages", refused.Load(), reads,
		s.conn.held.Load(), s.paid.Load(), s.sent.Load())
}

func (s *shop) pay(ctx context.Context, teller, n int) error {
	how := []client.Option{client.Ack([]txn.AckLevel{txn.AckApplied, txn.AckDecided}[n%2])}
	if s.delegate {
		how = append(how, client.Delegate("bank_a"))
	}
	if s.locks {
		lock, err := s.client.Lock(ctx, fmt.Sprint("teller ", teller))
		if err != nil {
			return err
		}
		defer lock.Unlock()
		ctx = lock.Context()
	}
	return s.client.InTx(ctx, func(ctx context.Context) error {
		for i, db := range s.dbs {
			_, err := db.Exec(ctx, paySQL, random.IntN(accounts), 1-2*i)
			if err == nil && s.outbox {
				err = errors.Join(db.Publish(ctx, pgxtx.Message{Topic: "paid"}),
					db.Notify(ctx, "paid", ""))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, how...)
}

func (s *shop) audit(ctx context.Context) error {
	return s.client.ReadTx(ctx, func(ctx context.Context) error {
		var a, b int
		err := errors.Join(s.dbs[0].QueryRow(ctx, sumSQL).Scan(&a),
			s.dbs[1].QueryRow(ctx, sumSQL).Scan(&b))
		if err == nil && a+b != money {
			err = fmt.Errorf("%d and %d are %d, want %d", a, b, a+b, money)
		}
		return err
	}, s.dbs[0], s.dbs[1], client.Strict)
}
