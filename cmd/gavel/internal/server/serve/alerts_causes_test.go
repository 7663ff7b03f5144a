//go:build integration || soak

package serve_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	segment = 128 << 10
	maxKeys = 10
)

// bank is a database that prepares and commits whatever it is asked to.
type bank struct {
	identity txn.Identity
	mu       sync.Mutex
	// listing is what it has prepared.
	listing participant.Listing
	// down is its error, and contrary makes it roll back the next branches that it should commit.
	down     error
	contrary bool
	// backlog is its outbox, unless that is unreadable.
	backlog    []participant.TopicBacklog
	unreadable error
}

func (b *bank) set(f func(*bank)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b)
}

func (b *bank) Describe(context.Context) (participant.Description, error) {
	return participant.Description{Kind: "postgres", Identity: b.identity, Evidence: true,
		Position: txn.Position{Timeline: 1, LSN: 1}}, nil
}

func (b *bank) Prepare(
	_ context.Context, _ txn.Fence, branches []participant.Branch,
) ([]participant.Vote, error) {
	votes := make([]participant.Vote, len(branches))
	for i := range votes {
		votes[i] = participant.Vote{Vote: txn.VoteYes, Evidence: txn.Evidence{XID: 1,
			Identity: b.identity, Position: txn.Position{Timeline: 1, LSN: 1}}}
	}
	return votes, nil
}

func (b *bank) Commit(
	_ context.Context, _ txn.Fence, branches []participant.Branch,
) ([]participant.Finding, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	end := txn.StandingCommitted
	if b.contrary {
		b.contrary, end = false, txn.StandingRolledBack
	}
	return findings(len(branches), end), nil
}

func (b *bank) Rollback(
	_ context.Context, _ txn.Fence, branches []participant.Branch,
) ([]participant.Finding, error) {
	return findings(len(branches), txn.StandingRolledBack), nil
}

func (b *bank) Inquire(
	_ context.Context, _ txn.Fence, branches []participant.Branch,
) ([]participant.Finding, error) {
	return findings(len(branches), txn.StandingGone), nil
}

// Waiting reports one blocked session for any branch.
func (b *bank) Waiting(context.Context, []txn.Name) (txn.Waiting, error) {
	return txn.Waiting{Total: 1, Sessions: []txn.WaitingSession{{Since: time.Minute}}}, nil
}

func (b *bank) List(context.Context, txn.Fence) (participant.Listing, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.listing
	l.Identity, l.Position = b.identity, txn.Position{Timeline: max(l.Position.Timeline, 1), LSN: 1}
	return l, b.down
}

func (b *bank) Backlog(context.Context) ([]participant.TopicBacklog, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.backlog, b.unreadable
}

func findings(n int, s txn.Standing) []participant.Finding {
	found := make([]participant.Finding, n)
	for i := range found {
		found[i].Standing = s
	}
	return found
}

