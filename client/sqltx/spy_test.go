//go:build integration || soak

package sqltx_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// spiedShop is a shop that records the traffic of its MySQL pool, and can alter the coordinator.
type spiedShop struct {
	*shop
	decider *alteredDecider
	dials   atomic.Int32
	// onWrite may change a packet in place. It returns true to lose the response.
	onWrite func(packet []byte) bool

	mu   sync.Mutex
	sent []byte
}

func newSpiedShop(t *testing.T, server *mariahost.Server) *spiedShop {
	t.Helper()
	s := &spiedShop{onWrite: func([]byte) bool { return false }}
	s.shop = newShopAt(t, server, func(c *driversql.Config) {
		c.MultiStatements = true
		c.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			s.dials.Add(1)
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return &spiedConn{cut: cut{Conn: conn}, shop: s}, err
		}
	})
	s.decider = &alteredDecider{Gavel: s.Gavel, begin: s.Begin, commit: s.Commit}
	s.client = client.New(s.decider, client.OnLag(func(_ context.Context, _ txn.ID, at []string) {
		t.Errorf("lag at %v", at)
	}))
	return s
}

type spiedConn struct {
	cut
	shop *spiedShop
}

func (c *spiedConn) Write(packet []byte) (int, error) {
	c.shop.mu.Lock()
	c.shop.sent = append(c.shop.sent, packet...)
	c.shop.mu.Unlock()
	c.lost.Store(c.shop.onWrite(packet))
	return c.Conn.Write(packet)
}

type alteredDecider struct {
	*gaveltest.Gavel
	begin  func(context.Context, txn.BeginRequest) (txn.Begun, error)
	commit func(context.Context, txn.CommitRequest) (txn.Result, error)
}

func (d *alteredDecider) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	return d.begin(ctx, r)
}

func (d *alteredDecider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	return d.commit(ctx, r)
}

// wantSent checks how often the application has sent a text.
func (s *spiedShop) wantSent(text string, want int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := bytes.Count(s.sent, []byte(text)); got != want {
		s.t.Errorf("the client sent %s %d times, want %d", text, got, want)
	}
}

func (s *shop) mustCommit(fn func(context.Context) error, opts ...client.Option) (r txn.Result) {
	s.t.Helper()
	if err := s.client.InTx(s.t.Context(), fn, append(opts, client.Report(&r))...); err != nil {
		s.t.Fatal(err)
	}
	return r
}

// wantValue runs a query outside a transaction, and waits for no branch.
func (s *shop) wantValue(query string, want int) {
	s.t.Helper()
	var got int
	if err := s.goods.QueryRow(query).Scan(&got); err != nil || got != want {
		s.t.Errorf("%s returned %d, want %d: %v", query, got, want, err)
	}
}

// run returns a function that runs statements at the stock, up to the first error.
func (s *shop) run(statements ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, text := range statements {
			if _, err := s.stock.ExecContext(ctx, text); err != nil {
				return err
			}
		}
		return nil
	}
}

// call runs fn as a called service, whose context ends with its response.
func (s *shop) call(ctx context.Context, fn func(context.Context) error) error {
	call, err := client.Carry(ctx)
	if err != nil {
		return err
	}
	served, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	return call.Done(s.client.TakePart(served, call.ID(), call.Remaining(), fn))
}

func (s *shop) awaitIdlePool() {
	testmain.Await(s.t, "the pool is idle", func() bool { return s.goods.Stats().InUse == 0 })
}
