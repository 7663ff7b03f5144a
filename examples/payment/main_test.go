//go:build integration || soak

package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m, banktest.Servers()...) }

// fixture is a shop with its orders at bank_a, two lamps at bank_b, and a relay as a process.
type fixture struct {
	t        *testing.T
	world    *banktest.World
	shop     *shop
	provider *fakeProvider
}

func newFixture(t *testing.T, p *fakeProvider) *fixture {
	t.Helper()
	w := banktest.New(t)
	testdb.Exec(t, banktest.A, "postgres", `DROP TABLE IF EXISTS orders;
		CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, hold text NOT NULL)`,
	)
	testdb.Exec(t, banktest.B, "postgres", `DROP TABLE IF EXISTS stock;
		CREATE TABLE stock (item text PRIMARY KEY, units int NOT NULL CHECK (units >= 0));
		INSERT INTO stock VALUES ('lamp', 2), ('desk', 0)`)
	providerServer := httptest.NewServer(p.handler())
	t.Cleanup(providerServer.Close)
	s := &shop{client: w.Client, orders: w.A, provider: provider{providerServer.URL},
		warehouse: w.B}
	shopServer := httptest.NewServer(s.handler())
	t.Cleanup(shopServer.Close)
	startRelay(t, shopServer.URL+"/capture")
	return &fixture{t: t, world: w, shop: s, provider: p}
}

func startRelay(t *testing.T, url string) {
	t.Helper()
	relay := testproc.Start(t, exec.Command(banktest.Rig.Gavel, "outbox", "relay",
		"--resource", "bank_a="+banktest.Rig.Database("bank_a").ResourceURL(),
		"--publish", "capture="+url))
	// An earlier signal would arrive before the relay has its handler.
	if err := relay.Await("output", func() bool { return relay.Output() != "" }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { relay.Terminate(t, syscall.SIGINT) })
}

// order places order 4711, and waits until its transaction has ended and the outbox is empty.
func (f *fixture) order(ctx context.Context, item string, wantStatus int) {
	f.t.Helper()
	response := httptest.NewRecorder()
	f.shop.handler().ServeHTTP(response,
		httptest.NewRequestWithContext(ctx, http.MethodPut, "/orders/4711?item="+item, nil))
	if response.Code != wantStatus {
		f.t.Fatalf("status %d, want %d: %s", response.Code, wantStatus, response.Body)
	}
	f.world.WantNothingPrepared()
	testmain.Await(f.t, "the outbox is empty", func() bool {
		return banktest.Scan[int](f.t, banktest.A, `SELECT count(*) FROM gavel.message`) == 0
	})
}

func (f *fixture) wantHold(id string, want hold) {
	f.t.Helper()
	if got := f.provider.get(id); got != want {
		f.t.Errorf("%s is %+v, want %+v", id, got, want)
	}
}

func (f *fixture) wantOrders(want int) {
	f.t.Helper()
	orders := banktest.Scan[int](f.t, banktest.A, `SELECT count(*) FROM orders`)
	sold := banktest.Scan[int](f.t, banktest.B, `SELECT 2 - sum(units) FROM stock`)
	if orders != want || sold != want {
		f.t.Errorf("%d orders and %d units sold, want %d", orders, sold, want)
	}
}

func TestCommitCapturesOnceAlthoughDeliveryRepeats(t *testing.T) {
	f := newFixture(t, &fakeProvider{failedCaptures: 1})
	f.order(t.Context(), "lamp", http.StatusOK)
	f.wantOrders(1)
	f.wantHold("hold1", hold{requests: 2, charges: 1})
}

func TestRepeatedOrderVoidsOnlyItsOwnHold(t *testing.T) {
	f := newFixture(t, &fakeProvider{})
	f.order(t.Context(), "lamp", http.StatusOK)
	f.order(t.Context(), "lamp", http.StatusConflict)
	f.wantOrders(1)
	f.wantHold("hold1", hold{requests: 1, charges: 1})
	f.wantHold("hold2", hold{voided: true})
}

// The warehouse votes No after the message was written. A hold whose void fails is left to expire.
func TestRollbackNeverCaptures(t *testing.T) {
	for name, failVoid := range map[string]bool{"voided": false, "void fails": true} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, &fakeProvider{failVoid: failVoid})
			f.order(t.Context(), "desk", http.StatusConflict)
			f.wantOrders(0)
			f.wantHold("hold1", hold{voided: !failVoid})
		})
	}
}

// lossyDecider commits and loses the response. The caller gives up before it can ask again.
type lossyDecider struct {
	client.Decider
	cancel context.CancelFunc
}

func (d lossyDecider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	_, _ = d.Decider.Commit(ctx, r)
	d.cancel()
	return txn.Result{}, txn.ErrUnknown
}

func TestUnknownOutcomeKeepsTheHold(t *testing.T) {
	f := newFixture(t, &fakeProvider{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.shop.client = client.New(lossyDecider{f.world.Coord, cancel})
	f.order(ctx, "lamp", http.StatusServiceUnavailable)
	f.wantOrders(1)
	f.wantHold("hold1", hold{requests: 1, charges: 1})
}

func TestExpiredHoldRejectsTheMessage(t *testing.T) {
	p := &fakeProvider{}
	handler := p.handler()
	p.holds["hold1"] = hold{expired: true}
	server := httptest.NewServer(handler)
	defer server.Close()
	response := httptest.NewRecorder()
	(&shop{provider: provider{server.URL}}).handler().ServeHTTP(response,
		httptest.NewRequest(http.MethodPost, "/capture", strings.NewReader("hold1")))
	if response.Code != http.StatusGone {
		t.Errorf("status %d, want %d", response.Code, http.StatusGone)
	}
}