// world is a coordinator with three banks, at the HTTP address that Prometheus scrapes.
type world struct {
	t    *testing.T
	c    *coordinator.Coordinator
	a, b *bank
	// standby is the bank that fails over.
	standby *bank
	disk    *vfs.Mem
	target  *httptest.Server
	// certificate is the file of the server's certificate.
	certificate string
	// slow makes each sync of the disk take long, and filling makes it fill up.
	slow, filling atomic.Bool
	// failing makes all transactions fail, and cutOff the process a standby without its log.
	failing, cutOff atomic.Bool
	// deleted makes the log's directory count as missing.
	deleted atomic.Bool
	// alone makes a standby count as lost.
	alone atomic.Bool
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, a: &bank{identity: txn.Identity{System: 1, Database: 1}},
		b: &bank{identity: txn.Identity{System: 2, Database: 1}}, disk: vfs.NewMem(),
		standby:     &bank{identity: txn.Identity{System: 3, Database: 1}},
		certificate: filepath.Join(t.TempDir(), "cert.pem")}
	w.a.listing.Limit, w.b.listing.Limit = 100, 100
	w.certify(365 * 24 * time.Hour)
	id, err := txn.NewLogID()
	if err == nil {
		err = txlog.Init(w.disk, "/log", id, txlog.InitOptions{SegmentSize: segment})
	}
	if err != nil {
		t.Fatal(err)
	}
	m := metrics.New()
	w.c, err = coordinator.Open(t.Context(), coordinator.Config{Dir: "/log",
		FS: vfs.Hooked(w.disk, w.sync), SegmentSize: segment, SnapshotEvery: 1, MaxKeys: maxKeys,
		SweepEvery: 50 * time.Millisecond, Observer: m,
		Logger: slog.New(slog.DiscardHandler),
		Resources: []coordinator.Resource{{Name: "a", Manager: w.a}, {Name: "b", Manager: w.b},
			{Name: "standby", Manager: w.standby}}})
	if err != nil {
		t.Fatal(err)
	}
	testmain.Await(t, "the banks are registered", func() bool {
		all, err := w.c.Resources(t.Context())
		return err == nil && all[0].Up && all[1].Up && all[2].Up
	})
	m.Watch(w.c)
	m.AddFacts(func(_ context.Context, f *health.Facts) {
		if w.deleted.Load() {
			f.Log.Missing = "no such directory"
		}
		if w.alone.Load() {
			f.LostStandbys = map[string]time.Duration{"g2:7440": time.Minute}
		}
		if w.cutOff.Load() {
			f.Role, f.Log.Unreadable = health.RoleStandby, "connection refused"
		}
	})
	w.target = httptest.NewServer(serve.NewHandler(prometheus.Gatherers{
		serve.NewRegistry("v1", m, checkup.Gauges{TLS: transport.TLS{Cert: w.certificate}}),
		w.space(),
	}, func(context.Context) []serve.Check { return nil }))
	t.Cleanup(w.crash)
	return w
}

// crash ends the process, as far as Prometheus can see.
func (w *world) crash() {
	w.target.Close()
	if err := w.c.Close(); err != nil {
		w.t.Error(err)
	}
}

// sync is the hook of the disk.
func (w *world) sync(c vfs.Call) error {
	if c.Op == vfs.OpDatasync && w.slow.Load() {
		<-time.After(60 * time.Millisecond) // as a disk that others use
	}
	return nil
}

// space shows how much the disk has left, which falls with each scrape while it is filling.
func (w *world) space() prometheus.Gatherer {
	r, left := prometheus.NewRegistry(), 1e12
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "gavel_log_disk_free_bytes",
		Help: "Bytes that the log's disk has left."}, func() float64 {
		if w.filling.Load() {
			left -= 1e9
		}
		return left
	}))
	return r
}

// certify writes a certificate that expires after a time.
func (w *world) certify(after time.Duration) {
	w.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(after)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		w.t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if err := os.WriteFile(w.certificate, text, 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// transact runs one transaction at bank a.
func (w *world) transact(ctx context.Context, key string) error {
	begun, err := w.c.Begin(ctx, txn.BeginRequest{Resources: []string{"a"}, Key: key})
	if err != nil {
		return err
	}
	_, err = w.c.Commit(ctx, txn.CommitRequest{ID: begun.ID})
	return err
}

// work keeps the coordinator busy until the test ends: it commits, rolls back, and has requests
// refused.
func (w *world) work() {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if err := w.transact(ctx, ""); err != nil && ctx.Err() == nil &&
				txn.ReasonOf(err) == "" && !errors.Is(err, coordinator.ErrClosed) {
				w.t.Error(err)
				return
			}
			if b, err := w.c.Begin(ctx, txn.BeginRequest{Resources: []string{"a"}}); err == nil {
				_, _ = w.c.Rollback(ctx, b.ID, "the client has changed its mind")
			}
			for again := true; again; again = w.failing.Load() && ctx.Err() == nil {
				_, _ = w.c.Begin(ctx, txn.BeginRequest{Resources: []string{"unknown"}})
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Millisecond):
			}
		}
	}()
	w.t.Cleanup(func() {
		stop()
		<-done
	})
}

// loseCommit commits at a bank, which then fails over to a server without that commit.
func (w *world) loseCommit() {
	ctx := w.t.Context()
	begun, err := w.c.Begin(ctx, txn.BeginRequest{Resources: []string{"a", "standby"}})
	if err == nil {
		_, err = w.c.Commit(ctx, txn.CommitRequest{ID: begun.ID})
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.standby.set(func(b *bank) {
		b.listing.Position.Timeline = 2
		b.listing.History.Forks = []txn.Position{{Timeline: 1}}
	})
}
